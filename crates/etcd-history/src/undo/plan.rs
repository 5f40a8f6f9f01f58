//! Compares earlier values with the current ones. The steps are in key order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::Bytes;
use etcd_cli::Failure;
use etcd_client_core::Client;
use etcd_client_core::method::KEEP_ALIVE;
use etcd_console::Result;
use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseTimeToLiveRequest};
use etcd_proto::historypb::ChangesRequest;
use etcd_proto::mvccpb::KeyValue;
use etcd_proto::mvccpb::event::EventType;

use super::later;
use super::revisions::Revisions;
use super::step::{Status, Step, mod_revision};
use crate::past::reader::{PastReader, Values};

/// A key that the revisions to take back have changed.
struct Touched {
    /// Its value before the first of them.
    before: Option<KeyValue>,
    /// Its revision after the last of them; zero if that deleted it.
    mod_revision: i64,
    /// Whether another revision changed it between two of them.
    is_interleaved: bool,
    /// The revision that first left it deleted at the end of a range of them.
    deleted_at: Option<i64>,
}

/// The keys as they were at a revision.
pub(crate) async fn values_at(reader: &PastReader, revision: i64) -> Result<Values> {
    reader.all_values(revision).await?.ok_or_else(|| compacted(revision))
}

/// The steps that make the keys equal to `values`, as far as they are wanted. Also returns whether a key has lived on
/// since then.
pub(crate) async fn to_values(
    reader: &PastReader,
    mut values: Values,
    mut is_wanted: impl FnMut(&Step) -> bool,
) -> Result<(Vec<Step>, bool)> {
    let (mut steps, mut shares_keys) = (Vec::new(), false);
    let compare = |now: KeyValue| {
        let then = values.remove(&now.key);
        shares_keys |= then.as_ref().is_some_and(|it| it.create_revision == now.create_revision);
        steps.extend(Step::new(Some(&now), then).filter(&mut is_wanted));
        Ok(())
    };
    if !reader.scan(reader.current, compare).await? {
        return Err(overtaken());
    }
    steps.reserve(values.len());
    let absent = values.into_values().filter_map(|deleted| Step::new(None, Some(deleted)));
    steps.extend(absent.filter(is_wanted));
    steps.sort_by(|one, other| one.key.cmp(&other.key));
    Ok((steps, shares_keys))
}

/// The steps that take back some revisions, and no others. Also returns a reason to doubt them.
pub(super) async fn before(
    reader: &PastReader,
    revisions: &Revisions,
) -> Result<(Vec<Step>, Option<String>)> {
    let mut touched = BTreeMap::new();
    for range in &revisions.0 {
        add_revisions(reader, range, &mut touched).await?;
    }
    let current = reader.values(touched.keys().cloned().collect(), reader.current).await?;
    let current = current.ok_or_else(overtaken)?;
    let steps = touched.iter_mut().filter_map(|(key, touched)| {
        let step = Step::new(current.get(key), touched.before.take())?;
        let is_changed = touched.is_interleaved || step.mod_revision != touched.mod_revision;
        Some(if is_changed { Step { status: Status::Changed, ..step } } else { step })
    });
    let mut steps = Vec::from_iter(steps);
    let deleted_at = |step: &Step| touched[&step.key].deleted_at;
    let doubt = later::mark_changed(reader, &mut steps, deleted_at, revisions).await?;
    Ok((steps, doubt))
}

/// Reads the earlier values once for all pages, since the archive scans a base for them.
async fn add_revisions(
    reader: &PastReader,
    revisions: &RangeInclusive<i64>,
    all: &mut BTreeMap<Bytes, Touched>,
) -> Result {
    let mut request = ChangesRequest {
        key: reader.keys.key.clone(),
        range_end: reader.keys.range_end.clone(),
        first_revision: *revisions.start(),
        first_sub_revision: 0,
        last_revision: *revisions.end(),
        keys_only: true,
    };
    let (mut before, mut after) = (None, BTreeMap::new());
    while request.first_revision != 0 {
        let page = reader.changes(&request).await?;
        if let Some(gap) = page.gap {
            let (revision, reason) =
                (gap.first_revision, gap.reason.replace(char::is_control, " "));
            return Err(Failure::error(format!("revision {revision} is {reason}")));
        }
        before = before.or(page.changes.first().map(|first| first.revision - 1));
        for event in page.changes.iter().flat_map(|change| &change.events) {
            let Some(kv) = &event.kv else { continue };
            after.insert(kv.key.clone(), (event.r#type(), kv.mod_revision));
        }
        request.first_revision = page.next_revision;
        request.first_sub_revision = page.next_sub_revision;
    }
    let Some(revision) = before else { return Ok(()) };
    let values = reader.values(after.keys().cloned().collect(), revision).await?;
    let mut values = values.ok_or_else(|| compacted(revision))?;
    reader.recover_lost(&mut values, revision).await;
    for (key, (kind, last)) in after {
        let before = values.remove(&key);
        let mod_revision = mod_revision(before.as_ref());
        let first = Touched { before, mod_revision, is_interleaved: false, deleted_at: None };
        let touched = all.entry(key).or_insert(first);
        touched.is_interleaved |= touched.mod_revision != mod_revision;
        touched.mod_revision = if kind == EventType::Put { last } else { 0 };
        touched.deleted_at = touched.deleted_at.or((kind == EventType::Delete).then_some(last));
    }
    Ok(())
}

/// Marks the steps whose lease is gone, since such a key would stay for ever, or belongs to another user. Unless they
/// are wanted, it also marks the others that have a lease.
pub(crate) async fn check_leases(client: &Client, steps: &mut [Step], is_wanted: bool) -> Result {
    for step in steps.iter_mut().filter(|step| step.is_leased && !is_wanted) {
        step.status = Status::Leased;
    }
    let lease = |step: &Step| step.target.as_ref().map(|kv| kv.lease).filter(|id| *id != 0);
    let mut unusable = BTreeMap::new();
    for id in steps.iter().filter_map(lease).collect::<BTreeSet<_>>() {
        if client.timed().call(LeaseTimeToLiveRequest { id, keys: false }).await?.ttl >= 0 {
            continue;
        }
        if !is_hidden(client, id).await {
            unusable.insert(id, Status::LeaseGone);
        } else if is_wanted {
            unusable.insert(id, Status::ForeignLease);
        }
    }
    for step in steps {
        if let Some(status) = lease(step).and_then(|id| unusable.get(&id)) {
            step.status = *status;
        }
    }
    Ok(())
}

/// Whether a lease that looks expired belongs to another user. A member denies its renewal, but not that of a lease that
/// is gone.
async fn is_hidden(client: &Client, id: i64) -> bool {
    let renewal = client.timed().open(KEEP_ALIVE, &LeaseKeepAliveRequest { id }).await;
    renewal.is_err_and(|error| error.is("permission denied"))
}

pub(crate) fn compacted(revision: i64) -> Failure {
    Failure::error(format!(
        "revision {revision} is compacted, and in no archive of the member: use --from-snapshot"
    ))
}

pub(crate) fn overtaken() -> Failure {
    Failure::error("a compaction has overtaken the plan, and nothing was written: try again")
}
