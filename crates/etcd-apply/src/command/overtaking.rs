//! Tells from an encoded command whether it may enter the log before earlier proposals.

use crate::kind::Kind;

/// Requests that wait together are concurrent, so any order of them is linearizable. But a member relies on the order
/// of its commands for leases and roles: a renewal's reset must not overtake the checkpoint that it resets.
pub(crate) fn may_overtake(command: &[u8]) -> bool {
    matches!(
        Kind::of_encoded(command),
        Kind::Put | Kind::DeleteRange | Kind::Txn | Kind::Compaction | Kind::Alarm
    )
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
    use prost::Message as _;

    use super::*;

    #[test]
    fn writes_overtake_but_commands_for_leases_and_roles_do_not() {
        let check = |fill: fn(&mut InternalRaftRequest)| {
            let header = Some(RequestHeader::default());
            let mut command = InternalRaftRequest { header, ..InternalRaftRequest::default() };
            fill(&mut command);
            may_overtake(&command.encode_to_vec())
        };
        assert!(check(|command| _ = command.put.get_or_insert_default()));
        assert!(check(|command| _ = command.txn.get_or_insert_default()));
        assert!(!check(|command| _ = command.lease_checkpoint.get_or_insert_default()));
        assert!(!check(|command| _ = command.lease_grant.get_or_insert_default()));
        assert!(!check(|command| _ = command.auth_role_revoke_permission.get_or_insert_default()));
        assert!(!may_overtake(b""));
    }
}
