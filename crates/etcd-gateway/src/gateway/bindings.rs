//! Maps the gateway's HTTP paths to gRPC methods.

use prost_reflect::MethodDescriptor;

use crate::json::descriptors;

/// A gRPC method that the gateway exposes.
#[derive(Debug, Clone)]
pub(crate) struct Binding {
    /// The gRPC path, such as `/etcdserverpb.KV/Put`.
    pub(crate) rpc: &'static str,
    pub(crate) method: MethodDescriptor,
}

/// Finds the method for an HTTP path without its `/v3/` prefix.
pub(crate) fn find(path: &str) -> Option<Binding> {
    let (_, rpc) = BINDINGS.iter().find(|(bound, _)| *bound == path)?;
    let method = descriptors::method(rpc).expect("every bound method has a descriptor");
    Some(Binding { rpc, method })
}

/// Pairs of an HTTP path below `/v3/` and a gRPC path.
const BINDINGS: &[(&str, &str)] = &[
    ("kv/range", "/etcdserverpb.KV/Range"),
    ("kv/put", "/etcdserverpb.KV/Put"),
    ("kv/deleterange", "/etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "/etcdserverpb.KV/Txn"),
    ("kv/compaction", "/etcdserverpb.KV/Compact"),
    ("watch", "/etcdserverpb.Watch/Watch"),
    ("lease/grant", "/etcdserverpb.Lease/LeaseGrant"),
    ("lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("lease/keepalive", "/etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("cluster/member/add", "/etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "/etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "/etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/list", "/etcdserverpb.Cluster/MemberList"),
    ("cluster/member/promote", "/etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/alarm", "/etcdserverpb.Maintenance/Alarm"),
    ("maintenance/status", "/etcdserverpb.Maintenance/Status"),
    ("maintenance/defragment", "/etcdserverpb.Maintenance/Defragment"),
    ("maintenance/hash", "/etcdserverpb.Maintenance/Hash"),
    ("maintenance/hashkv", "/etcdserverpb.Maintenance/HashKV"),
    ("maintenance/snapshot", "/etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/transfer-leadership", "/etcdserverpb.Maintenance/MoveLeader"),
    ("maintenance/downgrade", "/etcdserverpb.Maintenance/Downgrade"),
    ("auth/enable", "/etcdserverpb.Auth/AuthEnable"),
    ("auth/disable", "/etcdserverpb.Auth/AuthDisable"),
    ("auth/status", "/etcdserverpb.Auth/AuthStatus"),
    ("auth/authenticate", "/etcdserverpb.Auth/Authenticate"),
    ("auth/user/add", "/etcdserverpb.Auth/UserAdd"),
    ("auth/user/get", "/etcdserverpb.Auth/UserGet"),
    ("auth/user/list", "/etcdserverpb.Auth/UserList"),
    ("auth/user/delete", "/etcdserverpb.Auth/UserDelete"),
    ("auth/user/changepw", "/etcdserverpb.Auth/UserChangePassword"),
    ("auth/user/grant", "/etcdserverpb.Auth/UserGrantRole"),
    ("auth/user/revoke", "/etcdserverpb.Auth/UserRevokeRole"),
    ("auth/role/add", "/etcdserverpb.Auth/RoleAdd"),
    ("auth/role/get", "/etcdserverpb.Auth/RoleGet"),
    ("auth/role/list", "/etcdserverpb.Auth/RoleList"),
    ("auth/role/delete", "/etcdserverpb.Auth/RoleDelete"),
    ("auth/role/grant", "/etcdserverpb.Auth/RoleGrantPermission"),
    ("auth/role/revoke", "/etcdserverpb.Auth/RoleRevokePermission"),
    ("history/changes", "/historypb.History/Changes"),
    ("history/revision", "/historypb.History/RevisionAt"),
    ("history/range", "/historypb.History/ArchivedRange"),
    ("history/usage", "/historypb.History/Usage"),
    ("lock/lock", "/v3lockpb.Lock/Lock"),
    ("lock/unlock", "/v3lockpb.Lock/Unlock"),
    ("election/campaign", "/v3electionpb.Election/Campaign"),
    ("election/proclaim", "/v3electionpb.Election/Proclaim"),
    ("election/leader", "/v3electionpb.Election/Leader"),
    ("election/observe", "/v3electionpb.Election/Observe"),
    ("election/resign", "/v3electionpb.Election/Resign"),
];

#[cfg(test)]
mod tests {
    use prost_reflect::{Kind, MessageDescriptor};

    use super::*;

    /// Asserts that the transcoder supports every field type of a message, recursively.
    fn check_kinds(message: &MessageDescriptor, known: &mut Vec<String>) {
        if known.contains(&message.full_name().to_owned()) {
            return;
        }
        known.push(message.full_name().to_owned());
        for field in message.fields() {
            assert!(!field.is_map(), "{}", field.full_name());
            match field.kind() {
                Kind::Message(inner) => check_kinds(&inner, known),
                Kind::Bool | Kind::Int64 | Kind::Uint64 | Kind::Uint32 | Kind::Int32 => {}
                Kind::Enum(_) | Kind::String | Kind::Bytes => {}
                kind => panic!("{}: {kind:?}", field.full_name()),
            }
        }
    }

    #[test]
    fn every_path_has_a_method_whose_messages_can_be_transcoded() {
        let mut known = Vec::new();
        for (path, rpc) in BINDINGS {
            let binding = find(path).expect("bound");
            assert_eq!(binding.rpc, *rpc);
            check_kinds(&binding.method.input(), &mut known);
            check_kinds(&binding.method.output(), &mut known);
        }
        assert_eq!(BINDINGS.len(), 55);
        assert!(find("kv/rangestream").is_none());
    }
}
