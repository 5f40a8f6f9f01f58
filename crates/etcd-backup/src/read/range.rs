//! Reads a page of a range at an archived revision. All pages together read one base and its changes once.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Revision};
use etcd_proto::historypb::{ArchiveCursor, ArchivedRangeRequest, ArchivedRangeResponse};
use etcd_proto::mvccpb::KeyValue;
use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;

use crate::archive::Extent;
use crate::format::name::Kind;
use crate::read::scan::{Filter, Matches, after, objects_from, revision_of, scan};
use crate::{Archive, Error, Plan, Target, Timeline};

/// Returns `None` if an intact timeline lacks the revision.
pub(crate) async fn page(
    archive: &Archive,
    timeline: &Timeline,
    request: &ArchivedRangeRequest,
    max_bytes: usize,
) -> Result<Option<ArchivedRangeResponse>, Error> {
    let last = request.revision;
    let Ok(mut plans) = Plan::all(std::slice::from_ref(timeline), Target::Revision(last)) else {
        return timeline.check_intact().map(|()| None);
    };
    // All pages must use the same base. Another base may lack the deletion of a key that an earlier
    // page has returned.
    plans.retain(|plan| request.cursor.is_none_or(|it| it.base == base_id(plan)));
    let gone = || Error::Unavailable("the base of the earlier pages is gone".to_owned());
    let plan = *plans.first().ok_or_else(gone)?;
    let manifest = archive.fetch(plan.span.manifest, Extent::Header).await?;
    manifest.authenticate(&archive.keys)?;

    let (base, cursor) = (plan.span.start, request.cursor.unwrap_or_default());
    let range = KeyRange::new(request.key.clone(), request.range_end.clone());
    let from = Revision { main: cursor.revision, sub: cursor.sub_revision };
    let filter = Filter { range, from, last: base.revision, keys_only: false };
    let is_first = request.cursor.is_none();
    let mut page = Page { keys: BTreeMap::new(), bytes: 0, max_bytes, is_first, last };
    let parts = manifest.name.parts().skip(cursor.parts as usize).collect();
    let mut next = page.fill(scan(archive, parts, None, filter.clone())).await?;
    if next.is_none() && base.revision < last {
        let (from, first_upload) = (from.max(after(base.revision)), manifest.name.sequence.next());
        let names = objects_from(archive, &plan.changes(), from.main).await?;
        let previous =
            names.first().filter(|it| it.first() == first_upload).map(|_| manifest.start());
        next = page.fill(scan(archive, names, previous, Filter { from, last, ..filter })).await?;
    }

    let next = next.map(|next| ArchiveCursor { base: base_id(&plan), ..next });
    let mut response = ArchivedRangeResponse { next, ..ArchivedRangeResponse::default() };
    for (key, kv) in page.keys {
        match kv {
            Some(kv) => response.kvs.push(kv),
            None => response.deleted_keys.push(key),
        }
    }
    Ok(Some(response))
}

/// Two bases of one point differ if a compaction was still removing rows, so a cursor needs this id.
fn base_id(plan: &Plan<'_>) -> u32 {
    plan.span.manifest.base().expect("a span begins with a manifest")
}

struct Page {
    /// The last change of each key; `None` for a deletion.
    keys: BTreeMap<Bytes, Option<KeyValue>>,
    bytes: usize,
    max_bytes: usize,
    /// The first page needs no deletions.
    is_first: bool,
    /// The wanted revision.
    last: i64,
}

impl Page {
    /// Returns the place of the first change that does not fit.
    async fn fill(
        &mut self,
        mut blocks: BoxStream<'static, Result<Matches, Error>>,
    ) -> Result<Option<ArchiveCursor>, Error> {
        while let Some(block) = blocks.try_next().await? {
            for (record, kv) in block.changes {
                if self.bytes > self.max_bytes {
                    let Revision { main: revision, sub: sub_revision } = revision_of(&record);
                    let parts = match block.object.kind {
                        Kind::Part { number, .. } => number,
                        _ => u32::MAX,
                    };
                    return Ok(Some(ArchiveCursor { base: 0, parts, revision, sub_revision }));
                }
                self.set(kv.key.clone(), (!record.is_delete).then_some(kv));
            }
            if block.next.is_some_and(|next| next.main > self.last) {
                break;
            }
        }
        Ok(None)
    }

    fn set(&mut self, key: Bytes, kv: Option<KeyValue>) {
        let overhead = size_of::<(Bytes, Option<KeyValue>)>() + key.len();
        let size = |kv: Option<&KeyValue>| overhead + kv.map_or(0, |kv| kv.value.len());
        self.bytes -= self.keys.remove(&key).map_or(0, |old| size(old.as_ref()));
        if kv.is_some() || !self.is_first {
            self.bytes += size(kv.as_ref());
            self.keys.insert(key, kv);
        }
    }
}
