//! Reads that fail with `FileTooLarge` instead of taking more than their bound.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

/// The bound of a file of settings, keys or certificates. A system's bundle of all public CAs has under 1 MiB.
pub const MAX_FILE_BYTES: u64 = 16 << 20;

/// Reads a whole file. It may be a pipe or a device.
///
/// # Errors
/// It cannot be read, or is larger than `max_bytes`.
pub fn read_file(path: impl AsRef<Path>, max_bytes: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    check("it", file.metadata()?.len(), max_bytes)?;
    read_to_end(file, max_bytes)
}

/// Reads all input.
///
/// # Errors
/// It cannot be read, or is larger than `max_bytes`.
pub fn read_to_end(input: impl Read, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(max_bytes.saturating_add(1)).read_to_end(&mut bytes)?;
    check("it", bytes.len() as u64, max_bytes).map(|()| bytes)
}

/// Reads a line with its newline, or the rest of the input.
///
/// # Errors
/// It cannot be read, or is larger than `max_bytes`.
pub fn read_line(input: impl BufRead, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    input.take(max_bytes.saturating_add(1)).read_until(b'\n', &mut line)?;
    check("a line", line.len() as u64, max_bytes).map(|()| line)
}

fn check(what: &str, bytes: u64, max_bytes: u64) -> io::Result<()> {
    if bytes <= max_bytes {
        return Ok(());
    }
    let bound = match max_bytes.trailing_zeros() {
        20.. => format!("{} MiB", max_bytes >> 20),
        _ => format!("{max_bytes} bytes"),
    };
    Err(io::Error::new(ErrorKind::FileTooLarge, format!("{what} is larger than {bound}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_takes_one_byte_more_than_its_bound_at_most() {
        let mut input = &b"12\n456789"[..];
        assert_eq!(read_line(&mut input, 3).unwrap(), b"12\n");
        let error = read_line(&mut input, 2).unwrap_err();
        assert_eq!((&*error.to_string(), input), ("a line is larger than 2 bytes", &b"789"[..]));
        assert_eq!(read_to_end(input, 3).unwrap(), b"789");
        let error = read_to_end(&mut input, 1).unwrap_err();
        assert_eq!((error.kind(), input), (ErrorKind::FileTooLarge, &b"9"[..]));
    }

    #[test]
    fn a_large_file_and_an_endless_one_are_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(1 << 20).unwrap();
        assert_eq!(read_file(file.path(), 1 << 20).unwrap().len(), 1 << 20);
        file.as_file().set_len(400 << 20).unwrap();
        for path in [file.path(), Path::new("/dev/zero")] {
            let error = read_file(path, 1 << 20).unwrap_err();
            assert_eq!(error.to_string(), "it is larger than 1 MiB");
        }
    }
}
