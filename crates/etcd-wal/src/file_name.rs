//! Parses and lists the names of segments and snapshot files, which consist of two numbers.

use std::fs::File;
use std::path::{Path, PathBuf};

use crate::Error;

pub(crate) const SEGMENT_SUFFIX: &str = ".wal";
/// Hexadecimal digits of each number.
const DIGITS: usize = 16;

/// A file with the two numbers of its name, by which files are ordered.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NumberedFile {
    /// A segment's sequence number; a snapshot file's term.
    pub(crate) first: u64,
    /// An index of the log.
    pub(crate) second: u64,
    pub(crate) path: PathBuf,
}

/// Lists the numbered files with this suffix in a directory, in order.
pub(crate) fn list(directory: &Path, suffix: &str) -> Result<Vec<NumberedFile>, Error> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(Error::io(directory))? {
        let entry = entry.map_err(Error::io(directory))?;
        let name = entry.file_name();
        let numbers = name.to_str().and_then(|name| parse(name.strip_suffix(suffix)?));
        if let Some((first, second)) = numbers {
            files.push(NumberedFile { first, second, path: entry.path() });
        }
    }
    files.sort_unstable();
    Ok(files)
}

fn parse(name: &str) -> Option<(u64, u64)> {
    let (first, second) = name.split_once('-')?;
    let number = |digits: &str| {
        let is_valid =
            digits.len() == DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        is_valid.then(|| u64::from_str_radix(digits, 16).ok()).flatten()
    };
    Some((number(first)?, number(second)?))
}

/// Makes the entries of a directory durable.
pub(crate) fn sync_directory(directory: &Path) -> Result<(), Error> {
    File::open(directory).and_then(|opened| opened.sync_all()).map_err(Error::io(directory))
}
