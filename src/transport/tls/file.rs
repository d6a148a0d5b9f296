//! Reads a file of certificates, keys or passwords. Its path may come from a management request.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use zeroize::Zeroizing;

const BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Returns the content without a byte order mark. Refuses pipes and devices, which may block or never end.
pub(crate) fn read_file(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let metadata = path.metadata()?;
    if !metadata.is_file() || metadata.len() > BYTES_MAX {
        return Err(io::Error::other(format!("not a regular file of at most {} MiB", BYTES_MAX >> 20)));
    }
    let mut bytes = Zeroizing::new(Vec::with_capacity(metadata.len() as usize));
    File::open(path)?.take(BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(Zeroizing::new(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec()))
}
