//! The changes of one revision, shared by all their watchers.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use etcd_budget::{Charge, Reservation};
use etcd_mvcc::{Event, Kind, Mvcc, RangeQuery};
use etcd_proto::mvccpb::KeyValue;
use prost::Message as _;

use crate::Error;
use crate::filter::Filter;
use crate::key_order::KeyOrder;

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
    /// `kv` in its encoded form. `kv` shares its memory. After a put these are the stored bytes.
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
                let record = Bytes::from(kv.encode_to_vec());
                // The stored record is freed, so that a large delete has its keys only once.
                kv = KeyValue::decode(record.clone())?;
                record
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
    key_order: OnceLock<Box<KeyOrder>>,
}

impl Changes {
    fn new(revision: i64, events: impl Iterator<Item = Event>) -> Result<Changes, Error> {
        let list = events.map(Change::new).collect::<Result<Box<[_]>, _>>();
        let list = list.map_err(|error| etcd_mvcc::Error::Damaged {
            key: format!("of revision {revision}"),
            reason: error.to_string(),
        })?;
        let byte_size = list.iter().map(|change| change.byte_size).sum();
        let (charge, page, key_order) = Default::default();
        Ok(Changes { revision, list, byte_size, charge, page, key_order })
    }

    pub(crate) fn key_order(&self) -> &KeyOrder {
        let change = |at: usize| (&self.list[at].kv.key[..], self.list[at].kind == Kind::Put);
        self.key_order.get_or_init(|| Box::new(KeyOrder::new(self.list.len(), change)))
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

/// The changes of one revision that a watcher gets; at least one.
#[derive(Debug, Clone)]
pub(crate) struct SelectedChanges {
    pub(crate) changes: Arc<Changes>,
    /// The changes of its keys, in [key order](Changes::key_order).
    span: Range<u32>,
    filter: Filter,
    count: u32,
}

impl SelectedChanges {
    /// The changes in a span of the key order that pass a filter, if there are any.
    pub(crate) fn new(
        changes: &Arc<Changes>,
        span: Range<usize>,
        filter: Filter,
    ) -> Option<SelectedChanges> {
        let puts = match &changes.list[..] {
            [only] => usize::from(only.kind == Kind::Put),
            _ => changes.key_order().puts(&span),
        };
        let count = puts * usize::from(!filter.no_puts)
            + (span.len() - puts) * usize::from(!filter.no_deletes);
        let (span, count) = (span.start as u32..span.end as u32, count as u32);
        (count > 0).then(|| SelectedChanges { changes: Arc::clone(changes), span, filter, count })
    }

    pub(crate) fn count(&self) -> usize {
        self.count as usize
    }

    /// All changes of the revision, if the watcher gets each.
    pub(crate) fn whole(&self) -> Option<&[Change]> {
        Some(&*self.changes.list).filter(|list| list.len() == self.count())
    }

    /// The changes in order, as slices.
    pub(crate) fn runs(&self) -> impl Iterator<Item = &[Change]> {
        let (list, span) = (&self.changes.list, self.span.start as usize..self.span.end as usize);
        let (mut first, mut others) = (0..list.len(), Vec::new());
        if self.whole().is_none() {
            let runs = self.changes.key_order().runs(span);
            let mut runs = runs.filter(|run| self.filter.accepts(list[run.start].kind));
            first = runs.next().unwrap_or_default();
            others.extend(runs);
            if !others.is_empty() {
                others.push(std::mem::take(&mut first));
                others.sort_unstable_by_key(|run| run.start);
            }
        }
        [first].into_iter().chain(others).map(|run| &list[run])
    }

    /// The memory that this keeps alive, in bytes: all changes of the revision.
    pub(crate) fn byte_size(&self) -> usize {
        self.changes.byte_size
    }
}
