//! Finds the last deletion of an object, and plans its undo.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_cli::{Failure, print_error, quote};
use etcd_client_core::error::{COMPACTED, Error};
use etcd_console::Result;
use etcd_kube::{Changed, Place, Recovery, Stored};
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::historypb::{Change, ChangesResponse};

use super::plan::{self, Plan, is_terminating};
use crate::history::pages::{self, Detail, Start};
use crate::history::{diff, listing};
use crate::kube::selection::Selection;
use crate::past::keys::Keys;
use crate::past::reader::{PastReader, is_lost};
use crate::undo::step::{Step, mod_revision};

const ELSEWHERE: &str = "`etcdctl undo --from-snapshot` can take it from a snapshot";

struct Deletion {
    /// The change that has marked the key for deletion, or has deleted it without a mark.
    start: Change,
    /// The revision at which an object of that name came back, as by an undo that was interrupted.
    return_revision: Option<i64>,
}

/// The reader must have the object's key. Afterwards it has all keys of the cluster.
pub(super) async fn plan(reader: &mut PastReader, selection: &Selection) -> Result<Plan> {
    let root_key = reader.keys.key.clone();
    let place_of = |key| Place::below(&selection.prefix, key);
    let root = place_of(&root_key)
        .ok_or_else(|| Failure::bad_arguments("this is no name of an object"))?;
    let Deletion { start, return_revision } = announce_deletion(reader, &root).await?;
    reader.keys = Keys::with_prefix(format!("{}/", selection.prefix).as_bytes());
    let keys = changed_keys(reader, &root, start.revision).await?;
    let revision = start.revision - 1;
    let [then, now] = plan::then_and_now(reader, keys, revision).await?;

    let mut plan = Plan { revision, ..Plan::default() };
    let mut kvs = Vec::new();
    let mut objects = Vec::new();
    for (key, kv) in &then {
        let Some(place) = place_of(key) else { continue };
        if is_lost(kv) && *key == root_key {
            return Err(Failure::error(format!(
                "the earlier value of {root} is damaged or withheld. {ELSEWHERE}"
            )));
        } else if is_lost(kv) && root.is_container() && !now.contains_key(key) {
            // The step is never written, and makes the command fail.
            plan.steps.extend(Step::new(None, Some(kv.clone())));
        } else if is_lost(kv) {
            plan.findings
                .notes
                .push(format!("{place} is left out: its earlier value is damaged or withheld."));
        } else if let Some(mut object) =
            Changed::new(place, &kv.value, now.get(key).map(|it| &it.value[..]))
        {
            object.is_after_return =
                return_revision.is_some_and(|it| mod_revision(now.get(key)) >= it);
            kvs.push(kv);
            objects.push(object);
        }
    }
    let root_at = kvs.iter().position(|kv| kv.key == root_key).ok_or_else(|| {
        Failure::error(format!(
            "the history has no value of {root} from before its deletion. {ELSEWHERE}"
        ))
    })?;
    if root.is_container() && matches!(Stored::of(&kvs[root_at].value), Some(Stored::Encrypted(_)))
    {
        return Err(Failure::error(format!(
            "{root} is encrypted, so the start of its deletion cannot be seen: use `etcdctl undo --to-revision`"
        )));
    }
    let Recovery { restored, losses, needs_stopped_controllers } = Recovery::of(&objects, root_at);
    if !restored.contains(&root_at) {
        plan.findings
            .doubts
            .push(format!("{root} exists again, so only what it still lacks can come back"));
    }
    let step = |at: &usize| Step::new(now.get(&kvs[*at].key), Some(kvs[*at].clone()));
    plan.steps.extend(restored.iter().filter_map(step));
    plan.steps.sort_by(|one, other| one.key.cmp(&other.key));
    if plan.steps.is_empty() {
        plan.findings.notes.push(format!(
            "{root} exists again. To give it the value from before its deletion, add --to-revision {revision}."
        ));
    }
    plan.findings.notes.extend(losses);
    Ok(Plan { needs_stopped_controllers, ..plan })
}

/// Finds the deletion to take back, and says when it began.
async fn announce_deletion(reader: &PastReader, root: &Place<'_>) -> Result<Deletion> {
    let deletion = match stored_deletion(reader).await? {
        Some(deletion) => Some(deletion),
        None => last_deletion(reader, 1).await?,
    };
    let deletion = deletion.ok_or_else(|| {
        Failure::error(format!(
            "the history has no deletion of {root} below {}. Check the name, -n, --etcd-prefix and \
             --tenant. If the deletion is compacted, {ELSEWHERE}",
            quote(root.prefix)
        ))
    })?;
    let [_, time, ..] = listing::describe(&deletion.start);
    print_error(&format!(
        "Taking back the deletion of {root}, which began at revision {}, {time}.\n",
        deletion.start.revision
    ));
    Ok(deletion)
}

/// The last deletion, if it began after the last compaction. That needs no archive, which may hold weeks of changes,
/// and whose bucket may be down.
async fn stored_deletion(reader: &PastReader) -> Result<Option<Deletion>> {
    let start = oldest_stored_revision(reader).await? + 1;
    let Some(deletion) = last_deletion(reader, start).await? else { return Ok(None) };
    let key = BTreeSet::from([reader.keys.key.clone()]);
    let before = reader.values(key, deletion.start.revision - 1).await?.unwrap_or_default();
    let began_earlier = before.values().any(|kv| is_terminating(&kv.value));
    Ok((!began_earlier).then_some(deletion))
}

/// Bisects, since a refused read does not tell the compact revision.
async fn oldest_stored_revision(reader: &PastReader) -> Result<i64> {
    let mut compacted = 0;
    let mut stored = reader.current;
    while compacted + 1 < stored {
        let revision = i64::midpoint(compacted, stored);
        let key = reader.keys.key.clone();
        let request = RangeRequest { key, revision, count_only: true, ..RangeRequest::default() };
        match reader.range(request).await {
            Ok(_) => stored = revision,
            Err(Error::Status(_, text)) if text == COMPACTED => compacted = revision,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(stored)
}

/// The last deletion of the reader's key from a revision on.
async fn last_deletion(reader: &PastReader, start: i64) -> Result<Option<Deletion>> {
    let mut last: Option<Deletion> = None;
    let mut is_deleted = false;
    let visit = |page: ChangesResponse| {
        // The object may have come back in unknown revisions.
        if page.gap.is_some() {
            last = None;
            is_deleted = false;
        }
        for change in page.changes {
            let [_, value] = diff::values(&change.events[0]);
            let is_deletion = value.is_none_or(is_terminating);
            if is_deletion && !is_deleted {
                last = Some(Deletion { start: change, return_revision: None });
            } else if !is_deletion && let Some(last) = &mut last {
                last.return_revision.get_or_insert(change.revision);
            }
            is_deleted = is_deletion;
        }
        Ok(())
    };
    pages::read(reader, Start::at(start), Detail::NewValues, |_| true, visit).await?;
    Ok(last)
}

/// The keys that have changed from a revision on, as far as their objects can belong to `root`.
async fn changed_keys(
    reader: &PastReader,
    root: &Place<'_>,
    revision: i64,
) -> Result<BTreeSet<Bytes>> {
    let mut keys = BTreeSet::new();
    let is_wanted = |key: &[u8]| {
        Place::below(root.prefix, key).is_some_and(|place| root.may_take_along(&place))
    };
    let visit = |page: ChangesResponse| {
        let kvs = page.changes.iter().flat_map(|change| &change.events).flat_map(|event| &event.kv);
        keys.extend(kvs.map(|kv| Bytes::copy_from_slice(&kv.key)));
        plan::check_gap(&page)
    };
    pages::read(reader, Start::at(revision), Detail::Keys, is_wanted, visit).await?;
    Ok(keys)
}
