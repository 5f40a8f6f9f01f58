//! Logs the refusals that concern the operator. All others concern only their callers.

use etcd_raft::Proposal;

use super::slow_log::describe;
use crate::Refusal;
use crate::command::Command;

/// The id of all proposals that were imported from the log of an etcd.
const IMPORTED: u64 = 0;

/// Logs the refusal of a proposal of the entry at `index`, if the operator must know of it.
pub(super) fn log(refusal: &Refusal, proposal: &Proposal, index: u64) {
    match refusal {
        Refusal::Malformed => {
            let bytes = proposal.command.len();
            tracing::error!(id = proposal.id, bytes, "a malformed command was refused");
        }
        Refusal::Auth(etcd_auth::Refusal::PermissionDenied) if proposal.id == IMPORTED => {
            let Ok((caller, _)) = Command::decode(proposal.command.clone()) else { return };
            tracing::warn!(
                index,
                user = %caller.user,
                request = describe(proposal),
                "refused a request from the log of etcd: permission denied. Earlier releases of etcd \
                 check fewer permissions, and may have acknowledged it: check this user's last write"
            );
        }
        _ => {}
    }
}
