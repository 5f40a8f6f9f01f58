//! Reads a page of the archived changes of a range.

use std::ops::ControlFlow;

use etcd_mvcc::{KeyRange, Revision};
use etcd_proto::backuppb::{Point, Record};
use etcd_proto::historypb::{Author, Change, ChangesRequest, ChangesResponse, Gap};
use etcd_proto::mvccpb::event::EventType;
use etcd_proto::mvccpb::{Event, KeyValue};
use futures_util::TryStreamExt as _;
use prost::Message as _;

use crate::archive::Extent;
use crate::catalog::{Catalog, unbroken};
use crate::format::name::Name;
use crate::read::scan::{Filter, after, objects_from, revision_of, scan};
use crate::{Archive, Error};

/// Bounds the time for a page of a key that seldom changes, however large the archive is.
const PAGE_BLOCKS: usize = 2048;

/// A page ends before a gap or an error, which the next one reports. So nothing is scanned twice.
pub(crate) async fn page(
    archive: &Archive,
    catalog: &Catalog,
    request: &ChangesRequest,
    max_bytes: usize,
) -> Result<ChangesResponse, Error> {
    let from = Revision { main: request.first_revision, sub: request.first_sub_revision };
    // Revision 1 is the empty store.
    let (from, last) = (from.max(after(1)), request.last_revision);
    let range = KeyRange::new(request.key.clone(), request.range_end.clone());
    let filter = Filter { range, from, last, keys_only: request.keys_only };
    let mut search = Search { archive, filter, changes: Vec::new(), bytes_left: max_bytes.max(1) };
    let outcome = search.read(catalog).await;
    let mut page = ChangesResponse { changes: search.changes, ..ChangesResponse::default() };
    let mut next = search.filter.from;
    if next == from && from.main <= last {
        let (first_revision, last_revision) = (from.main, outcome?.unwrap_or(last).min(last));
        let reason = "compacted, and not in the archive".to_owned();
        page.gap = Some(Gap { first_revision, last_revision, reason });
        next = after(last_revision);
    }
    if next.main <= last {
        (page.next_revision, page.next_sub_revision) = (next.main, next.sub);
    }
    Ok(page)
}

struct Search<'a> {
    archive: &'a Archive,
    /// What is left to read.
    filter: Filter,
    changes: Vec<Change>,
    bytes_left: usize,
}

impl Search<'_> {
    /// Reads from the run that has the first revision. If a gap lies before the next run, returns the
    /// last revision of that gap.
    async fn read(&mut self, catalog: &Catalog) -> Result<Option<i64>, Error> {
        let runs = Vec::from_iter(unbroken(&catalog.changes()).map(<[Name]>::to_vec));
        for run in runs {
            let end = self.archive.fetch(run[run.len() - 1], Extent::Header).await?.end_point();
            if end.revision < self.filter.from.main {
                continue;
            }
            let start = self.known_since(&run).await?;
            if self.filter.from.main <= start.revision {
                return Ok(Some(start.revision));
            }
            self.filter.last = self.filter.last.min(end.revision);
            if self.read_run(&run).await?.is_continue() {
                self.filter.from = after(self.filter.last);
            }
            break;
        }
        Ok(None)
    }

    /// Breaks if the page is full.
    async fn read_run(&mut self, run: &[Name]) -> Result<ControlFlow<()>, Error> {
        let names = objects_from(self.archive, run, self.filter.from.main).await?;
        let (mut blocks, mut count) = (scan(self.archive, names, None, self.filter.clone()), 0);
        while let Some(block) = blocks.try_next().await? {
            for (record, kv) in block.changes {
                if self.bytes_left == 0 {
                    self.filter.from = revision_of(&record);
                    return Ok(ControlFlow::Break(()));
                }
                self.add(&record, kv);
            }
            let Some(next) = block.next.filter(|next| *next > self.filter.from) else { continue };
            (self.filter.from, count) = (next, count + 1);
            if next.main > self.filter.last {
                break;
            } else if count == PAGE_BLOCKS {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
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

    fn add(&mut self, record: &Record, kv: KeyValue) {
        let Record { revision, time_micros, ref author, .. } = *record;
        let bytes = size_of::<Event>() + kv.encoded_len() + author.len();
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        let kind = if record.is_delete { EventType::Delete } else { EventType::Put };
        let event = Event { r#type: kind.into(), kv: Some(kv), prev_kv: None };
        if let Some(change) = self.changes.last_mut().filter(|it| it.revision == revision) {
            change.events.push(event);
        } else {
            let author = Author::decode(&author[..]).ok().filter(|it| *it != Author::default());
            self.changes.push(Change { revision, time_micros, author, events: vec![event] });
        }
    }
}
