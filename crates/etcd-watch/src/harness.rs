//! A test harness that changes a store and publishes to its hub, as the applier does.

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Kind, LeaseChange, Mvcc, Previous, PutArgs, WriteTxn, Writer};
use etcd_storage::{Batch, Storage, StorageOptions};
use tempfile::TempDir;

use crate::{Changed, EventBatch, Filter, Hub, Interest, Notification, WatchStream};

pub(crate) struct Harness {
    storage: Storage,
    pub(crate) mvcc: Mvcc,
    pub(crate) writer: Writer,
    pub(crate) hub: Hub,
    /// Declared last, so that the storage is closed before its files are removed. Otherwise closing
    /// it takes seconds.
    _directory: TempDir,
}

/// The operations of a transaction, in order: a key with the value to put, or with `None` to delete
/// it.
pub(crate) type Steps = Vec<(Bytes, Option<Bytes>)>;

impl Harness {
    pub(crate) fn new() -> Harness {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let storage = Storage::open(&directory.path().join("state"), StorageOptions::default())
            .expect("an empty storage");
        let (mvcc, writer) = Mvcc::open(storage.clone()).expect("an empty store");
        let hub = Hub::new(mvcc.clone());
        Harness { _directory: directory, storage, mvcc, writer, hub }
    }

    /// Executes transactions in one batch. Calls `before` with the new revision before publishing
    /// it.
    pub(crate) fn batch(&mut self, txns: Vec<Steps>, before: impl FnOnce(i64)) {
        let events = self.store(txns, before);
        self.hub.publish(events, self.writer.revision());
    }

    /// Like [`Harness::batch`], but only readers of the store see it. Returns the events for the hub.
    pub(crate) fn store(&mut self, txns: Vec<Steps>, before: impl FnOnce(i64)) -> EventBatch {
        let mut events = self.hub.event_batch();
        let mut batch = Batch::new();
        for steps in txns {
            let mut txn = self.writer.begin(&mut batch);
            if !events.is_wanted() {
                txn.skip_events();
            }
            steps.into_iter().for_each(|step| execute(&mut txn, step));
            events.add(txn.finish().events);
        }
        self.storage.commit(batch).expect("the storage works");
        before(self.writer.revision());
        self.writer.publish();
        events
    }

    pub(crate) fn put(&mut self, key: &'static str, value: impl Into<Bytes>) -> i64 {
        self.batch(vec![vec![(key.into(), Some(value.into()))]], |_| {});
        self.writer.revision()
    }

    pub(crate) fn delete(&mut self, key: &'static str) -> i64 {
        self.batch(vec![vec![(key.into(), None)]], |_| {});
        self.writer.revision()
    }

    pub(crate) fn compact(&mut self, revision: i64) {
        let mut batch = Batch::new();
        self.writer.compact(revision, &mut batch).expect("a revision to compact at");
        self.storage.commit(batch).expect("the storage works");
        self.writer.publish();
    }
}

fn execute(txn: &mut WriteTxn<'_>, (key, value): (Bytes, Option<Bytes>)) {
    let (lease, previous) = (LeaseChange::Set(0), Previous::Ignored);
    let done = match value {
        Some(value) => {
            let args = PutArgs { key: &key, value: Some(&value), lease, previous };
            txn.put(args).map(drop)
        }
        None => txn.delete_range(KeyRange::One(key), previous).map(drop),
    };
    done.expect("the storage works");
}

/// An interest in all events of a key range.
pub(crate) fn interest(key: &'static str, end: &'static str, start_revision: i64) -> Interest {
    let range = KeyRange::new(key.into(), end.into());
    Interest { range, start_revision, filter: Filter::default() }
}

/// The next notification as text, such as "id@revision: change change".
pub(crate) async fn next(stream: &mut WatchStream) -> String {
    describe(stream.next().await.expect("the storage works"))
}

pub(crate) fn describe(notification: Notification) -> String {
    match notification {
        Notification::Changed(changed) => {
            let Changed { id, revision, .. } = changed;
            let changes = changed.iter().map(|change| {
                let key = String::from_utf8_lossy(&change.kv.key);
                let revision = change.kv.mod_revision;
                match change.kind {
                    Kind::Put => format!(" {revision}:{key}+"),
                    Kind::Tombstone => format!(" {revision}:{key}-"),
                }
            });
            format!("{id}@{revision}:{}", changes.collect::<String>())
        }
        Notification::Compacted { id, compact_revision } => {
            format!("{id} compacted {compact_revision}")
        }
        Notification::Progress { id: Some(id), revision } => format!("{id} progress {revision}"),
        Notification::Progress { id: None, revision } => format!("all progress {revision}"),
    }
}
