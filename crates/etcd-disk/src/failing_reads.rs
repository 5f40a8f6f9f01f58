//! Reads from disks with bad sectors.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::io::Errno;

use crate::Error;

/// How disks report bad sectors, and file systems wrong checksums.
const DAMAGE: [Errno; 4] = [Errno::IO, Errno::NODATA, Errno::BADMSG, Errno::UCLEAN];
/// The kernel fails reads in this unit.
const PAGE_BYTES: usize = 4096;

/// Calls `read`, and again if the disk fails. A second failure is damage, as are the kinds
/// `UnexpectedEof` and `InvalidData`.
pub fn read_twice<T>(path: &Path, mut read: impl FnMut() -> io::Result<T>) -> Result<T, Error> {
    let result = read().or_else(|error| if is_bad_sector(&error) { read() } else { Err(error) });
    result.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => Error::damaged(path, "the file is truncated"),
        io::ErrorKind::InvalidData => Error::damaged(path, error.to_string()),
        _ if is_bad_sector(&error) => Error::damaged(path, format!("reads fail: {error}")),
        _ => Error::from_io(path, &error),
    })
}

/// Whether the disk reports a bad sector, or the file system a wrong checksum.
pub fn is_bad_sector(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|it| DAMAGE.contains(&it))
}

/// Reads a whole file, with zeros in place of unreadable pages.
pub fn read_around_errors(path: &Path) -> Result<Vec<u8>, Error> {
    let file = read_twice(path, || File::open(path))?;
    let mut bytes = vec![0; read_twice(path, || file.metadata())?.len() as usize];
    read_pages(&file, &mut bytes, 0);
    Ok(bytes)
}

/// Reads page by page, and skips those that fail.
pub fn read_pages(file: &File, mut bytes: &mut [u8], mut offset: u64) {
    while !bytes.is_empty() {
        let len = bytes.len().min(PAGE_BYTES - offset as usize % PAGE_BYTES);
        let (page, rest) = bytes.split_at_mut(len);
        let _ = file.read_exact_at(page, offset).or_else(|_| file.read_exact_at(page, offset));
        (bytes, offset) = (rest, offset + len as u64);
    }
}
