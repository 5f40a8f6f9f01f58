//! Which rare methods wait for the rates of tenants. The others pass the pipeline in their handlers, since locks and
//! elections call those too.

use etcd_proto::{clientspb, etcdserverpb as pb, healthpb, historypb, v3electionpb, v3lockpb};

use crate::Error;
use crate::admission::accounting::Admission;
use crate::call::caller::Caller;

/// What a call waits for before its handler runs.
pub(super) enum Rate<'r> {
    Exempt,
    /// The rates of the user.
    OfUser,
    /// Those of the user and of this key's prefix, for a response that may be large.
    OfKey(&'r [u8]),
}

impl Rate<'_> {
    pub(super) async fn wait(self, admission: &Admission, caller: &Caller) -> Result<(), Error> {
        match self {
            Rate::Exempt => Ok(()),
            Rate::OfUser => admission.throttle(caller, b"", |_| Some(0)).await,
            // The handler refuses an empty key.
            Rate::OfKey([]) => Ok(()),
            Rate::OfKey(key) => admission.throttle(caller, key, |_| None).await,
        }
    }
}

/// The request of a rare method. The routes compile only if every such request is one.
pub(super) trait Rated {
    fn rate<'r>(&'r self, caller: &'r Caller) -> Rate<'r>;
}

macro_rules! rates {
    (|$it:ident, $caller:ident| $($($type:ty),+ => $rate:expr;)*) => {$($(
        impl Rated for $type {
            fn rate<'r>(&'r self, $caller: &'r Caller) -> Rate<'r> {
                let $it = self;
                $rate
            }
        }
    )+)*};
}

rates! { |it, _caller|
    historypb::ChangesRequest, historypb::ArchivedRangeRequest, historypb::UsageRequest => Rate::OfKey(&it.key);
}

rates! { |_it, caller|
    // Only a tenant's snapshot has rates. That of the cluster needs root.
    pb::SnapshotRequest => caller.scope().map_or(Rate::Exempt, |scope| Rate::OfKey(scope.prefix.as_bytes()));
}

rates! { |_it, _caller|
    historypb::RevisionAtRequest, pb::TenantListRequest => Rate::OfUser;

    // Each of their grants, reads and writes passes the pipeline.
    pb::LeaseGrantRequest, v3lockpb::LockRequest, v3lockpb::UnlockRequest, v3electionpb::CampaignRequest,
    v3electionpb::LeaderRequest, v3electionpb::ProclaimRequest, v3electionpb::ResignRequest => Rate::Exempt;

    // A tenant needs these to get below its limits, and to keep its leases.
    pb::CompactionRequest, pb::LeaseRevokeRequest, pb::LeaseLeasesRequest, pb::LeaseTimeToLiveRequest => Rate::Exempt;

    // An operator needs these in an overloaded cluster.
    pb::MemberAddRequest, pb::MemberListRequest, pb::MemberPromoteRequest, pb::MemberRemoveRequest,
    pb::MemberUpdateRequest, pb::AlarmRequest, pb::DefragmentRequest, pb::DowngradeRequest, pb::HashRequest,
    pb::HashKvRequest, pb::MoveLeaderRequest, pb::StatusRequest, pb::TenantKeyspaceRequest, pb::TenantLimitRequest,
    pb::TenantUpgradeRequest, clientspb::ClientListRequest, healthpb::HealthCheckRequest, healthpb::HealthListRequest,
    pb::AuthDisableRequest, pb::AuthEnableRequest, pb::AuthStatusRequest, pb::AuthenticateRequest,
    pb::AuthRoleAddRequest, pb::AuthRoleDeleteRequest, pb::AuthRoleGetRequest, pb::AuthRoleGrantPermissionRequest,
    pb::AuthRoleListRequest, pb::AuthRoleRevokePermissionRequest, pb::AuthUserAddRequest,
    pb::AuthUserChangePasswordRequest, pb::AuthUserDeleteRequest, pb::AuthUserGetRequest,
    pb::AuthUserGrantRoleRequest, pb::AuthUserListRequest, pb::AuthUserRevokeRoleRequest => Rate::Exempt;
}
