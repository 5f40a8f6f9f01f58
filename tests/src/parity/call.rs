//! Calls of the services other than KV: users and roles, leases, locks, elections, alarms.
//!
//! Ids that each server picks itself, and revisions that come from an earlier response, are
//! placeholders: see the modules `id_map` and `pair::concurrency`.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::{v3electionpb, v3lockpb};

/// Declares the calls, each with its name in statistics and scripts.
macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident $(($($message:ty),+))? = $kind:literal,)*) => {
        /// A call with its message.
        #[derive(Debug, Clone, PartialEq)]
        #[expect(missing_docs, reason = "each is named like its RPC")]
        pub enum Call {
            $($(#[$doc])* $name $(($($message),+))?,)*
        }

        impl Call {
            /// The call's name in statistics and scripts.
            pub fn kind(&self) -> &'static str {
                match self {
                    $(Call::$name { .. } => $kind,)*
                }
            }
        }
    };
}

calls! {
    LeaseGrant(pb::LeaseGrantRequest) = "lease_grant",
    LeaseRevoke(pb::LeaseRevokeRequest) = "lease_revoke",
    /// One message on a stream of its own.
    LeaseKeepAlive(pb::LeaseKeepAliveRequest) = "lease_keep_alive",
    LeaseTimeToLive(pb::LeaseTimeToLiveRequest) = "lease_time_to_live",
    LeaseLeases = "leases",
    AuthEnable = "auth_enable",
    AuthDisable = "auth_disable",
    AuthStatus = "auth_status",
    /// Stores the token in the slot with this index, if that slot exists.
    Authenticate(usize, pb::AuthenticateRequest) = "authenticate",
    UserAdd(pb::AuthUserAddRequest) = "user_add",
    UserGet(pb::AuthUserGetRequest) = "user_get",
    UserList = "user_list",
    UserDelete(pb::AuthUserDeleteRequest) = "user_delete",
    UserChangePassword(pb::AuthUserChangePasswordRequest) = "user_change_password",
    UserGrantRole(pb::AuthUserGrantRoleRequest) = "user_grant_role",
    UserRevokeRole(pb::AuthUserRevokeRoleRequest) = "user_revoke_role",
    RoleAdd(pb::AuthRoleAddRequest) = "role_add",
    RoleGet(pb::AuthRoleGetRequest) = "role_get",
    RoleList = "role_list",
    RoleDelete(pb::AuthRoleDeleteRequest) = "role_delete",
    RoleGrantPermission(pb::AuthRoleGrantPermissionRequest) = "role_grant_permission",
    RoleRevokePermission(pb::AuthRoleRevokePermissionRequest) = "role_revoke_permission",
    /// Blocks while another lease holds the lock.
    Lock(v3lockpb::LockRequest) = "lock",
    Unlock(v3lockpb::UnlockRequest) = "unlock",
    /// Blocks while another candidate leads.
    Campaign(v3electionpb::CampaignRequest) = "campaign",
    Proclaim(v3electionpb::ProclaimRequest) = "proclaim",
    Leader(v3electionpb::LeaderRequest) = "leader",
    /// Only the first response is compared.
    Observe(v3electionpb::LeaderRequest) = "observe",
    Resign(v3electionpb::ResignRequest) = "resign",
    Alarm(pb::AlarmRequest) = "alarm",
    /// Only the header, the alarms and the learner flag are compared.
    Status = "status",
    /// Only success or failure is compared.
    MemberList = "member_list",
}

impl Call {
    /// Whether the call is served from the local state of the member or the leader.
    pub(crate) fn is_local(&self) -> bool {
        matches!(
            self,
            Call::LeaseKeepAlive(_)
                | Call::LeaseTimeToLive(_)
                | Call::LeaseLeases
                | Call::Status
                | Call::MemberList
        )
    }

    /// Whether the call is forwarded to the leader.
    pub(crate) fn is_served_by_leader(&self) -> bool {
        matches!(self, Call::LeaseKeepAlive(_) | Call::LeaseTimeToLive(_))
    }

    /// Whether the call may change the replicated state.
    pub(crate) fn is_write(&self) -> bool {
        !self.is_local() && !matches!(self, Call::AuthStatus | Call::Leader(_) | Call::Observe(_))
    }

    /// Whether the call is about leases, locks or elections, which a keyspace has of its own.
    pub(crate) fn is_served_in_keyspace(&self) -> bool {
        matches!(
            self,
            Call::LeaseGrant(_)
                | Call::LeaseRevoke(_)
                | Call::LeaseKeepAlive(_)
                | Call::LeaseTimeToLive(_)
                | Call::LeaseLeases
                | Call::Lock(_)
                | Call::Unlock(_)
                | Call::Campaign(_)
                | Call::Proclaim(_)
                | Call::Leader(_)
                | Call::Observe(_)
                | Call::Resign(_)
        )
    }

    /// Whether a successful call changes users or roles, or enables or disables authentication.
    pub(crate) fn changes_permissions(&self) -> bool {
        matches!(
            self,
            Call::AuthEnable
                | Call::AuthDisable
                | Call::UserAdd(_)
                | Call::UserDelete(_)
                | Call::UserChangePassword(_)
                | Call::UserGrantRole(_)
                | Call::UserRevokeRole(_)
                | Call::RoleAdd(_)
                | Call::RoleDelete(_)
                | Call::RoleGrantPermission(_)
                | Call::RoleRevokePermission(_)
        )
    }
}
