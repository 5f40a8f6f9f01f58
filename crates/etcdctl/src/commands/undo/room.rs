//! Checks that the quotas have room for a plan. An undo that exceeds the store's would stop all writes of the cluster, and
//! one that exceeds a prefix's would stop halfway.

use etcd_cli::size;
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

/// Says why the plan does not fit. `advice` says what to do if the store lacks space.
pub(crate) async fn shortages(
    reader: &PastReader,
    steps: &[Step],
    advice: impl Future<Output = &'static str>,
) -> Vec<String> {
    if !steps.iter().any(|step| step.status == Status::Planned && step.target.is_some()) {
        // All quotas let deletions pass.
        return Vec::new();
    }
    let limits = tenant_limits(&reader.client).await;
    let quotas = QuotaUse::of(&limits, steps);
    let mut shortages = Vec::from_iter(quotas.iter().filter_map(QuotaUse::shortage));
    if let Some(shortage) = store_shortage(reader, &limits, steps).await {
        shortages.push(format!("{shortage}. {}", advice.await));
    }
    shortages
}

/// `None` if the plan fits the store, or if the member does not tell its quota.
async fn store_shortage(
    reader: &PastReader,
    limits: &TenantListResponse,
    steps: &[Step],
) -> Option<String> {
    let planned = || steps.iter().filter(|step| step.status == Status::Planned);
    let puts = planned().filter(|step| step.target.is_some()).count();
    let row = |step: &Step| {
        ROW_BYTES + step.key.len() + step.target.as_ref().map_or(0, |kv| kv.value.len())
    };
    let stored = planned().map(row).sum::<usize>() as u64;
    let checked = (puts.min(TXN_KEYS) * CHECKED_PUT_BYTES) as u64;
    let status = reader.client.timed().call(StatusRequest {}).await.ok()?;
    let quota = u64::try_from(status.db_size_quota).ok().filter(|quota| *quota > 0)?;
    let free = quota.saturating_sub(status.db_size_in_use.unsigned_abs());
    if let Some(excess) = excess_history(limits, steps, free) {
        return Some(excess);
    }
    let (needed, extent, verb) = match reader.is_etcd().await {
        true => (stored * BBOLT_GROWTH + checked, "up to", "could"),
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
