//! Raft snapshot files.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use etcd_proto::raftpb::{self, ConfState};
use etcd_proto::snappb;
use prost::Message as _;

use crate::Error;
use crate::file_name;

/// A `.snap` file: the members, and the v2 store as JSON, at one position of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The index of the last entry that it includes.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
    /// The voters and learners.
    pub conf_state: ConfState,
    /// The v2 store as JSON.
    pub data: Bytes,
}

impl SnapshotFile {
    /// Lists the snapshot files of a directory, newest first. Other files are skipped.
    ///
    /// # Errors
    /// `Io`.
    pub fn list(directory: &Path) -> Result<Vec<PathBuf>, Error> {
        let mut names = file_name::list(directory, ".snap")?;
        names.reverse();
        Ok(names.into_iter().map(|name| name.path).collect())
    }

    /// Reads and checks a file.
    ///
    /// # Errors
    /// `Io`; `Damaged` when its checksum or its contents are wrong.
    pub fn read(path: &Path) -> Result<SnapshotFile, Error> {
        let bytes = Bytes::from(std::fs::read(path).map_err(Error::io(path))?);
        let damaged = |reason: &str| Error::damaged(path, 0, reason);
        let frame = snappb::Snapshot::decode(bytes).map_err(|_| damaged("not a snapshot file"))?;
        let data = frame.data.unwrap_or_default();
        // etcd treats a checksum of zero as missing.
        if data.is_empty() || frame.crc == 0 {
            return Err(damaged("it holds no snapshot"));
        }
        if crc32c::crc32c(&data) != frame.crc {
            return Err(damaged("its checksum is wrong"));
        }
        let snapshot =
            raftpb::Snapshot::decode(data).map_err(|_| damaged("it holds no raft snapshot"))?;
        let metadata = snapshot.metadata.unwrap_or_default();
        Ok(SnapshotFile {
            index: metadata.index,
            term: metadata.term,
            conf_state: metadata.conf_state.unwrap_or_default(),
            data: snapshot.data,
        })
    }

    /// Writes the file under the name that etcd looks for, and syncs it. Returns its path.
    ///
    /// # Errors
    /// `Io`; `AlreadyExists` if the file exists.
    pub fn write(&self, directory: &Path) -> Result<PathBuf, Error> {
        let path = directory.join(format!("{:016x}-{:016x}.snap", self.term, self.index));
        let mut file = match File::create_new(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
                return Err(Error::AlreadyExists { path });
            }
            file => file.map_err(Error::io(&path))?,
        };
        let written = file.write_all(&self.encode()).and_then(|()| file.sync_all());
        if let Err(error) = written {
            // The partial file would make the next attempt fail.
            let _ = std::fs::remove_file(&path);
            return Err(Error::io(&path)(error));
        }
        file_name::sync_directory(directory)?;
        Ok(path)
    }

    fn encode(&self) -> Vec<u8> {
        let metadata = raftpb::SnapshotMetadata {
            conf_state: Some(self.conf_state.clone()),
            index: self.index,
            term: self.term,
        };
        let snapshot = raftpb::Snapshot { data: self.data.clone(), metadata: Some(metadata) };
        let data = Bytes::from(snapshot.encode_to_vec());
        snappb::Snapshot { crc: crc32c::crc32c(&data), data: Some(data) }.encode_to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(index: u64, term: u64) -> SnapshotFile {
        let conf_state =
            ConfState { voters: vec![1, 2], learners: vec![3], ..ConfState::default() };
        SnapshotFile { index, term, conf_state, data: "{}".into() }
    }

    #[test]
    fn files_are_read_back_and_listed_newest_first() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for name in ["db", "0000000000000064.snap.db", "1-2.snap", "tmp1.snap"] {
            std::fs::write(directory.path().join(name), "other").expect("the write succeeds");
        }
        let files = [file(100, 7), file(90, 8), file(101, 7)];
        for file in &files {
            file.write(directory.path()).expect("the write succeeds");
        }
        let paths = SnapshotFile::list(directory.path()).expect("readable");
        let expected = [
            "0000000000000008-000000000000005a.snap",
            "0000000000000007-0000000000000065.snap",
            "0000000000000007-0000000000000064.snap",
        ];
        assert_eq!(paths, expected.map(|name| directory.path().join(name)));
        assert_eq!(SnapshotFile::read(&paths[0]).expect("the data are valid"), files[1]);
        assert_eq!(SnapshotFile::read(&paths[2]).expect("the data are valid"), files[0]);
    }

    #[test]
    fn an_existing_file_is_not_overwritten() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = file(1, 1).write(directory.path()).expect("the write succeeds");
        let other = SnapshotFile { data: "other".into(), ..file(1, 1) };
        assert!(matches!(other.write(directory.path()), Err(Error::AlreadyExists { .. })));
        assert_eq!(SnapshotFile::read(&path).expect("the data are valid"), file(1, 1));
    }

    #[test]
    fn every_changed_byte_and_every_cut_is_damage() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = file(1, 1).write(directory.path()).expect("the write succeeds");
        let bytes = std::fs::read(&path).expect("it exists");
        let check = |bytes: &[u8]| {
            std::fs::write(&path, bytes).expect("the write succeeds");
            let outcome = SnapshotFile::read(&path);
            assert!(matches!(outcome, Err(Error::Damaged { .. })), "{outcome:?} of {bytes:x?}");
        };
        for at in 0..bytes.len() {
            check(&bytes[..at]);
            for change in [0x01, 0x80, 0xff] {
                let mut changed = bytes.clone();
                changed[at] ^= change;
                check(&changed);
            }
        }
    }
}
