//! The daemon's pid file.
//!
//! The starting process writes it, and only once the daemon serves. A failed start therefore leaves the file of a
//! running daemon as it was, and a daemon that drops its privileges needs no access to it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

pub(super) struct PidFile<'a> {
    path: &'a Path,
    file: File,
    is_new: bool,
}

impl<'a> PidFile<'a> {
    /// Opens or creates the file without changing its contents.
    pub(super) fn open(path: &'a Path) -> Result<PidFile<'a>, String> {
        let is_new = fs::symlink_metadata(path).is_err();
        let file = File::options().append(true).create(true).open(path).map_err(|error| unwritable(path, &error))?;
        Ok(PidFile { path, file, is_new })
    }

    pub(super) fn write(self, pid: libc::pid_t) -> Result<(), String> {
        File::create(self.path)
            .and_then(|mut file| file.write_all(format!("{pid}\n").as_bytes()))
            .map_err(|error| unwritable(self.path, &error))
    }

    /// Removes the file if `open` created it and no other daemon has written it since.
    pub(super) fn abandon(self) {
        if self.is_new && self.file.metadata().is_ok_and(|metadata| metadata.len() == 0) {
            let _ = fs::remove_file(self.path);
        }
    }
}

fn unwritable(path: &Path, error: &io::Error) -> String {
    format!("the pid file {} can't be written: {error}", path.display())
}
