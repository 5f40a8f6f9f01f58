//! The changes of one revision, shared by all their watchers.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use etcd_budget::{Charge, Reservation};
use etcd_mvcc::{Event, Kind, Mvcc, RangeQuery};
use etcd_proto::mvccpb::KeyValue;
use prost::Message as _;

use crate::Error;

/// What a change takes in memory beside its record, in bytes.
const CHANGE_OVERHEAD_BYTES: usize = 256;
/// A previous value is cached for other watchers if it is at most this much larger than the change.
const PREVIOUS_KEPT_BYTES: usize = 4 << 10;

/// One change of one key.
#[derive(Debug)]
pub struct Change {
    /// Whether the key was put or deleted.
    pub kind: Kind,
    /// After a put the whole key-value, after a delete only the key and the delete's revision.
    pub kv: KeyValue,
    /// `kv` in its encoded form. After a put these are the stored bytes, and `kv` shares their memory.
    pub record: Bytes,
    /// The size in memory, in bytes.
    byte_size: usize,
    /// The previous record, once a watcher has read it.
    previous: OnceLock<Option<Bytes>>,
}

impl Change {
    fn new(event: Event) -> Result<Change, prost::DecodeError> {
        let Event { kind, revision, record, .. } = event;
        let byte_size = record.len() + CHANGE_OVERHEAD_BYTES;
        // Key and value share the record's memory.
        let mut kv = KeyValue::decode(record.clone())?;
        let record = match kind {
            Kind::Put => record,
            Kind::Tombstone => {
                kv.mod_revision = revision.main;
                kv.encode_to_vec().into()
            }
        };
        Ok(Change { kind, kv, record, byte_size, previous: OnceLock::new() })
    }

    /// The revision at which the key has its previous value; `None` for a created key.
    pub fn previous_revision(&self) -> Option<i64> {
        let KeyValue { create_revision, mod_revision, .. } = self.kv;
        (self.kind != Kind::Put || create_revision != mod_revision).then_some(mod_revision - 1)
    }

    /// The previous key-value. `None` for a created key, and if the revision is compacted, as in etcd. This
    /// reads storage and may block for a moment.
    pub fn previous(&self, mvcc: &Mvcc) -> Option<KeyValue> {
        KeyValue::decode(self.previous_record(mvcc)?).ok()
    }

    /// [`Change::previous`] in its encoded form, as it is stored.
    pub fn previous_record(&self, mvcc: &Mvcc) -> Option<Bytes> {
        let revision = self.previous_revision()?;
        // This check comes first, as another watcher may have cached the value before the
        // compaction.
        if revision < mvcc.compact_revision() {
            return None;
        }
        if let Some(kept) = self.previous.get() {
            return kept.clone();
        }
        let query = RangeQuery { key: self.kv.key.clone(), revision, ..RangeQuery::default() };
        let record = mvcc.range(&query).ok().and_then(|mut found| found.kvs.pop());
        // Large values are not cached, as the memory limits do not count them.
        if record.as_ref().map_or(0, Bytes::len) <= self.byte_size + PREVIOUS_KEPT_BYTES {
            let _ = self.previous.set(record.clone());
        }
        record
    }
}

/// All changes of one main revision, in order; never empty.
#[derive(Debug)]
pub(crate) struct Changes {
    pub(crate) revision: i64,
    pub(crate) list: Box<[Change]>,
    /// The size of all changes in memory, in bytes.
    pub(crate) byte_size: usize,
    /// Counts new changes against the budget, once for all their watchers.
    pub(crate) charge: OnceLock<Charge>,
    /// Counts the page of history that the changes belong to.
    pub(crate) page: OnceLock<Arc<Reservation>>,
}

impl Changes {
    fn new(revision: i64, events: impl Iterator<Item = Event>) -> Result<Changes, Error> {
        let list = events.map(Change::new).collect::<Result<Box<[_]>, _>>();
        let list = list.map_err(|error| etcd_mvcc::Error::Damaged {
            key: format!("of revision {revision}"),
            reason: error.to_string(),
        })?;
        let byte_size = list.iter().map(|change| change.byte_size).sum();
        Ok(Changes { revision, list, byte_size, charge: OnceLock::new(), page: OnceLock::new() })
    }

    /// The most memory that the changes take once watchers have read their previous values.
    pub(crate) fn max_bytes_with_previous(&self) -> usize {
        let updates = self.list.iter().filter(|change| change.previous_revision().is_some());
        self.byte_size + updates.map(|it| it.byte_size + PREVIOUS_KEPT_BYTES).sum::<usize>()
    }

    /// The changes of one transaction; `None` if it has no events.
    pub(crate) fn of_txn(events: Vec<Event>) -> Option<Arc<Changes>> {
        let revision = events.first()?.revision.main;
        let changes = Changes::new(revision, events.into_iter());
        Some(Arc::new(changes.expect("a record that was just written can be read")))
    }

    /// Splits events into revisions.
    pub(crate) fn of_history(events: Vec<Event>) -> Result<Vec<Arc<Changes>>, Error> {
        let mut all = Vec::new();
        let mut events = events.into_iter().peekable();
        while let Some(first) = events.peek() {
            let main = first.revision.main;
            let same = std::iter::from_fn(|| events.next_if(|next| next.revision.main == main));
            all.push(Arc::new(Changes::new(main, same)?));
        }
        Ok(all)
    }
}

/// Which changes of a revision a watcher gets.
#[derive(Debug, Clone)]
pub(crate) enum Selection {
    All,
    /// The indices of the selected changes, ascending.
    Some(Box<[u32]>),
}

/// The changes of one revision that a watcher gets.
#[derive(Debug, Clone)]
pub(crate) struct SelectedChanges {
    pub(crate) changes: Arc<Changes>,
    pub(crate) selection: Selection,
}

impl SelectedChanges {
    pub(crate) fn count(&self) -> usize {
        match &self.selection {
            Selection::All => self.changes.list.len(),
            Selection::Some(positions) => positions.len(),
        }
    }

    /// The changes, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Change> {
        let (all, positions): (_, &[u32]) = match &self.selection {
            Selection::All => (&self.changes.list[..], &[]),
            Selection::Some(positions) => (&[][..], positions),
        };
        all.iter().chain(positions.iter().map(|position| &self.changes.list[*position as usize]))
    }

    /// The memory that this keeps alive, in bytes: all changes of the revision.
    pub(crate) fn byte_size(&self) -> usize {
        self.changes.byte_size
    }
}
