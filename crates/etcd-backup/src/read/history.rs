//! Reads an archive by key.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use etcd_mvcc::KeyRange;
use etcd_proto::backuppb::{Point, Record};
use etcd_storage::Table;
use futures_util::TryStreamExt as _;
use tokio::task::spawn_blocking;

use crate::archive::Extent;
use crate::catalog::{Catalog, unbroken};
use crate::format::name::Name;
use crate::format::object::Object;
use crate::read::replay::{Sink, replay};
use crate::{Archive, Error, Plan};

/// Selects past changes.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct HistoryQuery {
    /// The keys, as in a range request.
    pub key: Bytes,
    /// See `key`.
    pub range_end: Bytes,
    /// The first revision.
    pub from_revision: i64,
    /// The last revision.
    pub to_revision: i64,
    /// Changes before this Unix time are left out.
    pub since_micros: i64,
    /// A page ends with the revision that reaches this size.
    pub max_bytes: usize,
}

/// A page of past changes.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct HistoryPage {
    /// Ascending, in whole revisions.
    pub changes: Vec<KeyChange>,
    /// The revisions of this page that the archive does not know.
    pub gaps: Vec<RangeInclusive<i64>>,
    /// Where the next page starts.
    pub next_revision: Option<i64>,
}

/// A past change of a key.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct KeyChange {
    /// The main revision.
    pub revision: i64,
    /// The number of the change in its revision.
    pub sub: i64,
    /// Whether the key was deleted.
    pub is_delete: bool,
    /// An encoded `mvccpb.KeyValue`.
    pub record: Bytes,
    /// The Unix time.
    pub time_micros: i64,
    /// The encoded author; empty if it is unknown.
    pub author: Bytes,
}

/// Fetches the records of the query's revisions, and only the values that it selects.
pub(crate) async fn history(
    archive: &Archive,
    catalog: &Catalog,
    query: HistoryQuery,
) -> Result<HistoryPage, Error> {
    // Revision 1 is the empty store.
    let query = HistoryQuery { from_revision: query.from_revision.max(2), ..query };
    let mut search = Search { archive, query, page: HistoryPage::default(), bytes: 0 };
    let runs = Vec::from_iter(unbroken(&catalog.changes()).map(<[Name]>::to_vec));
    for run in runs {
        search.read_run(&run).await?;
        if search.page.next_revision.is_some() {
            return Ok(search.page);
        }
    }
    search.skip_gap(i64::MAX);
    Ok(search.page)
}

struct Search<'a> {
    archive: &'a Archive,
    /// What is left to read.
    query: HistoryQuery,
    page: HistoryPage,
    bytes: usize,
}

impl Search<'_> {
    async fn read_run(&mut self, run: &[Name]) -> Result<(), Error> {
        let end = self.archive.fetch(run[run.len() - 1], Extent::Header).await?.end_point();
        let last = end.revision.min(self.query.to_revision);
        if last < self.query.from_revision {
            return Ok(());
        }
        let start = self.known_since(run).await?;
        if start.time_micros < self.query.since_micros {
            self.query.from_revision = self.query.from_revision.max(start.revision + 1);
        }
        self.skip_gap(start.revision);
        let skipped = self.count_earlier(run).await?;
        let mut objects = self.archive.fetch_all(run[skipped..].to_vec(), Extent::Records);
        while self.page.next_revision.is_none()
            && let Some(object) = objects.try_next().await?
            && object.start().point.unwrap_or_default().revision < last
        {
            self.read_object(object, last).await?;
        }
        self.query.from_revision = self.query.from_revision.max(last + 1);
        Ok(())
    }

    /// A point after which `run` has every record.
    async fn known_since(&self, run: &[Name]) -> Result<Point, Error> {
        let start = self.archive.fetch(run[0], Extent::Header).await?.start();
        let (mut point, mut names) = (start.point, run.iter());
        // The run may begin within an entry.
        while start.partial_records > 0
            && point == start.point
            && let Some(name) = names.next()
        {
            point = self.archive.fetch(*name, Extent::Header).await?.end().point;
        }
        Ok(point.unwrap_or_default())
    }

    /// Notes that the revisions up to `last` are unknown.
    fn skip_gap(&mut self, last: i64) {
        let gap = self.query.from_revision..=last.min(self.query.to_revision);
        if !gap.is_empty() {
            self.query.from_revision = gap.end().saturating_add(1);
            self.page.gaps.push(gap);
        }
    }

    /// The number of objects at the start of `run` that have nothing for the query.
    async fn count_earlier(&self, run: &[Name]) -> Result<usize, Error> {
        let (mut low, mut high) = (0, run.len());
        while low < high {
            let middle = low.midpoint(high);
            let end = self.archive.fetch(run[middle], Extent::Header).await?.end_point();
            match end.revision < self.query.from_revision
                || end.time_micros < self.query.since_micros
            {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        // The first wanted entry may begin in earlier objects.
        let mut entry = None;
        while low > 0 {
            let end = self.archive.fetch(run[low - 1], Extent::Header).await?.end();
            if end.partial_records == 0 || *entry.get_or_insert(end.point) != end.point {
                break;
            }
            low -= 1;
        }
        Ok(low)
    }

    async fn read_object(&mut self, object: Object, last: i64) -> Result<(), Error> {
        let HistoryQuery { key, range_end, from_revision, since_micros, .. } = self.query.clone();
        let range = KeyRange::new(key, range_end);
        let is_wanted = move |record: &Record| {
            is_key_in(record, &range)
                && (from_revision..=last).contains(&record.revision)
                && record.time_micros >= since_micros
        };
        let shared = Arc::new((object.authenticate(&self.archive.keys)?, object, is_wanted));
        let (cipher, object, _) = &*shared;
        for block in 0..object.blocks() {
            let it = Arc::clone(&shared);
            let records = spawn_blocking(move || it.1.records(&it.0, block, &it.2)).await??;
            if records.is_empty() {
                continue;
            }
            let stored = self.archive.bucket.get(object.name, object.values_place(block)).await?.0;
            let values = object.values(cipher, block, &stored)?;
            for (record, place) in records {
                let previous = self.page.changes.last().map_or(record.revision, |it| it.revision);
                if self.bytes >= self.query.max_bytes && previous < record.revision {
                    self.page.next_revision = Some(record.revision);
                    return Ok(());
                }
                self.bytes += place.len() + size_of::<KeyChange>();
                self.page.changes.push(KeyChange {
                    revision: record.revision,
                    sub: record.sub_revision,
                    is_delete: record.is_delete,
                    record: Bytes::copy_from_slice(&values[place]),
                    time_micros: record.time_micros,
                    author: Bytes::copy_from_slice(&record.author),
                });
            }
        }
        Ok(())
    }
}

/// The first live keys of a range at a plan's target, and whether there may be more.
pub(crate) async fn range_at(
    archive: &Archive,
    plan: Plan<'_>,
    mut key: Bytes,
    range_end: Bytes,
    max_bytes: usize,
) -> Result<(Vec<Bytes>, bool), Error> {
    loop {
        let mut keys = LiveKeys::new(KeyRange::new(key, range_end.clone()), max_bytes);
        replay(archive, plan, &mut keys).await?;
        match keys.dropped {
            // All keys that had fitted were deleted later.
            Some(dropped) if keys.live.is_empty() => key = dropped,
            dropped => return Ok((keys.live.into_values().collect(), dropped.is_some())),
        }
    }
}

/// Keeps as many of the first keys of a range as fit.
struct LiveKeys {
    range: KeyRange,
    live: BTreeMap<Bytes, Bytes>,
    bytes: usize,
    max_bytes: usize,
    /// The least key that did not fit.
    dropped: Option<Bytes>,
}

impl LiveKeys {
    fn new(range: KeyRange, max_bytes: usize) -> LiveKeys {
        LiveKeys { range, live: BTreeMap::new(), bytes: 0, max_bytes, dropped: None }
    }
}

impl Sink for LiveKeys {
    fn record(&mut self, record: &Record, value: &[u8]) -> Result<(), Error> {
        let is_dropped = self.dropped.as_ref().is_some_and(|it| record.key >= it);
        if is_dropped || !is_key_in(record, &self.range) {
            return Ok(());
        }
        self.bytes -= self.live.remove(&record.key).map_or(0, |value| value.len());
        if !record.is_delete {
            self.bytes += value.len();
            self.live.insert(Bytes::copy_from_slice(&record.key), Bytes::copy_from_slice(value));
        }
        while self.bytes > self.max_bytes
            && self.live.len() > 1
            && let Some((key, value)) = self.live.pop_last()
        {
            self.bytes -= value.len();
            self.dropped = Some(key);
        }
        Ok(())
    }
}

fn is_key_in(record: &Record, range: &KeyRange) -> bool {
    record.table == Table::Key as u32 && range.contains(&record.key)
}
