//! The paths of the gRPC methods that the proxy does more with than forward them.

pub(crate) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const RANGE_STREAM: &str = "/etcdserverpb.KV/RangeStream";
pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";
pub(crate) const DELETE_RANGE: &str = "/etcdserverpb.KV/DeleteRange";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";
pub(crate) const WATCH: &str = "/etcdserverpb.Watch/Watch";
pub(crate) const LEASE_GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
pub(crate) const LEASE_REVOKE: &str = "/etcdserverpb.Lease/LeaseRevoke";
pub(crate) const LEASE_KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
pub(crate) const LEASE_TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";
pub(crate) const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
pub(crate) const CHANGES: &str = "/historypb.History/Changes";
pub(crate) const ARCHIVED_RANGE: &str = "/historypb.History/ArchivedRange";
pub(crate) const USAGE: &str = "/historypb.History/Usage";
pub(crate) const TENANT_LIST: &str = "/etcdserverpb.Tenants/TenantList";
pub(crate) const MEMBER_LIST: &str = "/etcdserverpb.Cluster/MemberList";
pub(crate) const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";

/// Whether a forwarded method may change keys, history, or who may read them.
pub(crate) fn outdates_reads(path: &str) -> bool {
    match path.rsplit_once('/') {
        Some((_, "Authenticate" | "AuthStatus" | "Leader")) => false,
        Some(("/etcdserverpb.Auth" | "/v3lockpb.Lock" | "/v3electionpb.Election", _)) => true,
        Some((_, method)) => matches!(method, "Compact" | "LeaseRevoke"),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

    use super::*;

    /// Whether it has a key or the name of a lock, at any depth.
    fn has_key(message: &MessageDescriptor, seen: &mut BTreeSet<String>) -> bool {
        seen.insert(message.full_name().to_owned())
            && message.fields().any(|field| match field.kind() {
                Kind::Bytes => field.name() != "blob",
                Kind::Message(inner) => has_key(&inner, seen),
                _ => false,
            })
    }

    /// A new method with a key fails this test, until the proxy moves that key into the namespace.
    #[test]
    fn every_method_with_a_key_is_translated_unless_etcd_forwards_it() {
        let translated = [
            RANGE,
            RANGE_STREAM,
            PUT,
            DELETE_RANGE,
            TXN,
            WATCH,
            LEASE_TIME_TO_LIVE,
            CHANGES,
            ARCHIVED_RANGE,
            USAGE,
        ];
        let as_in_etcd = ["etcdserverpb.Auth", "v3lockpb.Lock", "v3electionpb.Election"];
        let (pool, mut found) =
            (DescriptorPool::decode(etcd_proto::DESCRIPTORS).unwrap(), BTreeSet::new());
        let of_peers = ["leasepb", "raftpb"];
        let services = pool.services().filter(|it| !of_peers.contains(&it.package_name()));
        // Limits name whole keys, as permissions do.
        let limits = ["etcdserverpb.Tenants", "etcdserverpb.LimitsFiles"];
        let services = services.filter(|it| !limits.contains(&it.full_name()));
        for service in services.filter(|it| !as_in_etcd.contains(&it.full_name())) {
            for method in service.methods() {
                if [method.input(), method.output()]
                    .iter()
                    .any(|it| has_key(it, &mut BTreeSet::new()))
                {
                    found.insert(format!("/{}/{}", service.full_name(), method.name()));
                }
            }
        }
        assert_eq!(found, translated.map(str::to_owned).into());
    }
}
