//! The gRPC methods, and which of them may be retried.

use etcd_namespace::Keyed;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::{clientspb, historypb};
use prost::Message;

/// A path, and the rule for repeating a call.
#[derive(Debug, Clone, Copy)]
pub struct Method {
    pub(crate) path: &'static str,
    pub(crate) kind: Kind,
}

impl Method {
    /// The same method for one attempt, which a member without a leader refuses instead of hanging.
    pub(crate) fn with_leader(self) -> Method {
        let is_duplex = matches!(self.kind, Kind::Duplex | Kind::DuplexWithLeader);
        Method {
            kind: if is_duplex { Kind::DuplexWithLeader } else { Kind::RepeatableWithLeader },
            ..self
        }
    }

    /// Whether a member that is cut off from the others cannot serve this request.
    pub(crate) fn needs_quorum(self, request: &[u8]) -> bool {
        if [pb::RangeRequest::METHOD.path, RANGE_STREAM.path].contains(&self.path) {
            pb::RangeRequest::decode(request).is_ok_and(|range| !range.serializable)
        } else if self.path == pb::MemberListRequest::METHOD.path {
            pb::MemberListRequest::decode(request).is_ok_and(|list| list.linearizable)
        } else {
            ![pb::StatusRequest::METHOD.path, clientspb::ClientListRequest::METHOD.path]
                .contains(&self.path)
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The request is sent again only if it was certainly not executed.
    AtMostOnce,
    /// Executing the request twice does no harm.
    Repeatable,
    /// Like `Repeatable`, but a member without a leader refuses it at once.
    RepeatableWithLeader,
    /// Like `Repeatable`, but also served by a member whose data differ from those of another.
    RepeatableInDispute,
    /// A repeatable stream in both directions.
    Duplex,
    /// Like `Duplex`, but a member without a leader ends it.
    DuplexWithLeader,
}

/// A range in several responses.
pub const RANGE_STREAM: Method =
    Method { path: "/etcdserverpb.KV/RangeStream", kind: Kind::Repeatable };
/// A range that a member serves although its data are disputed.
pub const RANGE_IN_DISPUTE: Method =
    Method { kind: Kind::RepeatableInDispute, ..pb::RangeRequest::METHOD };
/// The download of a snapshot.
pub const SNAPSHOT: Method =
    Method { path: "/etcdserverpb.Maintenance/Snapshot", kind: Kind::Repeatable };
/// Adds a learner that gets its vote once it has caught up.
pub const ADD_AUTO_PROMOTE: Method =
    Method { path: "/etcdserverpb.Learners/MemberAddAutoPromote", kind: Kind::AtMostOnce };
/// The stream of renewals.
pub const KEEP_ALIVE: Method =
    Method { path: "/etcdserverpb.Lease/LeaseKeepAlive", kind: Kind::DuplexWithLeader };
/// A watch.
pub const WATCH: Method = Method { path: "/etcdserverpb.Watch/Watch", kind: Kind::Duplex };
/// A watch that ends when its member has no leader.
pub const WATCH_WITH_LEADER: Method = Method { kind: Kind::DuplexWithLeader, ..WATCH };
pub(crate) const HEALTH: Method =
    Method { path: "/grpc.health.v1.Health/Check", kind: Kind::Repeatable };
pub(crate) const QUORUM_PROBE: Method =
    Method { kind: Kind::RepeatableWithLeader, ..pb::MemberListRequest::METHOD };

/// The request of a method that has one response.
pub trait Unary: Message + Keyed + Clone {
    /// Where it is sent.
    const METHOD: Method;
    /// What it returns.
    type Response: Message + Keyed + Default;
}

impl Unary for clientspb::ClientListRequest {
    const METHOD: Method = Method { path: "/clientspb.Clients/ClientList", kind: Kind::Repeatable };
    type Response = clientspb::ClientListResponse;
}

impl Unary for historypb::ChangesRequest {
    const METHOD: Method = Method { path: "/historypb.History/Changes", kind: Kind::Repeatable };
    type Response = historypb::ChangesResponse;
}

impl Unary for historypb::RevisionAtRequest {
    const METHOD: Method = Method { path: "/historypb.History/RevisionAt", kind: Kind::Repeatable };
    type Response = historypb::RevisionAtResponse;
}

impl Unary for historypb::ArchivedRangeRequest {
    const METHOD: Method =
        Method { path: "/historypb.History/ArchivedRange", kind: Kind::Repeatable };
    type Response = historypb::ArchivedRangeResponse;
}

impl Unary for historypb::UsageRequest {
    const METHOD: Method = Method { path: "/historypb.History/Usage", kind: Kind::Repeatable };
    type Response = historypb::UsageResponse;
}

macro_rules! unary {
    ($($kind:ident $path:literal $request:ident -> $response:ident;)*) => {$(
        impl Unary for pb::$request {
            const METHOD: Method =
                Method { path: concat!("/etcdserverpb.", $path), kind: Kind::$kind };
            type Response = pb::$response;
        }
    )*};
}

unary! {
    Repeatable "KV/Range" RangeRequest -> RangeResponse;
    AtMostOnce "KV/Put" PutRequest -> PutResponse;
    AtMostOnce "KV/DeleteRange" DeleteRangeRequest -> DeleteRangeResponse;
    AtMostOnce "KV/Txn" TxnRequest -> TxnResponse;
    AtMostOnce "KV/Compact" CompactionRequest -> CompactionResponse;
    Repeatable "Lease/LeaseGrant" LeaseGrantRequest -> LeaseGrantResponse;
    Repeatable "Lease/LeaseRevoke" LeaseRevokeRequest -> LeaseRevokeResponse;
    Repeatable "Lease/LeaseTimeToLive" LeaseTimeToLiveRequest -> LeaseTimeToLiveResponse;
    Repeatable "Lease/LeaseLeases" LeaseLeasesRequest -> LeaseLeasesResponse;
    AtMostOnce "Cluster/MemberAdd" MemberAddRequest -> MemberAddResponse;
    AtMostOnce "Cluster/MemberRemove" MemberRemoveRequest -> MemberRemoveResponse;
    AtMostOnce "Cluster/MemberUpdate" MemberUpdateRequest -> MemberUpdateResponse;
    Repeatable "Cluster/MemberList" MemberListRequest -> MemberListResponse;
    AtMostOnce "Cluster/MemberPromote" MemberPromoteRequest -> MemberPromoteResponse;
    Repeatable "Maintenance/Alarm" AlarmRequest -> AlarmResponse;
    Repeatable "Maintenance/Status" StatusRequest -> StatusResponse;
    AtMostOnce "Maintenance/Defragment" DefragmentRequest -> DefragmentResponse;
    Repeatable "Maintenance/HashKV" HashKvRequest -> HashKvResponse;
    Repeatable "Maintenance/MoveLeader" MoveLeaderRequest -> MoveLeaderResponse;
    AtMostOnce "Maintenance/Downgrade" DowngradeRequest -> DowngradeResponse;
    Repeatable "Tenants/TenantList" TenantListRequest -> TenantListResponse;
    Repeatable "Tenants/TenantLimit" TenantLimitRequest -> TenantLimitResponse;
    Repeatable "Tenants/TenantUpgrade" TenantUpgradeRequest -> TenantUpgradeResponse;
    Repeatable "Tenants/TenantKeyspace" TenantKeyspaceRequest -> TenantKeyspaceResponse;
    AtMostOnce "Auth/AuthEnable" AuthEnableRequest -> AuthEnableResponse;
    AtMostOnce "Auth/AuthDisable" AuthDisableRequest -> AuthDisableResponse;
    Repeatable "Auth/AuthStatus" AuthStatusRequest -> AuthStatusResponse;
    Repeatable "Auth/Authenticate" AuthenticateRequest -> AuthenticateResponse;
    AtMostOnce "Auth/UserAdd" AuthUserAddRequest -> AuthUserAddResponse;
    Repeatable "Auth/UserGet" AuthUserGetRequest -> AuthUserGetResponse;
    Repeatable "Auth/UserList" AuthUserListRequest -> AuthUserListResponse;
    AtMostOnce "Auth/UserDelete" AuthUserDeleteRequest -> AuthUserDeleteResponse;
    AtMostOnce "Auth/UserChangePassword"
        AuthUserChangePasswordRequest -> AuthUserChangePasswordResponse;
    AtMostOnce "Auth/UserGrantRole" AuthUserGrantRoleRequest -> AuthUserGrantRoleResponse;
    AtMostOnce "Auth/UserRevokeRole" AuthUserRevokeRoleRequest -> AuthUserRevokeRoleResponse;
    AtMostOnce "Auth/RoleAdd" AuthRoleAddRequest -> AuthRoleAddResponse;
    Repeatable "Auth/RoleGet" AuthRoleGetRequest -> AuthRoleGetResponse;
    Repeatable "Auth/RoleList" AuthRoleListRequest -> AuthRoleListResponse;
    AtMostOnce "Auth/RoleDelete" AuthRoleDeleteRequest -> AuthRoleDeleteResponse;
    AtMostOnce "Auth/RoleGrantPermission"
        AuthRoleGrantPermissionRequest -> AuthRoleGrantPermissionResponse;
    AtMostOnce "Auth/RoleRevokePermission"
        AuthRoleRevokePermissionRequest -> AuthRoleRevokePermissionResponse;
}
