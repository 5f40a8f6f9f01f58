//! Finds keys that were put and deleted again. They are absent as before, so only the history shows the change.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use etcd_client_core::key_range::successor;
use etcd_console::Result;
use etcd_proto::historypb::ChangesRequest;

use super::revisions::Revisions;
use super::step::{Status, Step};
use crate::past::reader::PastReader;

/// Marks the planned steps whose key has changed after the revision that `absent_at` has for it, other than
/// by one of `own`. Returns a reason to doubt the plan if that history has a gap.
pub(super) async fn mark_changed(
    reader: &PastReader,
    steps: &mut [Step],
    absent_at: impl Fn(&Step) -> Option<i64>,
    own: &Revisions,
) -> Result<Option<String>> {
    let planned = steps.iter().filter(|step| step.status == Status::Planned);
    let absent: BTreeMap<Bytes, i64> =
        planned.filter_map(|step| Some((step.key.clone(), absent_at(step)?))).collect();
    let (Some(first), Some(last), Some(since)) =
        (absent.keys().next(), absent.keys().next_back(), absent.values().min())
    else {
        return Ok(None);
    };
    let mut request = ChangesRequest {
        key: first.clone(),
        range_end: if first == last { Bytes::new() } else { successor(last) },
        first_revision: since + 1,
        keys_only: true,
        ..ChangesRequest::default()
    };
    let mut changed = BTreeSet::new();
    let mut doubt = None;
    while request.first_revision != 0 {
        let page = reader.changes(&request).await?;
        doubt = doubt.or(page.gap.map(|gap| {
            format!(
                "the revisions {}-{} are unknown, and may have put and deleted these keys again",
                gap.first_revision, gap.last_revision
            )
        }));
        for change in page.changes.iter().filter(|change| !own.contains(change.revision)) {
            let kvs = change.events.iter().flat_map(|event| &event.kv);
            let found = kvs.filter_map(|kv| absent.get_key_value(&kv.key));
            changed.extend(found.filter(|(_, at)| **at < change.revision).map(|(key, _)| key));
        }
        request.first_revision = page.next_revision;
        request.first_sub_revision = page.next_sub_revision;
        // A busy cluster must not keep the pages going.
        if request.last_revision == 0 {
            request.last_revision = page.header.unwrap_or_default().revision;
        }
    }
    for step in steps.iter_mut().filter(|step| changed.contains(&step.key)) {
        step.status = Status::Changed;
    }
    Ok(doubt)
}
