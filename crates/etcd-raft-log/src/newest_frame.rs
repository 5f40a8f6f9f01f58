//! The file that names the newest synced frame. A start compares it with the log, and so detects
//! that the end of the log is missing, or that an older copy of a segment has taken its place.
//!
//! It is written after the frame is synced, and is not synced itself. So after a power failure it
//! may name an older frame, but never one that the log does not have.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use etcd_disk::Error;

/// The mode of all files of the log, which hold values, password hashes and tokens.
pub(crate) const PRIVATE: u32 = 0o600;

/// The file's name in the log's directory.
pub(crate) const NAME: &str = "newest-frame";

/// The segment and the number of a frame; zeros if there is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct FrameId {
    pub(crate) segment: u64,
    pub(crate) frame: u64,
}

/// The open file. It has one line: the segment, the frame and a checksum, in hexadecimal.
#[derive(Debug)]
pub(crate) struct NewestFrame {
    path: PathBuf,
    /// The current contents.
    id: FrameId,
    /// Opened by the first write.
    file: Option<File>,
    /// Whether the last write failed. Only the first failure in a row is logged.
    has_failed: bool,
}

impl NewestFrame {
    /// # Errors
    /// `Damaged` when its contents are not what was written, or `Io`.
    pub(crate) fn read(directory: &Path) -> Result<NewestFrame, Error> {
        let path = directory.join(NAME);
        let id = match std::fs::read(&path) {
            // A power failure may leave the file empty or filled with zeros.
            Ok(bytes) if bytes.iter().all(|byte| *byte == 0) => FrameId::default(),
            Ok(bytes) => FrameId::parse(&bytes).ok_or_else(|| {
                Error::damaged(&path, "invalid frame id; if the log is intact, remove this file")
            })?,
            Err(error) if error.kind() == ErrorKind::NotFound => FrameId::default(),
            Err(error) => return Err(Error::from_io(&path, &error)),
        };
        Ok(NewestFrame { path, id, file: None, has_failed: false })
    }

    pub(crate) fn id(&self) -> FrameId {
        self.id
    }

    /// Writes the file for a frame that was synced.
    pub(crate) fn update(&mut self, id: FrameId) {
        if id == self.id {
            return;
        }
        match self.write(id) {
            Ok(()) => (self.id, self.has_failed) = (id, false),
            // The older contents are still valid.
            Err(error) if !self.has_failed => {
                self.has_failed = true;
                let path = self.path.display();
                tracing::warn!(%path, %error, "could not record the newest frame of the log");
            }
            Err(_) => {}
        }
    }

    /// Overwrites the file in place: it fits into one sector, which a disk writes atomically.
    fn write(&mut self, id: FrameId) -> io::Result<()> {
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                let mut options = OpenOptions::new();
                options.write(true).create(true).truncate(false).mode(PRIVATE).open(&self.path)?
            }
        };
        self.file.insert(file).write_all_at(&id.text(), 0)
    }
}

impl FrameId {
    /// Runs after every sync, and `format!` would take ten times as long.
    fn text(self) -> [u8; 43] {
        let numbers = [self.segment, self.frame].map(u64::to_le_bytes);
        let checksum = u64::from(crc32c::crc32c(numbers.as_flattened()));
        let mut text = *b"ssssssssssssssss ffffffffffffffff cccccccc\n";
        for (digits, mut number) in
            [(0..16, self.segment), (17..33, self.frame), (34..42, checksum)]
        {
            for digit in text[digits].iter_mut().rev() {
                *digit = b"0123456789abcdef"[(number % 16) as usize];
                number /= 16;
            }
        }
        text
    }

    fn parse(bytes: &[u8]) -> Option<FrameId> {
        let mut numbers = str::from_utf8(bytes).ok()?.split(' ');
        let mut number = || u64::from_str_radix(numbers.next()?, 16).ok();
        let id = FrameId { segment: number()?, frame: number()? };
        (id.text() == bytes).then_some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_back_and_any_changed_byte_is_detected() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut newest = NewestFrame::read(directory.path()).expect("the file is optional");
        assert_eq!(newest.id(), FrameId::default());
        newest.update(FrameId { segment: 1, frame: 0x1f });
        let id = FrameId { segment: 2, frame: 0x20 };
        newest.update(id);
        assert_eq!(NewestFrame::read(directory.path()).expect("readable").id(), id);
        let path = directory.path().join(NAME);
        let bytes = std::fs::read(&path).expect("a file");
        let checksum = crc32c::crc32c([2_u64, 0x20].map(u64::to_le_bytes).as_flattened());
        assert_eq!(bytes, format!("{:016x} {:016x} {checksum:08x}\n", 2, 0x20).as_bytes());
        for at in 0..bytes.len() {
            let mut corrupted = bytes.clone();
            corrupted[at] ^= 1;
            std::fs::write(&path, &corrupted).expect("written");
            let read = NewestFrame::read(directory.path());
            assert!(matches!(read, Err(Error::Damaged { .. })), "byte {at}: {read:?}");
        }
        std::fs::write(&path, vec![0; bytes.len()]).expect("written");
        let read = NewestFrame::read(directory.path());
        assert_eq!(read.expect("a crash left it").id(), FrameId::default());
    }
}
