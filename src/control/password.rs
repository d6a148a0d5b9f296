//! The forms in which a configuration gives a password.

use crate::transport::tls::read_file;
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
    let bytes =
        read_file(path.as_ref()).map_err(|error| format!("Unable to open password file {path}, error: {error}"))?;
    let text = std::str::from_utf8(&bytes).map_err(|_| format!("{path} is not UTF-8"))?;
    Ok(Zeroizing::new(text.lines().next().unwrap_or_default().to_owned()))
}
