//! Writes a new log.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{BufWriter, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use etcd_proto::raftpb::{Entry, HardState};
use etcd_proto::walpb::{Metadata, Snapshot};
use prost::Message as _;

use crate::Error;
use crate::file_name::{SEGMENT_SUFFIX, sync_directory};
use crate::record::{Record, encode_entry, kind};

/// The size from which a new segment is started, as in etcd.
const SEGMENT_BYTES: u64 = 64_000_000;
const BUFFER_BYTES: usize = 256 << 10;

/// Writes a new log front to back, in one or more segments.
///
/// Write a snapshot first, then the entries after it, and finally a hard state with the commit
/// index. Until [`WalWriter::finish`], the files are in a sibling directory with the suffix `.tmp`,
/// so the log appears atomically. Dropping an unfinished writer removes them.
#[derive(Debug)]
pub struct WalWriter {
    directory: PathBuf,
    temp_dir: TempDir,
    metadata: Vec<u8>,
    /// Once the segment has this size, the next entry starts a new one.
    pub(crate) segment_bytes: u64,
    segment: SegmentWriter,
    /// CRC-32C over the data of all records.
    crc: u32,
    hard_state: Option<HardState>,
    /// The highest snapshot index; `None` before the first snapshot.
    snapshot: Option<u64>,
    /// The index and term of the last entry, or of a later snapshot.
    last: (u64, u64),
}

/// The temporary directory that holds the files until the log is complete.
#[derive(Debug)]
struct TempDir(PathBuf);

#[derive(Debug)]
struct SegmentWriter {
    sequence: u64,
    path: PathBuf,
    file: BufWriter<File>,
    /// The size including buffered bytes.
    size: u64,
}

impl WalWriter {
    /// Begins a log. The directory must not exist, or be empty.
    ///
    /// # Errors
    /// `AlreadyExists`, `Io`.
    pub fn create(directory: &Path, metadata: Metadata) -> Result<WalWriter, Error> {
        let temp_dir = TempDir::beside(directory)?;
        let mut writer = WalWriter {
            directory: directory.to_owned(),
            segment: SegmentWriter::create(&temp_dir.0, 0, 0)?,
            temp_dir,
            metadata: metadata.encode_to_vec(),
            segment_bytes: SEGMENT_BYTES,
            crc: 0,
            hard_state: None,
            snapshot: None,
            last: (0, 0),
        };
        writer.write_header()?;
        Ok(writer)
    }

    /// Appends a snapshot. If it is ahead of the last entry, the next entry must follow it.
    ///
    /// # Errors
    /// `Unusable` without a conf state, which etcd requires from index 1 on; `Io`.
    pub fn snapshot(&mut self, snapshot: &Snapshot) -> Result<(), Error> {
        if snapshot.index > 0 && snapshot.conf_state.is_none() {
            return Err(unusable(format!(
                "snapshot {} has no voter configuration",
                snapshot.index
            )));
        }
        self.append(kind::SNAPSHOT, &snapshot.encode_to_vec())?;
        self.snapshot = self.snapshot.max(Some(snapshot.index));
        self.last = self.last.max((snapshot.index, snapshot.term));
        Ok(())
    }

    /// Appends an entry.
    ///
    /// # Errors
    /// `Unusable` before the first snapshot, and for an entry that does not follow the last; `Io`.
    pub fn entry(&mut self, entry: &Entry) -> Result<(), Error> {
        if self.snapshot.is_none() {
            return Err(unusable("no snapshot comes before the entries".to_owned()));
        }
        if Some(entry.index) != self.last.0.checked_add(1) {
            return Err(unusable(format!("entry {} follows {}", entry.index, self.last.0)));
        }
        if self.segment.size >= self.segment_bytes {
            let next =
                SegmentWriter::create(&self.temp_dir.0, self.segment.sequence + 1, entry.index)?;
            std::mem::replace(&mut self.segment, next).finish()?;
            self.write_header()?;
        }
        self.append(kind::ENTRY, &encode_entry(entry))?;
        self.last = (entry.index, entry.term);
        Ok(())
    }

    /// Appends a hard state. The last one counts.
    ///
    /// # Errors
    /// `Io`.
    pub fn hard_state(&mut self, state: &HardState) -> Result<(), Error> {
        self.append(kind::HARD_STATE, &state.encode_to_vec())?;
        self.hard_state = Some(*state);
        Ok(())
    }

    /// Syncs the files, and renames the directory to its final name.
    ///
    /// # Errors
    /// `Unusable` when the last hard state does not fit the entries and snapshots; `AlreadyExists`;
    /// `Io`.
    pub fn finish(mut self) -> Result<(), Error> {
        self.check()?;
        self.segment.finish()?;
        sync_directory(&self.temp_dir.0)?;
        match std::fs::rename(&self.temp_dir.0, &self.directory) {
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {
                return Err(Error::AlreadyExists { path: self.directory.clone() });
            }
            renamed => renamed.map_err(Error::io(&self.directory))?,
        }
        sync_directory(parent(&self.directory))
    }

    /// Checks that etcd would start. With an inconsistent hard state it exits, or never elects a
    /// leader.
    fn check(&self) -> Result<(), Error> {
        let snapshot = self.snapshot.ok_or_else(|| unusable("it has no snapshot".to_owned()))?;
        let HardState { term, commit, .. } = self.hard_state.unwrap_or_default();
        let (last, last_term) = self.last;
        if commit < snapshot || commit > last {
            let range = format!("its snapshot is {snapshot}, its last entry {last}");
            return Err(unusable(format!("{commit} is committed, but {range}")));
        }
        if term < last_term {
            return Err(unusable(format!("its term is {term}, but its last entry's {last_term}")));
        }
        Ok(())
    }

    /// Writes the records that start each segment.
    fn write_header(&mut self) -> Result<(), Error> {
        self.append(kind::CHECKSUM, &[])?;
        self.append(kind::METADATA, &self.metadata.clone())?;
        match self.hard_state {
            Some(state) => self.hard_state(&state),
            None => Ok(()),
        }
    }

    fn append(&mut self, kind: i64, data: &[u8]) -> Result<(), Error> {
        self.crc = crc32c::crc32c_append(self.crc, data);
        self.segment.write(&Record { kind, crc: self.crc, data }.encode())
    }
}

impl TempDir {
    fn beside(directory: &Path) -> Result<TempDir, Error> {
        match std::fs::read_dir(directory).map(|mut entries| entries.next().is_some()) {
            Ok(true) => return Err(Error::AlreadyExists { path: directory.to_owned() }),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(Error::io(directory)(error));
            }
            Ok(false) | Err(_) => {}
        }
        let no_name = || Error::io(directory)(ErrorKind::InvalidInput.into());
        let mut name = directory.file_name().ok_or_else(no_name)?.to_owned();
        name.push(".tmp");
        let mut builder = DirBuilder::new();
        builder.mode(0o700).recursive(true);
        let parent = parent(directory);
        builder.create(parent).map_err(Error::io(parent))?;
        let path = directory.with_file_name(name);
        match builder.recursive(false).create(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                Err(Error::AlreadyExists { path })
            }
            created => created.map(|()| TempDir(path.clone())).map_err(Error::io(&path)),
        }
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // A finished log has been renamed. If the removal fails, the next writer reports the
        // directory.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

impl SegmentWriter {
    fn create(directory: &Path, sequence: u64, index: u64) -> Result<SegmentWriter, Error> {
        let path = directory.join(format!("{sequence:016x}-{index:016x}{SEGMENT_SUFFIX}"));
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).mode(0o600).open(&path);
        let file = BufWriter::with_capacity(BUFFER_BYTES, file.map_err(Error::io(&path))?);
        Ok(SegmentWriter { sequence, path, file, size: 0 })
    }

    fn write(&mut self, frame: &[u8]) -> Result<(), Error> {
        self.file.write_all(frame).map_err(Error::io(&self.path))?;
        self.size += frame.len() as u64;
        Ok(())
    }

    fn finish(&mut self) -> Result<(), Error> {
        let flushed = self.file.flush().and_then(|()| self.file.get_ref().sync_all());
        flushed.map_err(Error::io(&self.path))
    }
}

fn parent(directory: &Path) -> &Path {
    let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn unusable(reason: String) -> Error {
    Error::Unusable(reason)
}
