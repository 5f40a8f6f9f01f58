//! Keeps clients from reading two states while members differ, and no majority has decided.

use etcd_apply::Reply;
use etcd_raft::RaftInternals;

use crate::Error;
use crate::call::caller::Caller;

/// The header with which `etcdctl doctor` reads the keys of a member whose data may be wrong.
pub(crate) const ALLOW_DISPUTED: &str = "allow-disputed";

/// Refuses a read on a follower that differs from its leader. Clients repeat it at another member, because the error
/// has the code `Unavailable`.
pub(crate) fn check_readable(raft: &RaftInternals<Reply>, caller: &Caller) -> Result<(), Error> {
    if raft.differs_from_leader() && !caller.metadata().contains_key(ALLOW_DISPUTED) {
        return Err(Error::Unhealthy);
    }
    Ok(())
}
