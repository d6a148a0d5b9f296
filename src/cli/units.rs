//! Parses command-line numbers that may have a unit: `500ms`, `4k`, `1.5MiB`.

use std::time::Duration;

const KIB: f64 = 1024.0;

/// Returns a non-negative number times the factor that `unit` gives for its lower-case suffix.
fn scaled(text: &str, unit: impl Fn(&str) -> Option<f64>) -> Option<f64> {
    let text = text.trim();
    let (number, suffix) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    let value = number.trim().parse::<f64>().ok()? * unit(&suffix.to_lowercase())?;
    (value.is_finite() && value >= 0.0).then_some(value)
}

fn decimal(suffix: &str) -> Option<f64> {
    ["", "k", "m", "g"].iter().position(|unit| *unit == suffix).map(|power| 1000_f64.powi(power as i32))
}

/// Allows for the rounding error of a product such as 1.1 × 1000.
fn whole(value: f64) -> Option<u64> {
    ((value - value.round()).abs() < 1e-3).then_some(value.round() as u64)
}

/// A number without a unit is in seconds.
pub(super) fn duration(text: &str) -> Result<Duration, &'static str> {
    let unit = |suffix: &str| match suffix {
        "us" | "µs" => Some(1e-6),
        "ms" => Some(1e-3),
        "" | "s" | "sec" => Some(1.0),
        "m" | "min" => Some(60.0),
        "h" => Some(3600.0),
        _ => None,
    };
    // Times are kept as 64-bit nanoseconds.
    let seconds = scaled(text, unit).filter(|seconds| *seconds <= f64::from(u32::MAX));
    seconds.map(Duration::from_secs_f64).ok_or("expected a time such as 10, 1.5s, 500ms, 2m or 1h")
}

/// Units are powers of 1024, as in the configuration file.
pub(super) fn body_bytes(text: &str) -> Result<usize, &'static str> {
    let unit = |suffix: &str| match suffix {
        "" | "b" => Some(1.0),
        "k" | "kb" | "ki" | "kib" => Some(KIB),
        "m" | "mb" | "mi" | "mib" => Some(KIB * KIB),
        "g" | "gb" | "gi" | "gib" => Some(KIB * KIB * KIB),
        _ => None,
    };
    let bytes = scaled(text, unit).and_then(whole).filter(|bytes| *bytes <= 1 << 30);
    bytes.map(|bytes| bytes as usize).ok_or("expected a whole number of bytes up to 1G, such as 100, 4k or 1M")
}

pub(super) fn count(text: &str) -> Result<u64, &'static str> {
    scaled(text, decimal)
        .and_then(whole)
        .filter(|count| *count > 0)
        .ok_or("expected a whole number above 0, such as 500, 10k or 1M")
}

pub(super) fn rate(text: &str) -> Result<f64, &'static str> {
    scaled(text.trim_end_matches("/s"), decimal)
        .filter(|rate| *rate > 0.0)
        .ok_or("expected a number above 0, such as 0.5, 200 or 50k")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_scale_their_numbers() {
        assert_eq!(["1", "1s", "1000 ms", "1e0"].map(duration), [Ok(Duration::from_secs(1)); 4]);
        assert_eq!(duration("1.5m"), Ok(Duration::from_secs(90)));
        assert_eq!(["1536", "1.5k", "1.5 KiB", "1536B"].map(body_bytes), [Ok(1536); 4]);
        assert_eq!((count("1.1k"), count("2M"), rate("50k/s")), (Ok(1100), Ok(2_000_000), Ok(50_000.0)));
    }

    #[test]
    fn invalid_numbers_are_refused() {
        for text in ["", "k", "-1", "nan", "inf", "1x", "1e999", "1,5"] {
            assert!(
                duration(text).is_err() && body_bytes(text).is_err() && count(text).is_err() && rate(text).is_err(),
                "{text}"
            );
        }
        assert!(
            body_bytes("2G").is_err() && body_bytes("0.5").is_err() && count("0").is_err() && duration("1e30").is_err()
        );
    }
}
