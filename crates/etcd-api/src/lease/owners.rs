//! What a member decides by itself about the owners of leases. The applier decides the rest.

use etcd_apply::Views;
use etcd_auth::{Identity, lease_owner};
use etcd_grpc::deadline::Deadline;
use etcd_input::quote;

use crate::Error;
use crate::authorization::authorizer::Authorizer;
use crate::call::read_index::make_linearizable;

/// Whether a lease has no keys and belongs to another user.
pub(super) async fn is_hidden(
    authorizer: &Authorizer,
    caller: &Identity,
    lease: i64,
    deadline: Deadline,
) -> Result<bool, Error> {
    if !authorizer.views.hides_lease(caller, lease) {
        return Ok(false);
    }
    // The caller may have seen a key of the lease that this member has not applied yet.
    make_linearizable(&authorizer.raft, deadline).await?;
    Ok(authorizer.views.hides_lease(caller, lease))
}

/// Whether a caller has a keyspace, and the lease is not one of that. The leader must not be asked about it then.
pub(super) async fn is_outside_keyspace(
    authorizer: &Authorizer,
    caller: &Identity,
    lease: i64,
    deadline: Deadline,
) -> Result<bool, Error> {
    if caller.keyspace.is_empty() {
        return Ok(false);
    }
    let owner = lease_owner(&caller.keyspace);
    let is_own = || authorizer.views.lessor.owner(lease).is_some_and(|it| *it == *owner);
    if is_own() {
        return Ok(false);
    }
    // Another member may have granted it just now.
    make_linearizable(&authorizer.raft, deadline).await?;
    Ok(!is_own())
}

/// Keeps the last tenth of the store from a tenant whose leases take a tenth of it. The size of the store differs between
/// members, so this decides before the proposal.
pub(super) fn check_room(views: &Views, caller: &Identity) -> Result<(), Error> {
    let Some(tenth) = views.quota.max_history_bytes() else { return Ok(()) };
    let user = &caller.user;
    let bytes = views.lease_bytes(user);
    if bytes <= tenth || !views.quota.is_nearly_full(0) {
        return Ok(());
    }
    let cause = format!(
        "the store is nearly full, and the leases of user {} take {bytes} bytes, of {tenth} allowed",
        quote(user)
    );
    Err(Error::TooManyLeases(cause.into()))
}
