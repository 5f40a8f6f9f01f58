//! A temporary file for data that a long read would otherwise keep in memory.
//!
//! The file has no name, so neither a crash nor a copy of the directory leaves anything of it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once, Weak};

use parking_lot::Mutex;

use crate::Error;
use crate::free_space::{self, Reserve};
use crate::unnamed_file::unnamed_file;

/// The file holds at most this many chunks: 1 GiB.
const MAX_SLOTS: usize = (1 << 30) / Spill::CHUNK_BYTES;
/// A file with more chunks takes milliseconds to close.
const LARGE_FILE_SLOTS: usize = 1024;
/// The `f_type` of tmpfs. Its files are memory that no limit of the process would count.
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// Moves chunks of bytes to disk. Clones share one file, which exists only while it holds a chunk.
#[derive(Debug, Clone)]
pub struct Spill {
    directory: Arc<Path>,
    file: Arc<Mutex<Weak<SpillFile>>>,
    warning: Arc<Once>,
}

/// Bytes on disk. Dropping this frees their slot in the file.
#[derive(Debug)]
pub struct SpilledChunk {
    file: Arc<SpillFile>,
    slot: usize,
    len: u32,
    checksum: u32,
}

#[derive(Debug)]
struct SpillFile {
    directory: PathBuf,
    file: File,
    slots: Mutex<Slots>,
}

#[derive(Debug, Default)]
struct Slots {
    /// Used and free ones together.
    count: usize,
    free: Vec<usize>,
}

impl Spill {
    /// The greatest length of a chunk.
    pub const CHUNK_BYTES: usize = 32 << 10;

    /// Spills to the file system of `directory`.
    pub fn new(directory: &Path) -> Spill {
        Spill { directory: directory.into(), file: Arc::default(), warning: Arc::new(Once::new()) }
    }

    /// Writes a chunk, without a sync. Returns `None` if the caller has to keep it: the file is full, the disk
    /// is short of space or fails, or the file system is tmpfs or lacks `O_TMPFILE`. The first failure is logged.
    ///
    /// # Panics
    /// If it is longer than [`Spill::CHUNK_BYTES`].
    pub fn write(&self, bytes: &[u8]) -> Option<SpilledChunk> {
        assert!(bytes.len() <= Spill::CHUNK_BYTES, "the chunk would overwrite the next one");
        let warn = |error: &io::Error| {
            let path = self.directory.display();
            tracing::warn!(%path, %error, "cannot spill to disk; long ranges take more memory");
        };
        self.try_write(bytes).inspect_err(|error| self.warning.call_once(|| warn(error))).ok()
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<SpilledChunk> {
        free_space::check(&self.directory, bytes.len() as u64, Reserve::Large)
            .map_err(io::Error::other)?;
        let file = self.file()?;
        let slot = file.slots.lock().take().ok_or(io::ErrorKind::FileTooLarge)?;
        let (len, checksum) = (bytes.len() as u32, crc32c::crc32c(bytes));
        let chunk = SpilledChunk { file, slot, len, checksum };
        chunk.file.file.write_all_at(bytes, chunk.offset())?;
        Ok(chunk)
    }

    fn file(&self) -> io::Result<Arc<SpillFile>> {
        let mut current = self.file.lock();
        let file = current.upgrade().map_or_else(|| SpillFile::create(&self.directory), Ok)?;
        *current = Arc::downgrade(&file);
        Ok(file)
    }
}

impl SpilledChunk {
    /// The bytes that were written.
    ///
    /// # Errors
    /// `Io` if the disk fails or returns other bytes. The state itself is not affected.
    pub fn read(&self) -> Result<Vec<u8>, Error> {
        let failed = |error: io::Error| Error::from_io(&self.file.directory, &error);
        let mut bytes = vec![0; self.len as usize];
        self.file.file.read_exact_at(&mut bytes, self.offset()).map_err(failed)?;
        if crc32c::crc32c(&bytes) != self.checksum {
            return Err(failed(io::Error::other("checksum mismatch in a temporary file")));
        }
        Ok(bytes)
    }

    fn offset(&self) -> u64 {
        (self.slot * Spill::CHUNK_BYTES) as u64
    }
}

impl Drop for SpilledChunk {
    fn drop(&mut self) {
        self.file.slots.lock().free.push(self.slot);
    }
}

impl SpillFile {
    fn create(directory: &Path) -> io::Result<Arc<SpillFile>> {
        if rustix::fs::statfs(directory)?.f_type == TMPFS_MAGIC {
            return Err(io::Error::other("the directory is on tmpfs"));
        }
        let file = unnamed_file(directory)?;
        Ok(Arc::new(SpillFile { directory: directory.into(), file, slots: Mutex::default() }))
    }
}

/// Another thread frees the pages of a large file, since an async task may drop the last chunk.
impl Drop for SpillFile {
    fn drop(&mut self) {
        if self.slots.get_mut().count > LARGE_FILE_SLOTS
            && let Ok(file) = self.file.try_clone()
        {
            // Without the thread, closing the file frees them.
            let _ = std::thread::Builder::new()
                .name("spill-close".to_owned())
                .spawn(move || file.set_len(0));
        }
    }
}

impl Slots {
    fn take(&mut self) -> Option<usize> {
        if self.free.is_empty() && self.count < MAX_SLOTS {
            self.free.push(self.count);
            self.count += 1;
        }
        self.free.pop()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A chunk in a file that does not depend on the file system of the machine.
    fn chunk(bytes: &[u8]) -> SpilledChunk {
        let file = tempfile::tempfile().expect("a file");
        file.write_all_at(bytes, 0).expect("written");
        let file = Arc::new(SpillFile { directory: "state".into(), file, slots: Mutex::default() });
        SpilledChunk { file, slot: 0, len: bytes.len() as u32, checksum: crc32c::crc32c(bytes) }
    }

    #[test]
    fn a_changed_or_truncated_chunk_is_an_error() {
        let chunk = chunk(b"bytes");
        assert_eq!(chunk.read().expect("it is whole"), b"bytes");
        chunk.file.file.write_all_at(b"i", 1).expect("written");
        assert!(matches!(chunk.read(), Err(Error::Io { .. })));
        chunk.file.file.set_len(2).expect("truncated");
        assert!(matches!(chunk.read(), Err(Error::Io { .. })));
    }

    #[test]
    fn a_full_file_takes_a_chunk_once_another_is_dropped() {
        let first = chunk(b"");
        let file = first.file.clone();
        let take = || file.slots.lock().take();
        assert!(std::iter::from_fn(take).eq(0..MAX_SLOTS));
        drop(first);
        assert_eq!((take(), take()), (Some(0), None));
    }

    #[test]
    fn nothing_is_spilled_to_tmpfs_or_to_a_missing_directory() {
        let mounts = std::fs::read_to_string("/proc/mounts").expect("the mounts");
        let tmpfs = mounts.contains(" /dev/shm tmpfs ").then_some("/dev/shm");
        for directory in tmpfs.into_iter().chain(["/dev/null/missing"]) {
            assert!(SpillFile::create(Path::new(directory)).is_err(), "{directory}");
        }
    }
}
