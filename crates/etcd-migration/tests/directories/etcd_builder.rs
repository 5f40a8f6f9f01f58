//! Builds etcd data directories record by record, and reads them after the import.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use etcd_apply::{Applier, Views};
use etcd_bolt::{BoltWriter, Layout};
use etcd_migration::{DataPaths, Error, EtcdDirectory};
use etcd_proto::etcdserverpb::{InternalRaftRequest, PutRequest, RangeRequest};
use etcd_proto::mvccpb::KeyValue;
use etcd_proto::raftpb::{self, ConfChange, ConfChangeType, EntryType, HardState};
use etcd_proto::walpb;
use etcd_raft::{Identity, Position, replay};
use etcd_storage::{Log, LogOptions, Storage, StorageOptions};
use etcd_wal::WalWriter;
use prost::Message as _;

pub(crate) const MEMBER: u64 = 0x1111;
pub(crate) const CLUSTER: u64 = 0x2222;
pub(crate) const TERM: u64 = 2;

/// The buckets of a database, by name.
type Buckets = BTreeMap<&'static str, BTreeMap<Vec<u8>, Vec<u8>>>;

/// A builder of an etcd data directory.
pub(crate) struct EtcdBuilder {
    temp_dir: tempfile::TempDir,
    buckets: Buckets,
    entries: Vec<raftpb::Entry>,
    /// The index of a snapshot received from a leader; 0 if there is none.
    received_snapshot: u64,
}

impl EtcdBuilder {
    /// A member that has bootstrapped a single-member cluster and applied nothing.
    pub(crate) fn bootstrapped() -> EtcdBuilder {
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        let mut etcd = EtcdBuilder {
            temp_dir,
            buckets: Buckets::new(),
            entries: Vec::new(),
            received_snapshot: 0,
        };
        let member = member(MEMBER, "http://127.0.0.1:1");
        etcd.change(ConfChangeType::ConfChangeAddNode, MEMBER, &member);
        etcd
    }

    pub(crate) fn set(&mut self, bucket: &'static str, key: &[u8], value: &[u8]) {
        self.buckets.entry(bucket).or_default().insert(key.to_vec(), value.to_vec());
    }

    /// Sets the consistent index of the database.
    pub(crate) fn applied(&mut self, index: u64) {
        self.set("meta", b"consistent_index", &index.to_be_bytes());
        self.set("meta", b"term", &TERM.to_be_bytes());
    }

    /// Stores a key in the database, as a put at this revision would.
    pub(crate) fn key(&mut self, revision: u64, key: &'static str) {
        let row = [&revision.to_be_bytes()[..], b"_", &[0; 8]].concat();
        let revision = revision.cast_signed();
        let record = KeyValue {
            key: key.into(),
            value: "stored".into(),
            create_revision: revision,
            mod_revision: revision,
            version: 1,
            lease: 0,
        };
        self.set("key", &row, &record.encode_to_vec());
    }

    pub(crate) fn append(&mut self, kind: EntryType, data: Vec<u8>) {
        let index =
            self.entries.last().map_or(0, |last| last.index).max(self.received_snapshot) + 1;
        let entry = raftpb::Entry { r#type: kind.into(), term: TERM, index, data: data.into() };
        self.entries.push(entry);
    }

    pub(crate) fn put(&mut self, key: &'static str) {
        let put = PutRequest { key: key.into(), value: "logged".into(), ..Default::default() };
        let request = InternalRaftRequest { put: Some(put), ..Default::default() };
        self.append(EntryType::EntryNormal, request.encode_to_vec());
    }

    pub(crate) fn change(&mut self, kind: ConfChangeType, id: u64, context: &str) {
        let context = Some(context.to_owned().into());
        let change = ConfChange { id: 0, r#type: kind.into(), node_id: id, context };
        self.append(EntryType::EntryConfChange, change.encode_to_vec());
    }

    /// Records in the WAL that a leader sent a snapshot up to this index.
    pub(crate) fn received_snapshot(&mut self, index: u64) {
        self.received_snapshot = index;
    }

    /// Writes the database as it is now.
    pub(crate) fn write_database(&self, path: &Path) {
        write_database(path, &self.buckets);
    }

    fn paths(&self) -> DataPaths {
        DataPaths { data_dir: self.temp_dir.path().to_owned(), wal_dir: None }
    }

    /// Writes the database and the WAL.
    pub(crate) fn write(&self, commit: u64) -> DataPaths {
        let paths = self.paths();
        fs::create_dir_all(paths.etcd_snap()).expect("a directory");
        self.write_database(&paths.etcd_snap().join("db"));
        let metadata = walpb::Metadata { node_id: MEMBER, cluster_id: CLUSTER };
        let mut log = WalWriter::create(&paths.etcd_wal(), metadata).expect("a log");
        log.snapshot(&walpb::Snapshot::default()).expect("written");
        // It voted for itself, and lost the election.
        log.hard_state(&HardState { term: TERM - 1, vote: MEMBER, commit: 0 }).expect("written");
        for entry in &self.entries {
            if self.received_snapshot > 0 && entry.index == self.received_snapshot + 1 {
                let voters = raftpb::ConfState { voters: vec![MEMBER], ..Default::default() };
                let (index, conf_state) = (self.received_snapshot, Some(voters));
                let received_snapshot = walpb::Snapshot { index, term: TERM, conf_state };
                log.snapshot(&received_snapshot).expect("written");
            }
            log.entry(entry).expect("written");
        }
        log.hard_state(&HardState { term: TERM, vote: MEMBER, commit }).expect("written");
        log.finish().expect("written");
        paths
    }
}

/// The path of the only WAL segment.
pub(crate) fn segment(paths: &DataPaths) -> PathBuf {
    paths.etcd_wal().join("0000000000000000-0000000000000000.wal")
}

pub(crate) fn member(id: u64, url: &str) -> String {
    format!(r#"{{"id":{id},"peerURLs":["{url}"],"name":"m{id:x}"}}"#)
}

fn write_database(path: &Path, buckets: &Buckets) {
    let fill = |writer: &mut BoltWriter<'_>| {
        for (name, rows) in buckets {
            writer.bucket(name.as_bytes())?;
            rows.iter().try_for_each(|(key, value)| writer.pair(key, value))?;
        }
        Ok::<(), etcd_bolt::Error>(())
    };
    let mut file = File::create(path).expect("a file");
    Layout::measure(fill).and_then(|layout| layout.write(&mut file, fill)).expect("written");
}

pub(crate) fn find(paths: &DataPaths) -> Result<Option<EtcdDirectory>, Error> {
    EtcdDirectory::find(paths, 1)
}

pub(crate) fn import(paths: &DataPaths) {
    find(paths).expect("readable").expect("there are data").import().expect("imported");
}

/// Opens what was imported, and applies the rest of its log.
pub(crate) fn open(paths: &DataPaths) -> (Views, Position, Identity) {
    let storage = Storage::open(&paths.state(), StorageOptions::default()).expect("a state");
    let (mut applier, views) = Applier::open(storage).expect("readable");
    let log = Log::open(&paths.log(), &LogOptions::default()).expect("a log");
    let applied = replay(&log, &mut applier).expect("the log continues the state");
    let identity = Identity::load(&log).expect("readable").expect("it belongs to a member");
    (views, applied.position, identity)
}

/// All keys, each with its value and the revision that put it.
pub(crate) fn keys(views: &Views) -> Vec<String> {
    let range = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let found = views.range(&range).expect("readable").kvs.into_iter();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    found.map(|kv| format!("{}={}@{}", text(&kv.key), text(&kv.value), kv.mod_revision)).collect()
}
