//! Checks that the quotas have room for a plan. An undo that exceeds the store's would stop all writes of the cluster, and
//! one that exceeds a prefix's would stop halfway.

use etcd_cli::{Failure, size};
use etcd_console::Result;
use etcd_proto::etcdserverpb::{StatusRequest, TenantListResponse};

use super::quotas::{QuotaUse, excess_history};
use super::step::{Status, Step};
use super::writes::TXN_KEYS;
use crate::pace::tenant_limits;
use crate::past::reader::PastReader;

/// What a revision takes beside its key and value, rounded up.
const ROW_BYTES: usize = 96;
/// What a member adds for each put of a txn, when it checks that txn against its quota.
const CHECKED_PUT_BYTES: usize = 256;
/// etcd's quota counts the pages of bbolt, which may be half empty: two values of 2.1 kB take two pages of 4 KiB.
const BBOLT_GROWTH: u64 = 2;

/// Says why the plan may not fit, and fails if it certainly does not, so that not even `--force` begins it. `advice` says
/// what to do if the store lacks space.
pub(crate) async fn shortages(
    reader: &PastReader,
    steps: &[Step],
    advice: impl Future<Output = &'static str>,
) -> Result<Vec<String>> {
    if !steps.iter().any(|step| step.status == Status::Planned && step.target.is_some()) {
        // All quotas let deletions pass.
        return Ok(Vec::new());
    }
    let limits = tenant_limits(&reader.client).await;
    let mut certain = Vec::new();
    let mut doubts = Vec::new();
    for quota in QuotaUse::of(&limits, steps) {
        let list = if quota.exceeds_reserve() { &mut certain } else { &mut doubts };
        list.extend(quota.shortage());
    }
    if let Some(free) = free_bytes(reader, &limits).await {
        if let Some(excess) = excess_history(&limits, steps, free) {
            certain.push(format!("{excess}. {}", advice.await));
        } else if let Some(shortage) = store_shortage(reader, steps, free).await {
            doubts.push(format!("{shortage}. {}", advice.await));
        }
    }
    // Behind a namespace, the keys of the plan may only look like those of a limited prefix.
    if certain.is_empty() || limits.is_behind_namespace {
        return Ok([certain, doubts].concat());
    }
    Err(Failure::error(format!("nothing was written: {}", certain.join("; "))))
}

/// What the store's quota has left; `None` if the member does not tell its quota.
async fn free_bytes(reader: &PastReader, limits: &TenantListResponse) -> Option<u64> {
    let status = reader.client.timed().call(StatusRequest {}).await.ok()?;
    // A user with a keyspace gets the quota of that instead, which is the one of its empty prefix.
    let mut prefixes = limits.limits.iter().flat_map(|it| &it.prefixes);
    if prefixes.any(|it| it.prefix.is_empty() && it.max_bytes == status.db_size_quota) {
        return None;
    }
    let quota = u64::try_from(status.db_size_quota).ok().filter(|quota| *quota > 0)?;
    Some(quota.saturating_sub(status.db_size_in_use.unsigned_abs()))
}

/// `None` if the plan fits into the `free` bytes of the store.
async fn store_shortage(reader: &PastReader, steps: &[Step], free: u64) -> Option<String> {
    let planned = || steps.iter().filter(|step| step.status == Status::Planned);
    let puts = planned().filter(|step| step.target.is_some()).count();
    let row = |step: &Step| ROW_BYTES + step.key.len().max(step.target_bytes as usize);
    let stored = planned().map(row).sum::<usize>() as u64;
    let checked = (puts.min(TXN_KEYS) * CHECKED_PUT_BYTES) as u64;
    let needed_by_etcd = stored * BBOLT_GROWTH + checked;
    if needed_by_etcd < free {
        return None;
    }
    let (needed, extent, verb) = match reader.is_etcd().await {
        true => (needed_by_etcd, "up to", "could"),
        false => (stored + checked, "about", "would"),
    };
    (needed >= free).then(|| {
        format!(
            "the plan needs {extent} {}, and the quota has only {} left, so it {verb} raise NOSPACE",
            size(needed),
            size(free)
        )
    })
}

/// What to do for a lack of space, if the plan was read from the revisions `sources`.
pub(crate) async fn advice(reader: &PastReader, sources: &[i64]) -> &'static str {
    for revision in sources {
        if !reader.is_archived(*revision).await {
            return "Raise --quota-backend-bytes on all members, or make room if a disk is full. Do not \
                compact: that would discard the earlier values";
        }
    }
    "Compact and defragment, which leaves the earlier values in the archive or the snapshot. Or raise \
     --quota-backend-bytes on all members, or make room if a disk is full"
}
