//! Lists the files of a checkpoint, and reads the bytes that a receiver lacks.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use etcd_proto::raftpb::{FileData, OfferedFile};

/// The most bytes of files in a message.
const CHUNK_BYTES: u64 = 256 << 10;

/// Lists the files of a checkpoint by name. `leadership` must name this member and its term: a leader neither
/// restarts nor installs a snapshot, which would give old names to other files.
pub(super) fn list(directory: &Path, leadership: &str) -> io::Result<Vec<OfferedFile>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let (name, stat) = (entry.file_name().to_string_lossy().into_owned(), entry.metadata()?);
        // A file that was written for this checkpoint may have the inode and the time of an earlier one.
        let tag = match stat.nlink() {
            0 | 1 => String::new(),
            _ => format!("{leadership}-{}-{}.{}", stat.ino(), stat.mtime(), stat.mtime_nsec()),
        };
        files.push(OfferedFile { name, size: stat.len(), tag });
    }
    files.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(files)
}

/// The parts of files that are not transferred yet.
#[derive(Debug, Default)]
pub(super) struct Missing {
    /// Invariant: no range is empty.
    parts: VecDeque<(PathBuf, Range<u64>)>,
    /// The file of the first part, once it is open.
    file: Option<File>,
    /// Invariant: the sum of the ranges.
    bytes: u64,
}

impl Missing {
    pub(super) fn new(directory: &Path, files: &[OfferedFile], offsets: &[u64]) -> Missing {
        let parts = files.iter().zip(offsets).filter(|(file, offset)| **offset < file.size);
        let parts: VecDeque<_> =
            parts.map(|(file, offset)| (directory.join(&file.name), *offset..file.size)).collect();
        let bytes = parts.iter().map(|(_, range)| range.end - range.start).sum();
        Missing { parts, file: None, bytes }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Reads the next message.
    pub(super) fn read(&mut self) -> io::Result<FileData> {
        let mut data = vec![0; self.bytes.min(CHUNK_BYTES) as usize];
        self.advance(data.len(), File::options().read(true), |file, rest, within| {
            file.read_exact_at(&mut data[within], rest.start)
        })?;
        Ok(FileData { crc32c: crc32c::crc32c(&data), data: data.into() })
    }

    /// Takes the next `count` bytes. `visit` gets each file among them, the missing rest of that file, and its place
    /// within these bytes.
    pub(super) fn advance(
        &mut self,
        count: usize,
        options: &fs::OpenOptions,
        mut visit: impl FnMut(&File, &Range<u64>, Range<usize>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut done = 0;
        while done < count {
            let too_long = || crate::peers::snapshot::invalid("more data than announced");
            let (path, rest) = self.parts.front_mut().ok_or_else(too_long)?;
            let file = self.file.take().map_or_else(|| options.open(path), Ok)?;
            let taken = (rest.end - rest.start).min((count - done) as u64);
            visit(&file, rest, done..done + taken as usize)?;
            done += taken as usize;
            rest.start += taken;
            self.bytes -= taken;
            if rest.is_empty() {
                self.parts.pop_front();
            } else {
                self.file = Some(file);
            }
        }
        Ok(())
    }
}
