//! Executes commands on leases.

use bytes::Bytes;
use etcd_lease::{LeaseWriter, Lessor};
use etcd_mvcc::Mvcc;
use etcd_proto::etcdserverpb::{
    LeaseCheckpointRequest, LeaseExpireRequest, LeaseGrantRequest, LeaseGrantResponse,
};
use etcd_storage::Batch;

use crate::kv::range;
use crate::{Error, Refusal};

/// Grants a lease. The member that proposed the command has chosen the id and applied its minimum
/// time to live, as the result must not depend on the configuration of each member.
pub(crate) fn grant(
    leases: &mut LeaseWriter,
    owner: Option<&str>,
    request: &LeaseGrantRequest,
    revision: i64,
    batch: &mut Batch,
) -> Result<LeaseGrantResponse, Error> {
    leases.grant_to(owner, request.id, request.ttl, batch)?;
    let header = range::header(revision);
    Ok(LeaseGrantResponse { header, id: request.id, ttl: request.ttl, error: String::new() })
}

/// Checks that a tenant may own one more lease. A `max` of zero is no limit.
pub(crate) fn check_limit(lessor: &Lessor, tenant: &str, max: u64) -> Result<(), Refusal> {
    if max == 0 || lessor.count_owned_by(tenant) < max {
        return Ok(());
    }
    Err(Refusal::TooManyLeases(format!("user {tenant:?} has max-leases {max}").into()))
}

/// Checks that the leader on whose clock the lease has expired was still the leader when the entry was
/// appended. In another term, another leader may have renewed the lease.
pub(crate) fn check_term(request: &LeaseExpireRequest, term: u64) -> Result<(), Refusal> {
    if request.term == term { Ok(()) } else { Err(Refusal::LeaderChanged) }
}

/// Stores the remaining time to live of leases.
pub(crate) fn checkpoint(
    leases: &mut LeaseWriter,
    request: &LeaseCheckpointRequest,
    batch: &mut Batch,
) {
    for checkpoint in &request.checkpoints {
        leases.checkpoint(checkpoint.id, checkpoint.remaining_ttl, batch);
    }
}

/// Calls `load` with the live keys that have a lease. They are never all in a list, as there may be millions.
pub(crate) fn with_keys<T>(
    mvcc: &Mvcc,
    load: impl FnOnce(&mut dyn Iterator<Item = (Bytes, i64)>) -> Result<T, etcd_lease::Error>,
) -> Result<T, Error> {
    let mut outcome = Ok(());
    let steps = mvcc.leased_key_steps();
    let steps = steps.map_while(|step| step.map_err(|error| outcome = Err(error)).ok());
    let loaded = load(&mut steps.flatten())?;
    Ok(outcome.map(|()| loaded)?)
}
