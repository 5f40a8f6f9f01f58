//! Finds the last deletion of an object, and plans its undo.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_cli::{Failure, print_error};
use etcd_kube::{Changed, Place, Recovery, Stored};
use etcd_proto::historypb::{Change, ChangesResponse};

use super::plan::{self, Plan};
use crate::Result;
use crate::commands::history::pages::{self, Detail, Start};
use crate::commands::history::{diff, listing};
use crate::commands::kube::selection::Selection;
use crate::commands::undo::step::Step;
use crate::past::keys::Keys;
use crate::past::reader::{PastReader, is_lost};

const ELSEWHERE: &str = "`etcdctl undo --from-snapshot` can take it from a snapshot";

/// The reader must have the object's key. Afterwards it has all keys of the cluster.
pub(super) async fn plan(reader: &mut PastReader, selection: &Selection) -> Result<Plan> {
    let root_key = reader.keys.key.clone();
    let place_of = |key| Place::below(&selection.prefix, key);
    let root = place_of(&root_key)
        .ok_or_else(|| Failure::bad_arguments("this is no name of an object"))?;
    let deletion = last_deletion(reader).await?.ok_or_else(|| {
        Failure::error(format!(
            "the history has no deletion of {root}. If that is compacted, {ELSEWHERE}"
        ))
    })?;
    let [_, time, ..] = listing::describe(&deletion);
    print_error(&format!(
        "Taking back the deletion of {root}, which began at revision {}, {time}.\n",
        deletion.revision
    ));
    reader.keys = Keys::with_prefix(format!("{}/", selection.prefix).as_bytes());
    let keys = changed_keys(reader, &root, deletion.revision).await?;
    let revision = deletion.revision - 1;
    let [then, now] = plan::then_and_now(reader, keys, revision).await?;

    let mut plan = Plan { revision, ..Plan::default() };
    let mut kvs = Vec::new();
    let mut objects = Vec::new();
    for (key, kv) in &then {
        let Some(place) = place_of(key) else { continue };
        if is_lost(kv) {
            plan.findings
                .notes
                .push(format!("{place} is left out: its earlier value is damaged or withheld."));
        } else if let Some(object) =
            Changed::new(place, &kv.value, now.get(key).map(|it| &it.value[..]))
        {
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
    plan.steps = restored
        .iter()
        .filter_map(|at| Step::new(now.get(&kvs[*at].key), Some(kvs[*at].clone())))
        .collect();
    plan.findings.notes.extend(losses);
    Ok(Plan { needs_stopped_controllers, ..plan })
}

/// The last change that has marked the reader's key for deletion, or has deleted it without a mark.
async fn last_deletion(reader: &PastReader) -> Result<Option<Change>> {
    let mut last = None;
    let mut is_deleted = false;
    let visit = |page: ChangesResponse| {
        // The object may have come back in unknown revisions.
        if page.gap.is_some() {
            last = None;
            is_deleted = false;
        }
        for change in page.changes {
            let [_, value] = diff::values(&change.events[0]);
            let is_deletion =
                value.is_none_or(|value| Stored::of(value).is_some_and(|it| it.is_terminating()));
            if is_deletion && !is_deleted {
                last = Some(change);
            }
            is_deleted = is_deletion;
        }
        Ok(())
    };
    pages::read(reader, Start::at(1), Detail::NewValues, |_| true, visit).await?;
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
