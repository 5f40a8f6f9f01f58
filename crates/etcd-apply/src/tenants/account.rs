//! What one limited prefix holds.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Measure, Reader};
use etcd_namespace::prefix_end;
use etcd_proto::etcdserverpb::{PrefixLimit, PrefixUse};

use crate::Error;

/// Lower than any compact revision, so that the history is counted anew.
const NEVER_COUNTED: i64 = i64::MIN;

/// A prefix with its limits and its counts. Readers may see a batch's counts before its keys.
#[derive(Debug)]
pub(crate) struct Account {
    pub(crate) limit: PrefixLimit,
    /// They outlast a change of the limit.
    counts: Arc<Counts>,
    /// The compact revision at the last count of the history.
    counted_at: AtomicI64,
    /// The Unix time of the last entry that the present quota has refused; zero for none.
    last_refusal_seconds: AtomicI64,
}

/// Only the applier changes the keys and the bytes, which are the same on every member.
#[derive(Debug)]
struct Counts {
    keys: AtomicI64,
    bytes: AtomicI64,
    /// The superseded records of the keys that no inner limited prefix covers. Otherwise one tenant would stop all
    /// others below a common prefix. It is counted anew in the background, so no command may depend on it.
    history: AtomicI64,
}

impl Account {
    /// Counts the live keys. The history is left to [`Account::recount_history`].
    pub(crate) fn count(limit: PrefixLimit, reader: &Reader<'_>) -> Result<Account, Error> {
        let range = range_of(&limit.prefix, &Bytes::new(), None).expect("a prefix has keys");
        let Measure { keys, bytes, .. } = reader.measure(range)?;
        let counts = Counts {
            keys: AtomicI64::new(keys as i64),
            bytes: AtomicI64::new(bytes as i64),
            history: AtomicI64::new(0),
        };
        Ok(Account {
            limit,
            counts: Arc::new(counts),
            counted_at: AtomicI64::new(NEVER_COUNTED),
            last_refusal_seconds: AtomicI64::new(0),
        })
    }

    /// The same prefix with other limits.
    pub(crate) fn with_limit(&self, limit: PrefixLimit) -> Account {
        let has_same_quota =
            limit.max_keys == self.limit.max_keys && limit.max_bytes == self.limit.max_bytes;
        let last_refusal = if has_same_quota { self.last_refusal_seconds.load(Relaxed) } else { 0 };
        Account {
            limit,
            counts: Arc::clone(&self.counts),
            counted_at: AtomicI64::new(self.counted_at.load(Relaxed)),
            last_refusal_seconds: AtomicI64::new(last_refusal),
        }
    }

    /// The live keys, and their bytes.
    pub(crate) fn live(&self) -> (i64, i64) {
        (self.counts.keys.load(Relaxed), self.counts.bytes.load(Relaxed))
    }

    pub(crate) fn usage(&self) -> PrefixUse {
        let (keys, bytes) = self.live();
        PrefixUse {
            prefix: self.limit.prefix.clone(),
            keys,
            bytes,
            history_bytes: self.counts.history.load(Relaxed).max(0),
            last_refusal_seconds: self.last_refusal_seconds.load(Relaxed),
        }
    }

    /// Counts that keys with `bytes` take the place of `old`.
    pub(crate) fn replace(&self, old: Measure, keys: u64, bytes: u64) {
        self.counts.keys.fetch_add(keys as i64 - old.keys as i64, Relaxed);
        self.counts.bytes.fetch_add(bytes as i64 - old.bytes as i64, Relaxed);
    }

    pub(crate) fn add_history(&self, bytes: i64) {
        self.counts.history.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn note_refusal(&self, unix_seconds: i64) {
        self.last_refusal_seconds.store(unix_seconds, Relaxed);
    }

    /// Must be called when the limited prefixes inside this one have changed.
    pub(crate) fn invalidate_history(&self) {
        self.counted_at.store(NEVER_COUNTED, Relaxed);
    }

    pub(crate) fn is_history_older_than(&self, compact_revision: i64) -> bool {
        self.counted_at.load(Relaxed) < compact_revision
    }

    /// Counts the history of the keys outside `children`, which ascend. It may miss the batch that is being applied.
    /// Calls for one prefix must not overlap.
    pub(crate) fn recount_history<'c>(
        &self,
        children: impl Iterator<Item = &'c Account>,
        reader: &Reader<'_>,
    ) {
        let before = self.counts.history.load(Relaxed);
        let between = |start: &Bytes, end: Option<&Bytes>| {
            let range = range_of(&self.limit.prefix, start, end);
            range.map_or(0, |range| reader.superseded_bytes(&range) as i64)
        };
        let mut start = Some(Bytes::new());
        let mut bytes = 0;
        for child in children {
            bytes += start.map_or(0, |start| between(&start, Some(&child.limit.prefix)));
            start = end_of(&child.limit.prefix);
        }
        bytes += start.map_or(0, |start| between(&start, None));
        self.add_history(bytes - before);
        self.counted_at.store(reader.compact_revision(), Relaxed);
    }
}

/// The first key after all that have a prefix, if there is one.
fn end_of(prefix: &[u8]) -> Option<Bytes> {
    Some(prefix_end(prefix)).filter(|end| end != "\0")
}

/// The keys that have a prefix, from `start` on and before `end`.
pub(crate) fn range_of(prefix: &Bytes, start: &Bytes, end: Option<&Bytes>) -> Option<KeyRange> {
    let start = start.max(prefix).clone();
    match end.cloned().into_iter().chain(end_of(prefix)).min() {
        Some(end) => (start < end).then_some(KeyRange::Span(start, end)),
        None => Some(KeyRange::From(start)),
    }
}
