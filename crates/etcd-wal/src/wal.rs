//! An existing log.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use etcd_proto::raftpb::HardState;
use etcd_proto::walpb::{Metadata, Snapshot};
use prost::Message as _;

use crate::file_name::{self, NumberedFile, SEGMENT_SUFFIX};
use crate::record::{Record, kind};
use crate::record_index::RecordIndex;
use crate::segment::{End, Segment};
use crate::{Error, Log};

/// An open, checked log. Entries are read from the files on demand.
///
/// The files stay open and locked until this is dropped, so that no etcd can start on them. The
/// lock belongs to the process: it is released early if the process opens and closes one of these
/// files elsewhere.
#[derive(Debug)]
pub struct Wal {
    directory: PathBuf,
    segments: Vec<Segment>,
    metadata: Metadata,
    /// Invariant: its snapshots are the valid ones.
    record_index: RecordIndex,
    torn_tail: Option<TornTail>,
    /// Where the records of the last segment end.
    end: End,
}

/// The end of a log whose last record was incomplete when the member was killed. No response to a
/// client or peer depended on that record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// The last segment.
    pub file: PathBuf,
    /// Where in it the last complete record ends.
    pub offset: u64,
}

impl Wal {
    /// Whether the directory exists and contains at least one `*.wal` file.
    ///
    /// # Errors
    /// `Io`.
    pub fn exists(directory: &Path) -> Result<bool, Error> {
        let entries = match std::fs::read_dir(directory) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(false),
            entries => entries.map_err(Error::io(directory))?,
        };
        for entry in entries {
            let name = entry.map_err(Error::io(directory))?.file_name();
            if name.as_encoded_bytes().ends_with(SEGMENT_SUFFIX.as_bytes()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads and checks every segment, without changing any file. A torn tail is skipped: see
    /// [`Wal::torn_tail`].
    ///
    /// # Errors
    /// `NoLog`; `InUse` if a running member has locked the log; `Damaged`; `Io`.
    pub fn open(directory: &Path) -> Result<Wal, Error> {
        Wal::read(directory, Segment::open)
    }

    /// Like [`Wal::open`], without locks. A write of a running member may look like damage.
    ///
    /// # Errors
    /// `NoLog`, `Damaged` or `Io`.
    pub fn inspect(directory: &Path) -> Result<Wal, Error> {
        Wal::read(directory, Segment::inspect)
    }

    fn read(
        directory: &Path,
        open: fn(NumberedFile) -> Result<Segment, Error>,
    ) -> Result<Wal, Error> {
        let files = match file_name::list(directory, SEGMENT_SUFFIX) {
            Err(Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
                vec![]
            }
            files => files?,
        };
        let segments = files.into_iter().map(open).collect::<Result<Vec<_>, _>>()?;
        let mut record_index = RecordIndex::default();
        let mut end = End::default();
        for (number, segment) in segments.iter().enumerate() {
            if number > 0 && segments[number - 1].sequence.checked_add(1) != Some(segment.sequence)
            {
                return Err(Error::damaged(&segment.path, 0, "the segment before it is missing"));
            }
            let is_last = number + 1 == segments.len();
            end = segment.scan(end.crc, is_last, |offset, record| {
                let added = record_index.add(number, offset, record);
                added.map_err(|reason| Error::damaged(&segment.path, offset, reason))
            })?;
        }
        let Some(last) = segments.last() else {
            return Err(Error::NoLog { directory: directory.to_owned() });
        };
        let metadata = record_index.metadata.ok_or_else(|| {
            Error::damaged(&last.path, end.offset, "the log ends before its metadata record")
        })?;
        record_index.drop_uncommitted_snapshots();
        let torn_tail = end.torn.then(|| TornTail { file: last.path.clone(), offset: end.offset });
        let directory = directory.to_owned();
        Ok(Wal { directory, segments, metadata, record_index, torn_tail, end })
    }

    /// The ids of the member and of its cluster.
    pub fn metadata(&self) -> Metadata {
        self.metadata
    }

    /// The last hard state; zeros if there is none. Its commit index may be lower than the member's
    /// was.
    pub fn hard_state(&self) -> HardState {
        self.record_index.hard_state
    }

    /// The valid snapshots, in file order: those that the last hard state has committed.
    pub fn snapshots(&self) -> &[Snapshot] {
        &self.record_index.snapshots
    }

    /// The log as it is after a snapshot: overwritten entries are gone.
    ///
    /// # Errors
    /// `NoSnapshot` when it is none of [`Wal::snapshots`], `Gap` when entries are missing.
    pub fn log_after(&self, snapshot: &Snapshot) -> Result<Log<'_>, Error> {
        let is_known =
            |known: &Snapshot| (known.index, known.term) == (snapshot.index, snapshot.term);
        match self.snapshots().iter().any(is_known) {
            true => Log::after(&self.segments, &self.record_index, (snapshot.index, snapshot.term)),
            false => Err(Error::NoSnapshot {
                directory: self.directory.clone(),
                index: snapshot.index,
                term: snapshot.term,
            }),
        }
    }

    /// Where the log was torn, if it was.
    pub fn torn_tail(&self) -> Option<&TornTail> {
        self.torn_tail.as_ref()
    }

    /// Appends a hard state without a vote, whose term is higher by `terms`, and syncs it. It takes the
    /// place of a torn tail.
    ///
    /// # Errors
    /// `Io`.
    pub fn raise_term(self, terms: u64) -> Result<(), Error> {
        let HardState { term, commit, .. } = self.hard_state();
        let data = &HardState { term: term.saturating_add(terms), vote: 0, commit }.encode_to_vec();
        let crc = crc32c::crc32c_append(self.end.crc, data);
        let frame = Record { kind: kind::HARD_STATE, crc, data }.encode();
        let path = &self.segments.last().expect("an open log has a segment").path;
        let append = || {
            let file = File::options().write(true).open(path)?;
            file.set_len(self.end.offset)?;
            file.write_all_at(&frame, self.end.offset)?;
            file.sync_all()
        };
        append().map_err(Error::io(path))
    }
}
