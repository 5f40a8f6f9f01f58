//! Calls every RPC, either with a given token or anonymously.

use bytes::Bytes;
use etcd_proto::clientspb::ClientListRequest;
use etcd_proto::clientspb::clients_client::ClientsClient;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::historypb::history_client::HistoryClient;
use etcd_proto::{historypb, v3electionpb, v3lockpb};
use pb::auth_client::AuthClient;
use pb::cluster_client::ClusterClient;
use pb::kv_client::KvClient;
use pb::learners_client::LearnersClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use pb::request_op::Request as Operation;
use pb::tenants_client::TenantsClient;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// Success, or the status code and message of the error.
pub(crate) type CallResult = Result<(), (Code, String)>;

/// Calls that need no authentication.
pub(crate) const ANONYMOUS_CALLS: &[&str] = &["AuthStatus", "empty Txn"];
/// Calls that any authenticated user may make.
pub(crate) const ANY_USER_CALLS: &[&str] = &[
    "AuthStatus",
    "empty Txn",
    "UserGet of oneself",
    "LeaseGrant",
    "LeaseRevoke",
    "LeaseTimeToLive",
    "LeaseLeases",
    "LeaseKeepAlive",
    "MemberList",
    "Status",
    "RevisionAt",
    "TenantList",
    "Alarm get",
];

pub(crate) fn with_token<T>(token: Option<&str>, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.parse().expect("printable ASCII"));
    }
    request
}

pub(crate) fn outcome<T>(result: Result<Response<T>, Status>) -> CallResult {
    result.map(drop).map_err(|status| (status.code(), status.message().to_owned()))
}

/// Returns the first message of a stream, or the error that ended it.
async fn first_message<T>(
    result: Result<Response<tonic::Streaming<T>>, Status>,
) -> Result<T, Status> {
    let message = result?.into_inner().message().await?;
    message.ok_or_else(|| Status::unknown("the stream ended"))
}

/// Wraps the operation in txns: in the success branch, in the failure branch, and nested.
pub(crate) fn wrapped_in_txns(operation: Operation) -> Vec<pb::TxnRequest> {
    let list = |request: Operation| vec![pb::RequestOp { request: Some(request) }];
    let success = |request| pb::TxnRequest { success: list(request), ..Default::default() };
    let failure = |request| pb::TxnRequest { failure: list(request), ..Default::default() };
    let nested = |txn| Operation::RequestTxn(txn);
    vec![
        success(operation.clone()),
        failure(operation.clone()),
        success(nested(failure(operation.clone()))),
        failure(nested(failure(nested(success(operation))))),
    ]
}

/// A client for all RPCs that sends the same token, or none, with each.
pub(crate) struct Calls<'c> {
    channel: &'c Channel,
    token: Option<&'c str>,
}

macro_rules! calls {
    ($self:ident, $client:ident: $($name:literal $method:ident($message:expr)),* $(,)?) => {
        vec![$((
            $name,
            outcome(
                $client::new($self.channel.clone()).$method(with_token($self.token, $message)).await
            ),
        )),*]
    };
}

impl<'c> Calls<'c> {
    pub(crate) fn new(channel: &'c Channel, token: Option<&'c str>) -> Calls<'c> {
        Calls { channel, token }
    }

    /// Makes every call on a key that only root may access. Returns each call's name and result.
    pub(crate) async fn all(&self) -> Vec<(&'static str, CallResult)> {
        let mut results = self.keys().await;
        results.extend(self.leases().await);
        results.extend(self.members().await);
        results.extend(self.users().await);
        results.extend(self.roles().await);
        results.extend(self.locks().await);
        if etcd_tests::process::server_is_ours() {
            results.extend(self.history().await);
            results.extend(calls!(self, TenantsClient:
                "TenantList" tenant_list(pb::TenantListRequest::default()),
                "TenantLimit" tenant_limit(pb::TenantLimitRequest::default()),
                "TenantUpgrade" tenant_upgrade(pb::TenantUpgradeRequest::default()),
                "TenantKeyspace" tenant_keyspace(pb::TenantKeyspaceRequest::default()),
            ));
            results.extend(
                calls!(self, ClientsClient: "ClientList" client_list(ClientListRequest::default())),
            );
        }
        results
    }

    async fn history(&self) -> Vec<(&'static str, CallResult)> {
        let range = historypb::ArchivedRangeRequest { key: "z".into(), ..Default::default() };
        calls!(self, HistoryClient:
            "Changes" changes(historypb::ChangesRequest { key: "z".into(), ..Default::default() }),
            "RevisionAt" revision_at(historypb::RevisionAtRequest::default()),
            "ArchivedRange" archived_range(range),
            "Usage" usage(historypb::UsageRequest { key: "z".into(), ..Default::default() }),
        )
    }

    async fn keys(&self) -> Vec<(&'static str, CallResult)> {
        let mut results = self.reads("z", "").await;
        results.extend(self.writes("z", "").await);
        results.extend(calls!(self, KvClient:
            "Put" put(pb::PutRequest { key: "z".into(), ..Default::default() }),
            "Compact" compact(pb::CompactionRequest { revision: 2, physical: true }),
            "empty Txn" txn(pb::TxnRequest::default()),
        ));
        results
    }

    /// Reads a key range through every RPC that can read one.
    pub(crate) async fn reads(&self, key: &str, end: &str) -> Vec<(&'static str, CallResult)> {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let (key, range_end) = (bytes(key), bytes(end));
        let range = pb::RangeRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            ..Default::default()
        };
        let local = pb::RangeRequest { serializable: true, ..range.clone() };
        let count = pb::RangeRequest { count_only: true, ..range.clone() };
        let mut results = calls!(self, KvClient:
            "Range" range(range.clone()), "local Range" range(local.clone()),
            "counting Range" range(count),
        );
        let mut client = KvClient::new(self.channel.clone());
        let stream = client.range_stream(with_token(self.token, range.clone())).await;
        results.push(("RangeStream", outcome(first_message(stream).await.map(Response::new))));
        results.push(("Watch", self.watch(key.clone(), range_end.clone()).await));
        for operation in [range, local].map(Operation::RequestRange) {
            for txn in wrapped_in_txns(operation) {
                results.push(("reading Txn", self.txn(txn).await));
            }
        }
        let compare = pb::Compare { key, range_end, ..Default::default() };
        let compare = pb::TxnRequest { compare: vec![compare], ..Default::default() };
        results.push(("comparing Txn", self.txn(compare).await));
        results
    }

    /// Deletes a key range through every RPC that can delete one.
    pub(crate) async fn writes(&self, key: &str, end: &str) -> Vec<(&'static str, CallResult)> {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let (key, range_end) = (bytes(key), bytes(end));
        let delete = pb::DeleteRangeRequest { key, range_end, prev_kv: false };
        let mut results = calls!(self, KvClient: "DeleteRange" delete_range(delete.clone()));
        for txn in wrapped_in_txns(Operation::RequestDeleteRange(delete)) {
            results.push(("deleting Txn", self.txn(txn).await));
        }
        results
    }

    pub(crate) async fn txn(&self, txn: pb::TxnRequest) -> CallResult {
        outcome(KvClient::new(self.channel.clone()).txn(with_token(self.token, txn)).await)
    }

    /// Creates a watch. A rejection arrives as a response on the stream, which stays open.
    async fn watch(&self, key: Bytes, range_end: Bytes) -> CallResult {
        let create = pb::WatchCreateRequest { key, range_end, ..Default::default() };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let request = with_token(self.token, tokio_stream::once(request));
        let stream = WatchClient::new(self.channel.clone()).watch(request).await;
        match first_message(stream).await {
            Ok(response) if response.canceled => {
                let reason = response.cancel_reason;
                let (code, text) = reason.split_once(" desc = ").expect("a status");
                match code.ends_with("PermissionDenied") {
                    true => Err((Code::PermissionDenied, text.to_owned())),
                    false => Err((Code::Unknown, text.to_owned())),
                }
            }
            Ok(_) => Ok(()),
            Err(status) => Err((status.code(), status.message().to_owned())),
        }
    }

    async fn leases(&self) -> Vec<(&'static str, CallResult)> {
        let mut results = calls!(self, LeaseClient:
            "LeaseGrant" lease_grant(pb::LeaseGrantRequest { ttl: 1, id: 0 }),
            "LeaseRevoke" lease_revoke(pb::LeaseRevokeRequest { id: 99 }),
            "LeaseTimeToLive" lease_time_to_live(pb::LeaseTimeToLiveRequest { id: 99, keys: true }),
            "LeaseLeases" lease_leases(pb::LeaseLeasesRequest {}),
        );
        results.push(("LeaseKeepAlive", self.keep_alive(99).await));
        results
    }

    async fn keep_alive(&self, id: i64) -> CallResult {
        let requests = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
        let mut client = LeaseClient::new(self.channel.clone());
        let stream = client.lease_keep_alive(with_token(self.token, requests)).await;
        outcome(first_message(stream).await.map(Response::new))
    }

    /// Makes every call that involves another user's `lease`. The caller may write `key`.
    pub(crate) async fn with_lease(
        &self,
        lease: i64,
        key: &'static str,
    ) -> Vec<(&'static str, CallResult)> {
        let put = pb::PutRequest { key: key.into(), lease, ..Default::default() };
        let mut results = calls!(self, KvClient: "Put" put(put.clone()));
        for txn in wrapped_in_txns(Operation::RequestPut(put)) {
            results.push(("putting Txn", self.txn(txn).await));
        }
        results.extend(calls!(self, LeaseClient:
            "LeaseRevoke" lease_revoke(pb::LeaseRevokeRequest { id: lease }),
            "LeaseTimeToLive" lease_time_to_live(pb::LeaseTimeToLiveRequest { id: lease, keys: true }),
            "LeaseLeases" lease_leases(pb::LeaseLeasesRequest {}),
        ));
        results.push(("LeaseKeepAlive", self.keep_alive(lease).await));
        results
    }

    async fn members(&self) -> Vec<(&'static str, CallResult)> {
        let peer_urls = vec!["http://127.0.0.1:1".to_owned()];
        let add = pb::MemberAddRequest { peer_urls, is_learner: false };
        let alarm = |action, alarm| pb::AlarmRequest { action, member_id: 1, alarm };
        let mut results = calls!(self, ClusterClient:
            "MemberList" member_list(pb::MemberListRequest::default()),
            "MemberAdd" member_add(add.clone()),
            "MemberRemove" member_remove(pb::MemberRemoveRequest { id: 7 }),
            "MemberUpdate" member_update(pb::MemberUpdateRequest { id: 7, peer_urls: vec![] }),
            "MemberPromote" member_promote(pb::MemberPromoteRequest { id: 7 }),
        );
        results.extend(
            calls!(self, LearnersClient: "MemberAddAutoPromote" member_add_auto_promote(add)),
        );
        results.extend(calls!(self, MaintenanceClient:
            "Status" status(pb::StatusRequest {}),
            "Alarm get" alarm(alarm(0, 0)),
            "Alarm activate" alarm(alarm(1, 1)),
            "Alarm deactivate" alarm(alarm(2, 1)),
            "Hash" hash(pb::HashRequest {}),
            "HashKV" hash_kv(pb::HashKvRequest { revision: 0 }),
            "Defragment" defragment(pb::DefragmentRequest {}),
            "MoveLeader" move_leader(pb::MoveLeaderRequest { target_id: 7 }),
            "Downgrade" downgrade(pb::DowngradeRequest { action: 0, version: "3.6".to_owned() }),
        ));
        let mut client = MaintenanceClient::new(self.channel.clone());
        let stream = client.snapshot(with_token(self.token, pb::SnapshotRequest {})).await;
        results.push(("Snapshot", outcome(first_message(stream).await.map(Response::new))));
        results
    }

    async fn users(&self) -> Vec<(&'static str, CallResult)> {
        let new = || "new".to_owned();
        let add = pb::AuthUserAddRequest { name: new(), password: new(), ..Default::default() };
        let root = || "root".to_owned();
        let password = pb::AuthUserChangePasswordRequest {
            name: root(),
            password: new(),
            ..Default::default()
        };
        calls!(self, AuthClient:
            "AuthEnable" auth_enable(pb::AuthEnableRequest {}),
            "AuthDisable" auth_disable(pb::AuthDisableRequest {}),
            "AuthStatus" auth_status(pb::AuthStatusRequest {}),
            "UserAdd" user_add(add),
            "UserGet of oneself" user_get(pb::AuthUserGetRequest { name: "poor".to_owned() }),
            "UserGet" user_get(pb::AuthUserGetRequest { name: root() }),
            "UserList" user_list(pb::AuthUserListRequest {}),
            "UserDelete" user_delete(pb::AuthUserDeleteRequest { name: "ann".to_owned() }),
            "UserChangePassword" user_change_password(password),
            "UserGrantRole" user_grant_role(
                pb::AuthUserGrantRoleRequest { user: "poor".to_owned(), role: root() }),
            "UserRevokeRole" user_revoke_role(
                pb::AuthUserRevokeRoleRequest { name: "ann".to_owned(), role: "r".to_owned() }),
        )
        .into_iter()
        // An anonymous client has no user of its own to get.
        .filter(|(name, _)| *name != "UserGet of oneself" || self.token.is_some())
        .collect()
    }

    async fn roles(&self) -> Vec<(&'static str, CallResult)> {
        let role = || "r".to_owned();
        let perm_type = 2;
        let all = etcd_proto::authpb::Permission {
            perm_type,
            key: Bytes::from_static(b"\0"),
            range_end: Bytes::from_static(b"\0"),
        };
        let grant = pb::AuthRoleGrantPermissionRequest { name: role(), perm: Some(all) };
        let (key, range_end) = ("a".into(), "c".into());
        let revoke = pb::AuthRoleRevokePermissionRequest { role: role(), key, range_end };
        calls!(self, AuthClient:
            "RoleAdd" role_add(pb::AuthRoleAddRequest { name: "new".to_owned() }),
            "RoleGet" role_get(pb::AuthRoleGetRequest { role: role() }),
            "RoleList" role_list(pb::AuthRoleListRequest {}),
            "RoleDelete" role_delete(pb::AuthRoleDeleteRequest { role: role() }),
            "RoleGrantPermission" role_grant_permission(grant),
            "RoleRevokePermission" role_revoke_permission(revoke),
        )
    }

    /// Calls the Lock and Election services, which access keys on behalf of the caller.
    async fn locks(&self) -> Vec<(&'static str, CallResult)> {
        use v3electionpb::election_client::ElectionClient;
        use v3lockpb::lock_client::LockClient;
        let name = || Bytes::from_static(b"z");
        let campaign =
            v3electionpb::CampaignRequest { name: name(), lease: 99, value: Bytes::new() };
        let leader = Some(v3electionpb::LeaderKey { name: name(), key: name(), rev: 1, lease: 99 });
        let proclaim =
            v3electionpb::ProclaimRequest { leader: leader.clone(), value: Bytes::new() };
        let mut results = calls!(self, LockClient:
            "Lock" lock(v3lockpb::LockRequest { name: name(), lease: 99 }),
            "Unlock" unlock(v3lockpb::UnlockRequest { key: name() }),
        );
        results.extend(calls!(self, ElectionClient:
            "Campaign" campaign(campaign),
            "Proclaim" proclaim(proclaim),
            "Leader" leader(v3electionpb::LeaderRequest { name: name() }),
            "Resign" resign(v3electionpb::ResignRequest { leader }),
        ));
        let mut client = ElectionClient::new(self.channel.clone());
        let observe = v3electionpb::LeaderRequest { name: name() };
        let stream = client.observe(with_token(self.token, observe)).await;
        results.push(("Observe", outcome(first_message(stream).await.map(Response::new))));
        results
    }
}
