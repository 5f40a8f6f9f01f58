//! Executes commands on leases.

use bytes::Bytes;
use etcd_auth::{Identity, Store};
use etcd_input::quote;
use etcd_lease::{LeaseWriter, Lessor};
use etcd_mvcc::Mvcc;
use etcd_proto::etcdserverpb::{
    LeaseCheckpointRequest, LeaseExpireRequest, LeaseGrantRequest, LeaseGrantResponse, TenantLimits,
};
use etcd_storage::Batch;

use crate::kv::range;
use crate::tenants::lease_limit::{max_leases, owner_for};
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

/// The owner of the next lease that a caller grants; `None` if it is no tenant. Fails if that may own no more.
pub(crate) fn next_owner(
    lessor: &Lessor,
    limits: &TenantLimits,
    store: &Store,
    Identity { user, .. }: &Identity,
) -> Result<Option<String>, Refusal> {
    let Some(max) = max_leases(limits, store, user) else { return Ok(None) };
    let owner = owner_for(store, user);
    if max == 0 || lessor.count_owned_by(&owner) < max {
        return Ok(Some(owner));
    }
    Err(Refusal::TooManyLeases(format!("user {} has max-leases {max}", quote(user)).into()))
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
