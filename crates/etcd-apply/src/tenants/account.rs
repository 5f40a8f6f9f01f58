//! What one limited prefix holds.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Measure, Reader};
use etcd_proto::etcdserverpb::PrefixLimit;
use parking_lot::Mutex;

use crate::Error;

/// A prefix with its limits and its counts. Readers may see a batch's counts before its keys.
#[derive(Debug)]
pub(crate) struct Account {
    pub(crate) limit: PrefixLimit,
    /// They outlast a change of the limit.
    pub(crate) counts: Arc<Counts>,
}

/// Only the applier changes the keys and the bytes, which are the same on every member.
#[derive(Debug)]
pub(crate) struct Counts {
    keys: AtomicI64,
    bytes: AtomicI64,
    /// The superseded records. It is counted anew in the background, so no command may depend on it.
    history: AtomicI64,
    /// The compact revision at the last count of `history`.
    compacted: Mutex<i64>,
}

impl Account {
    pub(crate) fn count(limit: PrefixLimit, reader: &Reader<'_>) -> Result<Account, Error> {
        let range = range_of(&limit.prefix, &Bytes::new(), None).expect("a prefix has keys");
        let Measure { keys, bytes, .. } = reader.measure(range.clone())?;
        let counts = Counts {
            keys: AtomicI64::new(keys as i64),
            bytes: AtomicI64::new(bytes as i64),
            history: AtomicI64::new(reader.superseded_bytes(&range) as i64),
            compacted: Mutex::new(reader.compact_revision()),
        };
        Ok(Account { limit, counts: Arc::new(counts) })
    }

    /// The live keys, and their bytes.
    pub(crate) fn live(&self) -> (i64, i64) {
        (self.counts.keys.load(Relaxed), self.counts.bytes.load(Relaxed))
    }

    pub(crate) fn history(&self) -> i64 {
        self.counts.history.load(Relaxed)
    }

    /// Counts that keys with `bytes` take the place of `old`.
    pub(crate) fn replace(&self, old: Measure, keys: u64, bytes: u64) {
        self.counts.keys.fetch_add(keys as i64 - old.keys as i64, Relaxed);
        self.counts.bytes.fetch_add(bytes as i64 - old.bytes as i64, Relaxed);
        self.counts.history.fetch_add(old.record_bytes as i64, Relaxed);
    }

    /// Counts the history anew if there was a compaction. It may miss the batch that is being applied.
    pub(crate) fn recount<'r>(&self, reader: impl FnOnce() -> Reader<'r>) {
        let mut compacted = self.counts.compacted.lock();
        let (before, reader) = (self.history(), reader());
        if reader.compact_revision() > *compacted
            && let Some(range) = range_of(&self.limit.prefix, &Bytes::new(), None)
        {
            self.counts.history.fetch_add(reader.superseded_bytes(&range) as i64 - before, Relaxed);
            *compacted = reader.compact_revision();
        }
    }
}

/// The keys that have a prefix, from `start` on and before `end`.
pub(crate) fn range_of(prefix: &Bytes, start: &Bytes, end: Option<&Bytes>) -> Option<KeyRange> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
    let prefix_end = last.map(|last| Bytes::from([&prefix[..last], &[prefix[last] + 1]].concat()));
    let start = start.max(prefix).clone();
    match end.cloned().into_iter().chain(prefix_end).min() {
        Some(end) => (start < end).then_some(KeyRange::Span(start, end)),
        None => Some(KeyRange::From(start)),
    }
}
