//! A revision file: a sequence of blocks, which are never changed once they are written.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use super::block;
use crate::Error;

/// The target size of a file: once it is reached, the file is closed and the next one created.
pub(super) const FILE_BYTES: u32 = 32 << 20;

const PREFIX: &str = "revisions-";

/// An open file. Its number is unique within one state.
#[derive(Debug)]
pub(crate) struct RowFile {
    pub(super) number: u64,
    pub(super) path: PathBuf,
    file: File,
}

impl RowFile {
    pub(super) fn create(directory: &Path, number: u64) -> Result<RowFile, Error> {
        let mut options = OpenOptions::new();
        options.create_new(true).read(true).write(true);
        RowFile::open_with(directory, number, &options)
    }

    pub(super) fn open(directory: &Path, number: u64) -> Result<RowFile, Error> {
        RowFile::open_with(directory, number, OpenOptions::new().read(true).write(true))
    }

    fn open_with(directory: &Path, number: u64, options: &OpenOptions) -> Result<RowFile, Error> {
        let path = directory.join(file_name(number));
        let file = options.open(&path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => Error::damaged(&path, "the file is missing"),
            _ => Error::from_io(&path, &error),
        })?;
        Ok(RowFile { number, path, file })
    }

    pub(super) fn len(&self) -> Result<u64, Error> {
        let metadata = self.file.metadata().map_err(|error| Error::from_io(&self.path, &error))?;
        Ok(metadata.len())
    }

    pub(super) fn write(&self, bytes: &[u8], offset: u32) -> Result<(), Error> {
        let written = self.file.write_all_at(bytes, u64::from(offset));
        written.map_err(|error| Error::from_io(&self.path, &error))
    }

    pub(super) fn read(&self, bytes: &mut [u8], offset: u32) -> Result<(), Error> {
        let read = self.file.read_exact_at(bytes, u64::from(offset));
        read.map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => Error::damaged(&self.path, "the file is truncated"),
            _ => Error::from_io(&self.path, &error),
        })
    }

    pub(super) fn sync(&self) -> Result<(), Error> {
        self.file.sync_data().map_err(|error| Error::from_io(&self.path, &error))
    }

    /// Creates a hard link to the file in another directory, or a copy if the file system has no
    /// links.
    pub(super) fn link(&self, directory: &Path) -> Result<(), Error> {
        let path = directory.join(file_name(self.number));
        let linked = fs::hard_link(&self.path, &path).or_else(|error| match error.kind() {
            // NFS may create the link, lose the response and try again: then the link exists
            // already.
            _ if self.is_at(&path) => Ok(()),
            ErrorKind::CrossesDevices
            | ErrorKind::PermissionDenied
            | ErrorKind::Unsupported
            | ErrorKind::TooManyLinks => self.copy(&path),
            _ => Err(error),
        });
        linked.map_err(|error| Error::from_io(&path, &error))
    }

    /// Whether `path` is a link to this file.
    fn is_at(&self, path: &Path) -> bool {
        let id = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
        let (own, other) = (self.file.metadata().map(id), fs::symlink_metadata(path).map(id));
        matches!((own, other), (Ok(own), Ok(other)) if own == other)
    }

    /// Copies the file to a new one. Fails if `path` exists, so that no file is ever overwritten.
    fn copy(&self, path: &Path) -> io::Result<()> {
        let mut copy = File::create_new(path)?;
        io::copy(&mut File::open(&self.path)?, &mut copy)?;
        copy.sync_all()
    }

    /// Cuts off everything after the first `bytes`.
    pub(super) fn truncate(&self, bytes: u32) -> Result<(), Error> {
        let len = self.file.metadata().map(|metadata| metadata.len());
        let truncated = len.and_then(|len| match len > u64::from(bytes) {
            true => self.file.set_len(u64::from(bytes)),
            false => Ok(()),
        });
        truncated.map_err(|error| Error::from_io(&self.path, &error))
    }

    /// Removes the file from its directory. Readers that have it open are not affected.
    pub(crate) fn remove(&self) {
        if let Err(error) = fs::remove_file(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "could not remove old revisions");
        }
    }

    /// Verifies a block that was read at `offset`, and returns its rows.
    pub(super) fn verify_block<'b>(&self, block: &'b [u8], offset: u32) -> Result<&'b [u8], Error> {
        block::verify(block, self.number, offset).ok_or_else(|| {
            Error::damaged(&self.path, format!("the record at byte {offset} is unreadable"))
        })
    }
}

pub(super) fn file_name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

/// The number in the name of a revision file; `None` for other names.
pub(super) fn parse_file_name(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn linking_twice_succeeds_and_never_overwrites_another_file() {
        let root = tempfile::tempdir().expect("a directory");
        let (own, other) = (root.path().join("own"), root.path().join("other"));
        fs::create_dir(&own).expect("a new directory");
        fs::create_dir(&other).expect("a new directory");
        let file = RowFile::create(&own, 7).expect("a new file");
        file.write(b"rows", 0).expect("written");
        for _ in 0..2 {
            file.link(&other).expect("it is linked");
            assert_eq!(fs::read(other.join(file_name(7))).expect("a link"), b"rows");
        }
        // Another file with the same name stays as it is.
        let conflicting = RowFile::create(&own, 8).expect("a new file");
        fs::write(other.join(file_name(8)), "others").expect("written");
        conflicting.link(&other).expect_err("the name is taken");
        conflicting.copy(&other.join(file_name(8))).expect_err("the name is taken");
        assert_eq!(fs::read(other.join(file_name(8))).expect("the file exists"), b"others");
        file.copy(&other.join(file_name(9))).expect("copied");
        assert_eq!(fs::read(other.join(file_name(9))).expect("a copy"), b"rows");
    }
}
