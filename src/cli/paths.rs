//! `--check`: warns about paths that are unusable on this machine. It creates and changes nothing.
//!
//! These are not errors, because the file may be meant for another machine or user.

use crate::config::schema::{self, Kind, Served};
use crate::config::{Config, LogOutput, Problem, Value};
use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Returns a warning for each log file that cannot be written and each input path that cannot be read.
pub(super) fn warnings(config: &Config, file: &Path) -> Vec<Problem> {
    let mut warnings = Vec::new();
    let mut warn = |line, text| warnings.push(Problem { file: file.display().to_string(), line, text });
    for log in &config.logs {
        let Some(LogOutput::File(path)) = &log.output else { continue };
        if let Err(error) = check_writable(Path::new(path)) {
            warn(log.line, format!("log: outputFile: cannot write '{path}': {error}"));
        }
    }
    for section in &config.entities {
        let Some(entity) = schema::find(section.entity).filter(|entity| entity.unserved.is_none()) else { continue };
        for attribute in entity.attributes.iter().filter(|one| one.kind == Kind::Path && one.served == Served::Yes) {
            let Some(Value::Text(path)) = section.explicit(attribute.name) else { continue };
            // saslConfigDir is a search path: one directory is enough.
            let is_found = attribute.name == "saslConfigDir" && path.split(':').any(|part| Path::new(part).is_dir());
            if path.is_empty() || is_found {
                continue;
            }
            if let Err(error) = access(Path::new(path), libc::R_OK) {
                warn(section.line, format!("{}: cannot read '{path}': {error}", entity.name));
            }
        }
    }
    warnings
}

fn check_writable(path: &Path) -> io::Result<()> {
    match path.metadata() {
        Ok(metadata) if metadata.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        Ok(_) => access(path, libc::W_OK),
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.as_os_str().as_bytes().ends_with(b"/") => {
            access(&path.with_file_name("."), libc::W_OK)
        }
        Err(error) => Err(error),
    }
}

fn access(path: &Path, mode: libc::c_int) -> io::Result<()> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    // SAFETY: `path` is NUL-terminated and outlives the call.
    match unsafe { libc::access(path.as_ptr(), mode) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
