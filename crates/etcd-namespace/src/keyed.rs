//! Where each message of the client API has its keys.

use bytes::Bytes;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::mvccpb::Event;
use etcd_proto::{clientspb, etcdserverpb as pb, healthpb, historypb, v3electionpb, v3lockpb};
use prost::Message as _;

use crate::Namespace;

/// The length of a message takes from one to five bytes, so it gains at most four when a key inside grows.
pub(crate) const MAX_LENGTH_GAIN: usize = 4;

/// A request or a response whose keys can be translated. Messages without keys implement it too, so code that is generic
/// over it does not compile for a new method until that method's messages are listed here.
pub trait Keyed {
    /// Moves the keys of a request into a namespace. Returns an upper bound of the bytes that its encoding gains.
    fn add_prefix(&mut self, _: &Namespace) -> usize {
        0
    }

    /// Removes the prefix from the keys of a response.
    fn strip_prefix(&mut self, _: &Namespace) {}
}

macro_rules! requests {
    (|$it:ident, $namespace:ident| $($($type:ty),+ => $add:expr;)*) => {$($(
        impl Keyed for $type {
            fn add_prefix(&mut self, $namespace: &Namespace) -> usize {
                let $it = self;
                $add
            }
        }
    )+)*};
}

macro_rules! responses {
    (|$it:ident, $namespace:ident| $($type:ty => $strip:expr;)*) => {$(
        impl Keyed for $type {
            fn strip_prefix(&mut self, $namespace: &Namespace) {
                let $it = self;
                $strip;
            }
        }
    )*};
}

macro_rules! untranslated {
    ($($package:ident: $($message:ident)*;)*) => {
        $($(impl Keyed for $package::$message {})*)*

        #[cfg(test)]
        const UNTRANSLATED: &[&str] = &[$($(stringify!($message),)*)*];
    };
}

requests! { |it, namespace|
    historypb::ChangesRequest,
    historypb::ArchivedRangeRequest => namespace.prefix_range(&mut it.key, &mut it.range_end);
    v3lockpb::UnlockRequest => namespace.prefix_key(&mut it.key);
    pb::WatchRequest => match &mut it.request_union {
        Some(RequestUnion::CreateRequest(create)) => create.add_prefix(namespace) + MAX_LENGTH_GAIN,
        _ => 0,
    };
    pb::WatchCreateRequest => prefix_watch(it, namespace);
    historypb::UsageRequest => prefix_usage(it, namespace);
    v3lockpb::LockRequest, v3electionpb::CampaignRequest,
    v3electionpb::LeaderRequest => namespace.prefix_name(&mut it.name);
    v3electionpb::ProclaimRequest, v3electionpb::ResignRequest => {
        it.leader.as_mut().map_or(0, |leader| leader.add_prefix(namespace) + MAX_LENGTH_GAIN)
    };
}

responses! { |it, namespace|
    pb::WatchResponse => strip_events(&mut it.events, namespace);
    pb::LeaseTimeToLiveResponse => it.keys.retain_mut(|key| namespace.strip(key));
    pb::TenantListResponse => strip_tenants(it, namespace);
    historypb::ChangesResponse => {
        for change in &mut it.changes {
            strip_events(&mut change.events, namespace);
        }
    };
    historypb::ArchivedRangeResponse => {
        namespace.strip_all(&mut it.kvs);
        it.deleted_keys.retain_mut(|key| namespace.strip(key));
    };
    historypb::UsageResponse => {
        for sum in it.prefixes.iter_mut().chain(&mut it.heaviest_keys) {
            namespace.strip(&mut sum.name);
        }
        namespace.strip(&mut it.next_key);
    };
    v3lockpb::LockResponse => namespace.strip(&mut it.key);
    v3electionpb::CampaignResponse => {
        if let Some(leader) = &mut it.leader {
            leader.strip_prefix(namespace);
        }
    };
    v3electionpb::LeaderResponse => namespace.strip_all(&mut it.kv);
}

// These have no keys, except for permissions and limits, which name whole keys.
untranslated! {
    pb:
        CompactionRequest CompactionResponse
        LeaseGrantRequest LeaseGrantResponse LeaseRevokeRequest LeaseRevokeResponse
        LeaseKeepAliveRequest LeaseKeepAliveResponse LeaseTimeToLiveRequest
        LeaseLeasesRequest LeaseLeasesResponse
        MemberAddRequest MemberAddResponse MemberRemoveRequest MemberRemoveResponse
        MemberUpdateRequest MemberUpdateResponse MemberListRequest MemberListResponse
        MemberPromoteRequest MemberPromoteResponse
        AlarmRequest AlarmResponse StatusRequest StatusResponse DefragmentRequest DefragmentResponse
        HashRequest HashResponse HashKvRequest HashKvResponse SnapshotRequest SnapshotResponse
        MoveLeaderRequest MoveLeaderResponse DowngradeRequest DowngradeResponse
        AuthEnableRequest AuthEnableResponse AuthDisableRequest AuthDisableResponse
        AuthStatusRequest AuthStatusResponse AuthenticateRequest AuthenticateResponse
        AuthUserAddRequest AuthUserAddResponse AuthUserGetRequest AuthUserGetResponse
        AuthUserListRequest AuthUserListResponse AuthUserDeleteRequest AuthUserDeleteResponse
        AuthUserChangePasswordRequest AuthUserChangePasswordResponse
        AuthUserGrantRoleRequest AuthUserGrantRoleResponse
        AuthUserRevokeRoleRequest AuthUserRevokeRoleResponse
        AuthRoleAddRequest AuthRoleAddResponse AuthRoleGetRequest AuthRoleGetResponse
        AuthRoleListRequest AuthRoleListResponse AuthRoleDeleteRequest AuthRoleDeleteResponse
        AuthRoleGrantPermissionRequest AuthRoleGrantPermissionResponse
        AuthRoleRevokePermissionRequest AuthRoleRevokePermissionResponse
        TenantListRequest TenantLimitRequest TenantLimitResponse
        TenantUpgradeRequest TenantUpgradeResponse TenantKeyspaceRequest TenantKeyspaceResponse;
    clientspb: ClientListRequest ClientListResponse;
    healthpb: HealthCheckRequest HealthCheckResponse HealthListRequest HealthListResponse;
    historypb: RevisionAtRequest RevisionAtResponse;
    v3lockpb: UnlockResponse;
    v3electionpb: ProclaimResponse ResignResponse;
}

impl Keyed for v3electionpb::LeaderKey {
    fn add_prefix(&mut self, namespace: &Namespace) -> usize {
        namespace.prefix_name(&mut self.name) + namespace.prefix_key(&mut self.key)
    }

    fn strip_prefix(&mut self, namespace: &Namespace) {
        namespace.strip(&mut self.name);
        namespace.strip(&mut self.key);
    }
}

/// A member does not refuse the empty key of a watch, but takes it for the least key.
fn prefix_watch(request: &mut pb::WatchCreateRequest, namespace: &Namespace) -> usize {
    let before = request.encoded_len();
    if request.key.is_empty() {
        request.key = Bytes::from_static(b"\0");
    }
    namespace.prefix_range(&mut request.key, &mut request.range_end);
    request.encoded_len() - before
}

/// The slashes of the prefix end no level.
fn prefix_usage(request: &mut historypb::UsageRequest, namespace: &Namespace) -> usize {
    let before = request.encoded_len();
    namespace.prefix_range(&mut request.key, &mut request.range_end);
    request.root_length = request.root_length.saturating_add(namespace.prefix().len() as u32);
    request.encoded_len() - before
}

fn strip_events(events: &mut [Event], namespace: &Namespace) {
    for event in events {
        namespace.strip_all(event.kv.iter_mut().chain(&mut event.prev_kv));
    }
}

/// Keeps only the prefixes inside the namespace, whose own becomes empty, and names no keyspace.
fn strip_tenants(list: &mut pb::TenantListResponse, namespace: &Namespace) {
    if let Some(limits) = &mut list.limits {
        limits.prefixes.retain_mut(|limit| namespace.strip(&mut limit.prefix));
    }
    list.prefixes.retain_mut(|used| namespace.strip(&mut used.prefix));
    list.keyspaces.clear();
    for user in &mut list.users {
        user.keyspace.clear();
        user.keyspace_id = 0;
    }
}

#[cfg(test)]
#[path = "keyed_tests.rs"]
mod tests;
