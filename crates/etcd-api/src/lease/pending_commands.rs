//! The commands for leases that precede an expiry or a checkpoint in the log, but may not be applied yet.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_apply::Kind;
use etcd_proto::etcdserverpb::InternalRaftRequest;
use prost::Message as _;

/// The ids of the leases that those commands affect.
#[derive(Default)]
pub(super) struct PendingCommands {
    /// Revoked and then granted again, so the id may be another lease's by then. A grant alone fails while the lease
    /// exists, and a client that keeps trying must not keep it from expiring.
    pub(super) replaced: BTreeSet<i64>,
    /// A renewal resets the checkpoint, and a later checkpoint with the old remaining time would undo that.
    pub(super) reset: BTreeSet<i64>,
}

impl PendingCommands {
    pub(super) fn is_relevant(command: &[u8]) -> bool {
        let kind = Kind::of_encoded(command);
        matches!(kind, Kind::LeaseGrant | Kind::LeaseRevoke | Kind::LeaseCheckpoint)
    }

    pub(super) fn decode(commands: &[Bytes]) -> PendingCommands {
        let mut pending = PendingCommands::default();
        let mut revoked = BTreeSet::new();
        // All members refuse a command that cannot be decoded.
        for command in commands.iter().cloned().flat_map(InternalRaftRequest::decode) {
            revoked.extend(command.lease_revoke.map(|it| it.id));
            let granted = command.lease_grant.map(|it| it.id);
            pending.replaced.extend(granted.filter(|id| revoked.contains(id)));
            let checkpoints = command.lease_checkpoint.iter().flat_map(|it| &it.checkpoints);
            pending.reset.extend(checkpoints.map(|it| it.id));
        }
        pending
    }
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::LeaseCheckpoint;

    use super::*;

    #[test]
    fn only_a_revocation_before_a_grant_replaces_a_lease() {
        let encode = |(kind, id)| {
            let mut command = InternalRaftRequest::default();
            match kind {
                "grant" => command.lease_grant.get_or_insert_default().id = id,
                "revoke" => command.lease_revoke.get_or_insert_default().id = id,
                _ => {
                    let reset = LeaseCheckpoint { id, remaining_ttl: 0 };
                    command.lease_checkpoint.get_or_insert_default().checkpoints.push(reset);
                }
            }
            Bytes::from(command.encode_to_vec())
        };
        let commands =
            [("grant", 1), ("revoke", 2), ("reset", 3), ("revoke", 1), ("grant", 2)].map(encode);
        assert!(commands.iter().all(|command| PendingCommands::is_relevant(command)));
        let PendingCommands { replaced, reset } = PendingCommands::decode(&commands);
        assert_eq!((replaced, reset), ([2].into(), [3].into()));
    }
}
