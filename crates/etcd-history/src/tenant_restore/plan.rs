//! Compares a target with the current keys. The steps are in key order, and their values stay in the target.
//!
//! It reads at no fixed revision, so no compaction overtakes it. Each write is guarded by the revision that was read.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_cli::{quote, size};
use etcd_client_core::key_range::successor;
use etcd_console::Result;
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::mvccpb::KeyValue;

use super::target::Target;
use crate::past::reader::{PastReader, is_lost};
use crate::undo::plan::overtaken;
use crate::undo::step::{Status, Step, mod_revision, quota_bytes};

/// The names of a page.
const LISTED_KEYS: i64 = 5000;
/// The current values of this many keys are in memory at a time.
const COMPARED_KEYS: usize = 32;
/// As a request's revision, the current one.
const CURRENT: i64 = 0;

/// The steps for all keys of the reader. It reads only the values that may differ from the target, so a second plan
/// takes little time while the keyspace is closed.
pub(super) async fn of_all_keys(reader: &PastReader, target: &mut Target) -> Result<Vec<Step>> {
    let mut request = RangeRequest {
        key: reader.keys.key.clone(),
        range_end: reader.keys.range_end.clone(),
        keys_only: true,
        limit: LISTED_KEYS,
        ..RangeRequest::default()
    };
    let mut absent = BTreeSet::from_iter(target.keys().cloned());
    let mut steps = Vec::new();
    loop {
        let page = reader.range(request.clone()).await?;
        let mut doubtful = Vec::new();
        for kv in page.kvs.iter().filter(|kv| !target.ignores(&kv.key)) {
            absent.remove(&kv.key);
            if target.entry(&kv.key).is_none_or(|entry| entry.equal_at != kv.mod_revision) {
                doubtful.push(Bytes::copy_from_slice(&kv.key));
            }
        }
        steps.extend(of_keys(reader, target, &doubtful).await?);
        let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
        request.key = successor(&last.key);
    }
    steps.extend(absent.into_iter().filter_map(|key| step(target, key, None)));
    steps.sort_by(|one, other| one.key.cmp(&other.key));
    Ok(steps)
}

/// The steps for some keys.
pub(super) async fn of_keys(
    reader: &PastReader,
    target: &mut Target,
    keys: &[Bytes],
) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    for keys in keys.chunks(COMPARED_KEYS) {
        let current = reader.values(keys.iter().cloned().collect(), CURRENT).await?;
        let current = current.ok_or_else(overtaken)?;
        for key in keys {
            let now = current.get(key);
            let is_reached = match now {
                Some(now) => !is_lost(now) && target.is_reached_by(now)?,
                None => false,
            };
            if !is_reached {
                steps.extend(step(target, key.clone(), now));
            }
        }
    }
    Ok(steps)
}

/// `None` if the key neither exists nor is to exist. Kubernetes' rules for an undo do not apply, since the whole state
/// goes back, and all watchers list again.
fn step(target: &Target, key: Bytes, now: Option<&KeyValue>) -> Option<Step> {
    let entry = target.entry(&key);
    (entry.is_some() || now.is_some()).then(|| Step {
        target: entry.map(|entry| KeyValue { lease: entry.lease, ..KeyValue::default() }),
        mod_revision: mod_revision(now),
        create_revision: now.map_or(0, |kv| kv.create_revision),
        live_bytes: quota_bytes(now),
        target_bytes: entry.map_or(0, |entry| (key.len() + entry.value_bytes) as i64),
        is_leased: entry.is_some_and(|entry| entry.lease != 0),
        kubernetes: None,
        status: Status::Planned,
        key,
    })
}

pub(super) fn too_large(step: &Step) -> String {
    format!(
        "{} has {}, which is too large for a request. Raise --max-request-bytes of the members, and of etcdctl",
        quote(&step.key),
        size(step.target_bytes.unsigned_abs())
    )
}
