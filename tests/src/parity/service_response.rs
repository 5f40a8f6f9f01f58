//! Calls the services other than KV, and holds their responses.

use super::call::Call;
use super::caller::with_token;
use super::rpc_error::RpcError;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3electionpb::{self as election, election_client::ElectionClient};
use etcd_proto::v3lockpb::{self as lock, lock_client::LockClient};
use pb::auth_client::AuthClient;
use pb::cluster_client::ClusterClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use std::fmt::Debug;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Declares the responses, each of which has a header.
macro_rules! service_responses {
    ($($name:ident($response:ty),)*) => {
        /// The response of a service other than KV. Each variant is named like its RPC.
        #[derive(Debug, Clone, PartialEq)]
        #[expect(missing_docs, reason = "each is named like its RPC")]
        pub enum ServiceResponse {
            $($name($response),)*
            /// A response without server-picked values: the header, and the `Debug` text of the
            /// rest.
            Plain(Option<pb::ResponseHeader>, String),
        }

        impl ServiceResponse {
            pub(crate) fn header(&self) -> Option<&pb::ResponseHeader> {
                match self {
                    $(ServiceResponse::$name(response) => response.header.as_ref(),)*
                    ServiceResponse::Plain(header, _) => header.as_ref(),
                }
            }

            pub(crate) fn header_mut(&mut self) -> Option<&mut pb::ResponseHeader> {
                match self {
                    $(ServiceResponse::$name(response) => response.header.as_mut(),)*
                    ServiceResponse::Plain(header, _) => header.as_mut(),
                }
            }
        }
    };
}

service_responses! {
    LeaseGrant(pb::LeaseGrantResponse),
    LeaseKeepAlive(pb::LeaseKeepAliveResponse),
    LeaseTimeToLive(pb::LeaseTimeToLiveResponse),
    LeaseLeases(pb::LeaseLeasesResponse),
    Authenticate(pb::AuthenticateResponse),
    Lock(lock::LockResponse),
    Campaign(election::CampaignResponse),
    Leader(election::LeaderResponse),
    Alarm(pb::AlarmResponse),
    RoleGet(pb::AuthRoleGetResponse),
    Status(pb::StatusResponse),
}

/// Calls a method with a token.
macro_rules! rpc {
    ($client:ident.$method:ident($message:expr), $channel:ident, $token:ident) => {
        $client::new($channel.clone()).$method(with_token($token, $message)).await?.into_inner()
    };
}

/// Calls a method whose response has no values that each server picks itself.
macro_rules! plain {
    ($($rpc:tt)*) => {{
        let mut response = rpc!($($rpc)*);
        let header = response.header.take();
        Ok(plain_response(header, &response))
    }};
}

/// Calls a server.
pub(crate) async fn call_service(
    call: &Call,
    channel: &Channel,
    token: Option<&str>,
) -> Result<ServiceResponse, RpcError> {
    let called = match call {
        Call::LeaseGrant(_)
        | Call::LeaseRevoke(_)
        | Call::LeaseKeepAlive(_)
        | Call::LeaseTimeToLive(_)
        | Call::LeaseLeases => leases(call, channel, token).await,
        Call::Lock(_)
        | Call::Unlock(_)
        | Call::Campaign(_)
        | Call::Proclaim(_)
        | Call::Leader(_)
        | Call::Observe(_)
        | Call::Resign(_) => concurrency(call, channel, token).await,
        Call::Alarm(_) | Call::Status | Call::MemberList => members(call, channel, token).await,
        Call::RoleAdd(_)
        | Call::RoleGet(_)
        | Call::RoleList
        | Call::RoleDelete(_)
        | Call::RoleGrantPermission(_)
        | Call::RoleRevokePermission(_) => roles(call, channel, token).await,
        _ => users(call, channel, token).await,
    };
    let mut response = called?;
    response.header_mut().map(anonymise);
    Ok(response)
}

/// Replaces a header's ids and term, which differ between servers, by whether they are set.
pub(crate) fn anonymise(header: &mut pb::ResponseHeader) {
    header.cluster_id = u64::from(header.cluster_id != 0);
    header.member_id = u64::from(header.member_id != 0);
    header.raft_term = u64::from(header.raft_term != 0);
}

fn plain_response(header: Option<pb::ResponseHeader>, response: &impl Debug) -> ServiceResponse {
    ServiceResponse::Plain(header, format!("{response:?}"))
}

fn empty_stream_error() -> Status {
    Status::new(Code::Ok, "(the stream ended without a response)")
}

async fn leases(
    call: &Call,
    channel: &Channel,
    token: Option<&str>,
) -> Result<ServiceResponse, Status> {
    match call.clone() {
        Call::LeaseGrant(request) => {
            Ok(ServiceResponse::LeaseGrant(rpc!(LeaseClient.lease_grant(request), channel, token)))
        }
        Call::LeaseRevoke(request) => plain!(LeaseClient.lease_revoke(request), channel, token),
        Call::LeaseKeepAlive(request) => {
            let requests = tokio_stream::once(request);
            let mut stream = rpc!(LeaseClient.lease_keep_alive(requests), channel, token);
            Ok(ServiceResponse::LeaseKeepAlive(
                stream.message().await?.ok_or_else(empty_stream_error)?,
            ))
        }
        Call::LeaseTimeToLive(request) => {
            let response = rpc!(LeaseClient.lease_time_to_live(request), channel, token);
            Ok(ServiceResponse::LeaseTimeToLive(response))
        }
        Call::LeaseLeases => {
            let request = pb::LeaseLeasesRequest {};
            Ok(ServiceResponse::LeaseLeases(rpc!(
                LeaseClient.lease_leases(request),
                channel,
                token
            )))
        }
        _ => unreachable!("not a lease call"),
    }
}

async fn users(
    call: &Call,
    channel: &Channel,
    token: Option<&str>,
) -> Result<ServiceResponse, Status> {
    match call.clone() {
        Call::AuthEnable => {
            plain!(AuthClient.auth_enable(pb::AuthEnableRequest {}), channel, token)
        }
        Call::AuthDisable => {
            plain!(AuthClient.auth_disable(pb::AuthDisableRequest {}), channel, token)
        }
        Call::AuthStatus => {
            plain!(AuthClient.auth_status(pb::AuthStatusRequest {}), channel, token)
        }
        Call::Authenticate(_, request) => Ok(ServiceResponse::Authenticate(rpc!(
            AuthClient.authenticate(request),
            channel,
            token
        ))),
        Call::UserAdd(request) => plain!(AuthClient.user_add(request), channel, token),
        Call::UserGet(request) => plain!(AuthClient.user_get(request), channel, token),
        Call::UserList => {
            plain!(AuthClient.user_list(pb::AuthUserListRequest {}), channel, token)
        }
        Call::UserDelete(request) => plain!(AuthClient.user_delete(request), channel, token),
        Call::UserChangePassword(request) => {
            plain!(AuthClient.user_change_password(request), channel, token)
        }
        Call::UserGrantRole(request) => {
            plain!(AuthClient.user_grant_role(request), channel, token)
        }
        Call::UserRevokeRole(request) => {
            plain!(AuthClient.user_revoke_role(request), channel, token)
        }
        _ => unreachable!("not a user call"),
    }
}

async fn roles(
    call: &Call,
    channel: &Channel,
    token: Option<&str>,
) -> Result<ServiceResponse, Status> {
    match call.clone() {
        Call::RoleAdd(request) => plain!(AuthClient.role_add(request), channel, token),
        Call::RoleGet(request) => {
            Ok(ServiceResponse::RoleGet(rpc!(AuthClient.role_get(request), channel, token)))
        }
        Call::RoleList => {
            plain!(AuthClient.role_list(pb::AuthRoleListRequest {}), channel, token)
        }
        Call::RoleDelete(request) => plain!(AuthClient.role_delete(request), channel, token),
        Call::RoleGrantPermission(request) => {
            plain!(AuthClient.role_grant_permission(request), channel, token)
        }
        Call::RoleRevokePermission(request) => {
            plain!(AuthClient.role_revoke_permission(request), channel, token)
        }
        _ => unreachable!("not a role call"),
    }
}

async fn concurrency(
    call: &Call,
    channel: &Channel,
    token: Option<&str>,
) -> Result<ServiceResponse, Status> {
    match call.clone() {
        Call::Lock(request) => {
            Ok(ServiceResponse::Lock(rpc!(LockClient.lock(request), channel, token)))
        }
        Call::Unlock(request) => plain!(LockClient.unlock(request), channel, token),
        Call::Campaign(request) => {
            Ok(ServiceResponse::Campaign(rpc!(ElectionClient.campaign(request), channel, token)))
        }
        Call::Proclaim(request) => plain!(ElectionClient.proclaim(request), channel, token),
        Call::Leader(request) => {
            Ok(ServiceResponse::Leader(rpc!(ElectionClient.leader(request), channel, token)))
        }
        Call::Observe(request) => {
            let mut stream = rpc!(ElectionClient.observe(request), channel, token);
            Ok(ServiceResponse::Leader(stream.message().await?.ok_or_else(empty_stream_error)?))
        }
        Call::Resign(request) => plain!(ElectionClient.resign(request), channel, token),
        _ => unreachable!("not a lock or election call"),
    }
}

async fn members(
    call: &Call,
    channel: &Channel,
    token: Option<&str>,
) -> Result<ServiceResponse, Status> {
    match call.clone() {
        Call::Alarm(request) => {
            Ok(ServiceResponse::Alarm(rpc!(MaintenanceClient.alarm(request), channel, token)))
        }
        Call::Status => {
            let response = rpc!(MaintenanceClient.status(pb::StatusRequest {}), channel, token);
            // The other fields are sizes and positions in the log, which differ between servers.
            let pb::StatusResponse { header, errors, is_learner, .. } = response;
            let status = pb::StatusResponse { header, errors, is_learner, ..Default::default() };
            Ok(ServiceResponse::Status(status))
        }
        Call::MemberList => {
            let request = pb::MemberListRequest { linearizable: false };
            rpc!(ClusterClient.member_list(request), channel, token);
            Ok(ServiceResponse::Plain(None, String::new()))
        }
        _ => unreachable!("not an alarm, status or member call"),
    }
}
