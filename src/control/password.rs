//! The forms in which a configuration gives a password.

use zeroize::Zeroizing;

/// Resolves `env:NAME`, `file:PATH`, `pass:TEXT` or bare text. An error never contains the password.
pub(super) fn resolve(setting: &str) -> Result<Zeroizing<String>, String> {
    match setting.split_once(':') {
        Some(("env", name)) => std::env::var(name.trim())
            .map(Zeroizing::new)
            .map_err(|_| format!("the environment variable {} is not set or not UTF-8", name.trim())),
        Some(("file", path)) => first_line(path.trim()),
        Some(("pass", text)) => Ok(Zeroizing::new(text.to_owned())),
        _ => Ok(Zeroizing::new(setting.to_owned())),
    }
}

/// Reads a password from the first line of a file.
pub(super) fn first_line(path: &str) -> Result<Zeroizing<String>, String> {
    let text = Zeroizing::new(std::fs::read_to_string(path).map_err(|error| format!("cannot read {path}: {error}"))?);
    Ok(Zeroizing::new(text.lines().next().unwrap_or_default().to_owned()))
}
