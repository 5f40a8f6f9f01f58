//! A revision file: a sequence of blocks, which are never changed once they are written.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use etcd_disk::{Error, ReserveFile, SpareInodes, read_pages, read_twice, retry_open};
use parking_lot::Mutex;

use crate::block;
use crate::compressed::{self, Compressed};
use crate::damage::FileDamage;
use crate::file_names::{self, FileKind};

/// An open file. Its number is unique within one state. Offsets and lengths are those of the plain
/// form, also if the file is compressed.
#[derive(Debug)]
pub struct RowFile {
    /// The number in its name. A rewritten file gets a new one, and a converted file does not.
    pub number: u64,
    /// The path, which is the same for both forms.
    pub path: PathBuf,
    file: File,
    compressed: Option<Compressed>,
    coverage: Mutex<Coverage>,
    read_bytes: AtomicU64,
    pub(crate) damage: Mutex<FileDamage>,
}

/// How much of a file its index file covers, with parts that are not known to be damaged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    pub(crate) bytes: u32,
    pub(crate) rows: u32,
    /// The length of those parts.
    pub(crate) index_len: u64,
}

impl RowFile {
    pub(crate) fn create(directory: &Path, number: u64) -> Result<RowFile, Error> {
        let mut options = OpenOptions::new();
        options.create_new(true).read(true).write(true);
        let spares = SpareInodes::beside(directory);
        RowFile::open_with(directory, number, |path| spares.create(|| options.open(path)))
    }

    pub(crate) fn open(directory: &Path, number: u64) -> Result<RowFile, Error> {
        RowFile::open_with(directory, number, |path| File::open(path))
    }

    /// Like [`RowFile::open`], but takes a file with a damaged start for a plain one.
    pub(crate) fn open_damaged(directory: &Path, number: u64) -> Result<RowFile, Error> {
        RowFile::open(directory, number).or_else(|error| {
            let path = directory.join(file_name(number));
            let file = File::open(&path).ok().filter(|_| error.is_damage()).ok_or(error)?;
            Ok(RowFile::plain(number, path, file))
        })
    }

    fn plain(number: u64, path: PathBuf, file: File) -> RowFile {
        let (coverage, read_bytes, damage) = Default::default();
        RowFile { number, path, file, compressed: None, coverage, read_bytes, damage }
    }

    fn open_with(
        directory: &Path,
        number: u64,
        open: impl Fn(&Path) -> io::Result<File>,
    ) -> Result<RowFile, Error> {
        let path = directory.join(file_name(number));
        let file = retry_open(|| open(&path)).map_err(|error| match error.kind() {
            ErrorKind::NotFound => Error::damaged(&path, "the file is missing"),
            _ => Error::from_io(&path, &error),
        })?;
        RowFile::new(number, path, file)
    }

    /// Finds out which form an open file has.
    pub(crate) fn new(number: u64, path: PathBuf, file: File) -> Result<RowFile, Error> {
        let compressed = read_twice(&path, || {
            let metadata = file.metadata()?;
            let mut header = [0; compressed::HEADER_LEN];
            if metadata.len() >= header.len() as u64 {
                file.read_exact_at(&mut header, 0)?;
            }
            Compressed::open(&header, metadata.len())
        })?;
        Ok(RowFile { compressed, ..RowFile::plain(number, path, file) })
    }

    /// A new handle to the same file, without its cached trailer, index coverage and known damage.
    pub(crate) fn reopen(&self) -> Result<RowFile, Error> {
        let file = self.file.try_clone().map_err(|error| Error::from_io(&self.path, &error))?;
        RowFile::new(self.number, self.path.clone(), file)
    }

    /// The path of a file that belongs to this one.
    pub(crate) fn path_of(&self, kind: FileKind) -> PathBuf {
        self.path.with_file_name(kind.name(self.number))
    }

    /// Whether this handle reads the compressed form.
    pub fn is_compressed(&self) -> bool {
        self.compressed.is_some()
    }

    pub(crate) fn coverage(&self) -> Coverage {
        *self.coverage.lock()
    }

    pub(crate) fn set_coverage(&self, coverage: Coverage) {
        *self.coverage.lock() = coverage;
    }

    /// How many bytes were read since the last call.
    pub fn take_read_bytes(&self) -> u64 {
        self.read_bytes.swap(0, Ordering::Relaxed)
    }

    /// The header of the first block, whose checksum tells this file from others.
    pub(crate) fn first_header(&self) -> Result<[u8; block::HEADER_LEN], Error> {
        let mut header = [0; block::HEADER_LEN];
        match &self.compressed {
            Some(compressed) => Ok(compressed.first_header),
            None => self.read(&mut header, 0).map(|()| header),
        }
    }

    /// Where the blocks of a compressed file are.
    pub(crate) fn compressed_blocks(&self) -> Result<Vec<Range<u32>>, Error> {
        let compressed = self.compressed.as_ref().expect("the caller has checked the form");
        read_twice(&self.path, || compressed.blocks(&self.file))
    }

    pub(crate) fn len(&self) -> Result<u64, Error> {
        if let Some(compressed) = &self.compressed {
            return Ok(compressed.plain_len().into());
        }
        let metadata = self.file.metadata().map_err(|error| Error::from_io(&self.path, &error))?;
        Ok(metadata.len())
    }

    pub(crate) fn write(&self, bytes: &[u8], offset: u32) -> Result<(), Error> {
        let write = || {
            let written = self.file.write_all_at(bytes, u64::from(offset));
            written.map_err(|error| Error::from_io(&self.path, &error))
        };
        write().or_else(|error| match (&error, self.path.parent()) {
            (Error::NoSpace { .. }, Some(directory))
                if ReserveFile::beside(directory).make_room(directory, bytes.len() as u64) =>
            {
                write()
            }
            _ => Err(error),
        })
    }

    /// Reads from the start of a block on.
    pub(crate) fn read(&self, bytes: &mut [u8], offset: u32) -> Result<(), Error> {
        self.read_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        read_twice(&self.path, || match &self.compressed {
            Some(compressed) => compressed.read(&self.file, bytes, offset),
            None => self.file.read_exact_at(bytes, u64::from(offset)),
        })
    }

    /// Reads what it can of a block that has failed a read, and leaves the other bytes as they are.
    pub(crate) fn read_readable(&self, bytes: &mut [u8], offset: u32) {
        if !self.is_compressed() {
            read_pages(&self.file, bytes, offset.into());
        }
    }

    /// Reads a block of a compressed file as it would be with one bit of its frame flipped. Returns
    /// whether any bit makes its checksum right.
    pub(crate) fn read_with_corrected_frame(&self, bytes: &mut [u8], offset: u32) -> bool {
        let is_right = |block: &[u8]| block::verify(block, self.number, offset).is_some();
        let compressed = self.compressed.as_ref();
        compressed.is_some_and(|it| it.correct_frame(&self.file, bytes, offset, is_right))
    }

    /// Fails if the header or the trailer of a compressed file is damaged, even if all rows are
    /// readable.
    pub(crate) fn verify_form(&self) -> Result<(), Error> {
        let Some(compressed) = &self.compressed else { return Ok(()) };
        read_twice(&self.path, || compressed.verify(&self.file))
    }

    pub(crate) fn sync(&self) -> Result<(), Error> {
        self.file.sync_data().map_err(|error| Error::from_io(&self.path, &error))
    }

    /// Links or copies the index file into another directory. The copy of a state is complete without it.
    pub(crate) fn link_index(&self, directory: &Path) {
        let from = self.path_of(FileKind::Index);
        let to = directory.join(FileKind::Index.name(self.number));
        let _ = fs::hard_link(&from, &to).or_else(|_| copy(&from, &to));
    }

    /// Creates a hard link to the file in another directory, or a copy if the file system has no
    /// links.
    pub(crate) fn link(&self, directory: &Path) -> Result<(), Error> {
        let path = directory.join(file_name(self.number));
        let linked = fs::hard_link(&self.path, &path).or_else(|error| match error.kind() {
            // NFS may create the link, lose the response and try again: then the link exists
            // already.
            _ if self.is_at(&path) => Ok(()),
            ErrorKind::CrossesDevices
            | ErrorKind::PermissionDenied
            | ErrorKind::Unsupported
            | ErrorKind::TooManyLinks => copy(&self.path, &path),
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

    /// Cuts off everything after the first `bytes`. A compressed file keeps the excess, which is
    /// never read.
    pub(crate) fn truncate(&self, bytes: u32) -> Result<(), Error> {
        if self.is_compressed() {
            return Ok(());
        }
        let len = self.file.metadata().map(|metadata| metadata.len());
        let truncated = len.and_then(|len| match len > u64::from(bytes) {
            true => File::options().write(true).open(&self.path)?.set_len(u64::from(bytes)),
            false => Ok(()),
        });
        truncated.map_err(|error| Error::from_io(&self.path, &error))
    }

    /// Removes the file and its index file. Readers that have it open are not affected.
    pub fn remove(&self) {
        file_names::remove(&self.path_of(FileKind::Index));
        file_names::remove(&self.path);
    }

    /// Verifies a block that was read at `offset`, and returns its rows.
    pub(crate) fn verify_block<'b>(&self, block: &'b [u8], offset: u32) -> Result<&'b [u8], Error> {
        block::verify(block, self.number, offset).ok_or_else(|| {
            Error::damaged(&self.path, format!("the record at byte {offset} is unreadable"))
        })
    }
}

fn file_name(number: u64) -> String {
    FileKind::Rows.name(number)
}

/// Copies a file to a new one. Fails if `to` exists, so that no file is ever overwritten.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let (mut from, mut to) = (File::open(from)?, File::create_new(to)?);
    io::copy(&mut from, &mut to)?;
    to.sync_all()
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
        copy(&conflicting.path, &other.join(file_name(8))).expect_err("the name is taken");
        assert_eq!(fs::read(other.join(file_name(8))).expect("the file exists"), b"others");
        copy(&file.path, &other.join(file_name(9))).expect("copied");
        assert_eq!(fs::read(other.join(file_name(9))).expect("a copy"), b"rows");
    }
}
