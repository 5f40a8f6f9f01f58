//! The handle of a store for readers.

pub(crate) mod damage;
pub(crate) mod freeze;

use std::sync::Arc;

use bytes::Bytes;
use etcd_metrics::Stopwatch;
use etcd_storage::Storage;

use crate::compactor::{Compactor, CompactorOptions};
use crate::hash;
use crate::large_range::range_pages::RangePages;
use crate::query::{Content, KeyValues, RangeQuery, RangeResult};
use crate::read::cursor::Cursor;
use crate::read::history::{self, History, HistoryLimits, Losses, PageEnd};
use crate::read::reader::Reader;
use crate::store::Store;
use crate::store::hash_cache::KeyValueHash;
use crate::writer::Writer;
use crate::{Error, Event, KeyRange, Metrics, Revision};

/// How often a read of the current revision is retried if a compaction overtakes it.
const RETRIES_MAX: usize = 8;

/// A multi-version store of keys, for readers. It is cheap to clone. All calls may block on
/// storage.
#[derive(Debug, Clone)]
pub struct Mvcc {
    pub(crate) store: Arc<Store>,
}

impl Mvcc {
    /// Opens the store in `storage`. Reads the keys of all records to build the index.
    ///
    /// If an earlier process has left a compaction unfinished, its compact revision applies at
    /// once, and a [`Compactor`] continues it.
    ///
    /// # Errors
    /// `Damaged` if a row is not a valid record, `Storage` if reading fails.
    pub fn open(storage: Storage) -> Result<(Mvcc, Writer), Error> {
        let store = Arc::new(Store::open(storage)?);
        Ok((Mvcc { store: Arc::clone(&store) }, Writer::new(store)))
    }

    /// The current main revision, which is the newest published one.
    pub fn revision(&self) -> i64 {
        self.store.visible()
    }

    /// The compact revision: reads below it fail. -1 if there was no compaction.
    pub fn compact_revision(&self) -> i64 {
        self.store.compacted()
    }

    /// The storage that has the published revisions, for a reader of other tables that belong to them. It does not
    /// follow the install of a snapshot, whose compact revision is published only afterwards.
    pub fn pinned_storage(&self) -> Storage {
        self.store.current().1
    }

    /// A reader of the current revision, for several reads at one revision, such as a read-only
    /// transaction.
    pub fn reader(&self) -> Reader<'_> {
        Reader::new(&self.store)
    }

    /// Executes a range query: see [`Reader::range`]. Tries again if it reads the current revision
    /// and that is compacted meanwhile.
    ///
    /// # Errors
    /// As [`Reader::range`].
    pub fn range(&self, query: &RangeQuery) -> Result<RangeResult, Error> {
        for _ in 0..RETRIES_MAX {
            match self.reader().range(query) {
                Err(Error::Compacted) if query.revision <= 0 => {}
                result => return result,
            }
        }
        self.reader().range(query)
    }

    /// Executes a range query whose result may be long. If it is in key order, its key-values are
    /// encoded as [fields]. Large ranges are read by several threads.
    ///
    /// # Errors
    /// As [`Reader::range`].
    ///
    /// [fields]: KeyValues::Fields
    pub fn long_range(&self, query: &RangeQuery) -> Result<RangeResult<KeyValues>, Error> {
        if !query.is_plain() {
            return Ok(self.reader().range(query)?.into());
        }
        let mut pages = self.range_pages(query)?;
        let kvs = KeyValues::Fields(pages.next_page(usize::MAX)?);
        let (count, more, revision) = (pages.count(), pages.more(), pages.revision());
        Ok(RangeResult { kvs, count, more, revision })
    }

    /// Executes a range query, or returns `None` without a read if the key-values have more than `limit`
    /// bytes. The limit does not apply to queries that sort, filter or return no values.
    ///
    /// # Errors
    /// As [`Reader::range`].
    pub fn range_within(
        &self,
        query: &RangeQuery,
        limit: usize,
    ) -> Result<Option<RangeResult<KeyValues>>, Error> {
        if query.is_plain() && query.content == Content::Full {
            self.reader().range_within(query, limit)
        } else {
            self.long_range(query).map(Some)
        }
    }

    /// Starts a range that is read page by page, in key order and at one revision. It ignores the
    /// sort order and the bounds of the query.
    ///
    /// # Errors
    /// `FutureRevision` or `Compacted` for the revision of the query.
    pub fn range_pages(&self, query: &RangeQuery) -> Result<RangePages, Error> {
        RangePages::new(&self.store, query)
    }

    /// Reads a page of the changes from the main revision `from` on, of those keys for which
    /// `wanted` is true.
    ///
    /// # Errors
    /// `Compacted` if `from` is less than the compact revision.
    pub fn history(
        &self,
        from: i64,
        wanted: &dyn Fn(&[u8]) -> bool,
        limits: HistoryLimits,
    ) -> Result<History, Error> {
        let (from, end) = (Revision::first_of(from), PageEnd::BetweenRevisions);
        let (events, next) =
            history::history(&self.store, from, None, wanted, limits, end, Losses::Fail)?;
        Ok(History { events, next_revision: next.main })
    }

    /// As [`Self::history`], if all wanted keys are in `ranges`. Unless those have many changes, it reads only
    /// the revisions at which they have changed.
    ///
    /// # Errors
    /// As [`Self::history`].
    pub fn history_within(
        &self,
        from: i64,
        ranges: &[&KeyRange],
        wanted: &dyn Fn(&[u8]) -> bool,
        limits: HistoryLimits,
    ) -> Result<History, Error> {
        let (from, end) = (Revision::first_of(from), PageEnd::BetweenRevisions);
        let (events, next) =
            history::history(&self.store, from, Some(ranges), wanted, limits, end, Losses::Fail)?;
        Ok(History { events, next_revision: next.main })
    }

    /// As [`Self::history`], but a page may begin and end within a main revision. Also returns where
    /// the next page starts.
    ///
    /// # Errors
    /// `Compacted` if `from` is less than the compact revision.
    pub fn changes(
        &self,
        from: Revision,
        wanted: &dyn Fn(&[u8]) -> bool,
        limits: HistoryLimits,
    ) -> Result<(Vec<Event>, Revision), Error> {
        history::history(
            &self.store,
            from,
            None,
            wanted,
            limits,
            PageEnd::BetweenChanges,
            Losses::Fail,
        )
    }

    /// As [`Self::changes`] for the keys of `range`, but a change whose record is lost to damage comes with an empty
    /// `record`. It reads as little as [`Self::history_within`].
    ///
    /// # Errors
    /// As [`Self::changes`]. Damage still fails the read if it has cost the keys too.
    pub fn changes_within(
        &self,
        from: Revision,
        range: &KeyRange,
        limits: HistoryLimits,
    ) -> Result<(Vec<Event>, Revision), Error> {
        let (wanted, end) = (|key: &[u8]| range.contains(key), PageEnd::BetweenChanges);
        history::history(&self.store, from, Some(&[range]), &wanted, limits, end, Losses::List)
    }

    /// Hashes all records up to a revision, as etcd's `HashKV` does; zero is the current one. If
    /// this process has carried out a compaction at the revision, returns the hash that it has
    /// computed.
    ///
    /// # Errors
    /// `FutureRevision`, or `Compacted` if the revision is less than the compact revision.
    pub fn hash_kv(&self, revision: i64) -> Result<KeyValueHash, Error> {
        self.hash_by(|store| hash::hash_kv(store, revision))
    }

    /// Hashes all current records. [`hash_kv`](Mvcc::hash_kv) of zero does the same, unless there
    /// was a compaction at zero: then it returns the hash of that, as in etcd.
    ///
    /// # Errors
    /// `Storage` or `Damaged`.
    pub fn hash_now(&self) -> Result<KeyValueHash, Error> {
        self.hash_by(|store| hash::compute(store, 0))
    }

    fn hash_by(
        &self,
        hash: impl FnOnce(&Store) -> Result<KeyValueHash, Error>,
    ) -> Result<KeyValueHash, Error> {
        let started = Stopwatch::start();
        let hash = hash(&self.store)?;
        self.store.metrics.hashes.record_duration(started.elapsed());
        Ok(hash)
    }

    /// The hashes that compactions of this process have computed, the newest first.
    pub fn compaction_hashes(&self) -> Vec<KeyValueHash> {
        self.store.hashes.lock().newest_first()
    }

    /// All live keys with a lease, and their leases, in key order. A lessor needs them at a start.
    ///
    /// # Errors
    /// As [`Reader::lease`].
    pub fn leased_keys(&self) -> Result<Vec<(Bytes, i64)>, Error> {
        let mut leased = Vec::new();
        self.leased_key_steps().try_for_each(|step| step.map(|keys| leased.extend(keys)))?;
        Ok(leased)
    }

    /// The same keys, a few at a time. Stop at the first error.
    pub fn leased_key_steps(&self) -> impl Iterator<Item = Result<Vec<(Bytes, i64)>, Error>> {
        let mut cursor = Cursor::new(KeyRange::everything(), self.revision());
        std::iter::from_fn(move || (!cursor.is_done()).then(|| self.next_leased_keys(&mut cursor)))
    }

    fn next_leased_keys(&self, cursor: &mut Cursor) -> Result<Vec<(Bytes, i64)>, Error> {
        let (mut found, mut leased) = (Vec::new(), Vec::new());
        cursor.step(&self.store, usize::MAX, |key, state| {
            if state.lease != Some(0) {
                found.push((Bytes::copy_from_slice(key), state));
            }
        })?;
        for (key, state) in found {
            match self.reader().lease(&state)? {
                0 => {}
                lease => leased.push((key, lease)),
            }
        }
        Ok(leased)
    }

    /// The number of keys in the index: live ones, and deleted ones that are not yet compacted.
    pub fn indexed_keys(&self) -> usize {
        self.store.index.read().keys()
    }

    /// The number of live keys, including unpublished changes.
    pub fn live_keys(&self) -> u64 {
        self.store.index.read().live()
    }

    /// About how many bytes of memory the index takes, without the histories of keys with several
    /// changes. Locks the index for short steps only.
    pub fn index_bytes(&self) -> usize {
        let bytes = (0..).map_while(|part| self.store.index.read().part_bytes(part));
        bytes.sum()
    }

    /// The number of compactions that are published, but not finished.
    pub fn compaction_backlog(&self) -> usize {
        self.store.schedule.len()
    }

    /// Metrics since the store was opened.
    pub fn metrics(&self) -> &Metrics {
        &self.store.metrics
    }

    /// Creates the compactor of the store. A thread must [`run`](Compactor::run) it.
    pub fn compactor(&self, options: CompactorOptions) -> Compactor {
        Compactor::new(Arc::clone(&self.store), options)
    }

    /// Calls `callback` once all published compactions up to `revision` are finished, which may be
    /// at once. It runs on the compactor's thread, and must not block. It is never called if the
    /// store is dropped before.
    pub fn on_compacted(&self, revision: i64, callback: Box<dyn FnOnce() + Send>) {
        self.store.schedule.on_compacted(revision, callback);
    }
}
