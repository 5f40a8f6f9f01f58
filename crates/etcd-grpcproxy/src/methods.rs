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
