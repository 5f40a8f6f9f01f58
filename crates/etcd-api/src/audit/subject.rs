//! What each request names. Values and passwords are left out here.

use bytes::Bytes;
use etcd_audit::{Class, Record};
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_proto::{etcdserverpb as pb, healthpb, historypb, v3electionpb, v3lockpb};

/// A request that can be audited. The routes compile only if every request is one.
pub(crate) trait Subject {
    fn describe(&self, _: &mut Record) {}
}

macro_rules! subjects {
    (|$it:ident, $record:ident| $($($type:ty),+ => $describe:expr;)*) => {$($(
        impl Subject for $type {
            fn describe(&self, $record: &mut Record) {
                let $it = self;
                $describe;
            }
        }
    )+)*};
}

subjects! { |it, record|
    pb::RangeRequest, historypb::ArchivedRangeRequest, historypb::UsageRequest => {
        record.add_range("read", &it.key, &it.range_end);
        record.revision = it.revision;
    };
    historypb::ChangesRequest => record.add_range("read", &it.key, &it.range_end);
    pb::PutRequest => record.add_range("put", &it.key, &Bytes::new());
    pb::DeleteRangeRequest => record.add_range("delete", &it.key, &it.range_end);
    pb::TxnRequest => txn(it, record);
    pb::CompactionRequest, pb::HashKvRequest => record.revision = it.revision;
    pb::LeaseRevokeRequest, pb::LeaseTimeToLiveRequest => id(record, "lease", it.id);
    pb::MemberAddRequest => urls(record, &it.peer_urls);
    pb::MemberUpdateRequest => {
        id(record, "member", it.id);
        urls(record, &it.peer_urls);
    };
    pb::MemberPromoteRequest, pb::MemberRemoveRequest => id(record, "member", it.id);
    pb::MoveLeaderRequest => id(record, "member", it.target_id);
    pb::AlarmRequest => {
        if it.action == i32::from(AlarmAction::Get) {
            record.class = Class::Read;
        }
        text(record, "action", it.action().as_str_name());
        text(record, "alarm", it.alarm().as_str_name());
    };
    pb::DowngradeRequest => {
        text(record, "action", it.action().as_str_name());
        text(record, "version", &it.version);
    };
    pb::AuthenticateRequest, pb::AuthUserAddRequest, pb::AuthUserGetRequest, pb::AuthUserDeleteRequest,
    pb::AuthUserChangePasswordRequest => text(record, "name", &it.name);
    pb::AuthUserGrantRoleRequest => {
        text(record, "name", &it.user);
        text(record, "role", &it.role);
    };
    pb::AuthUserRevokeRoleRequest => {
        text(record, "name", &it.name);
        text(record, "role", &it.role);
    };
    pb::AuthRoleAddRequest => text(record, "role", &it.name);
    pb::AuthRoleGetRequest, pb::AuthRoleDeleteRequest => text(record, "role", &it.role);
    pb::AuthRoleGrantPermissionRequest => {
        text(record, "role", &it.name);
        if let Some(permission) = &it.perm {
            text(record, "permission", permission.perm_type().as_str_name());
            record.add_range("grant", &permission.key, &permission.range_end);
        }
    };
    pb::AuthRoleRevokePermissionRequest => {
        text(record, "role", &it.role);
        record.add_range("revoke", &it.key, &it.range_end);
    };
    pb::TenantLimitRequest => {
        it.prefixes.iter().for_each(|limit| record.add_range("limit", &limit.prefix, &Bytes::new()));
        text(record, "names", &Vec::from_iter(it.users.iter().map(|user| &*user.name)).join(","));
    };
    pb::TenantKeyspaceRequest => keyspace_change(it, record);
    v3lockpb::LockRequest, v3electionpb::CampaignRequest => queue(record, "put", &it.name);
    v3electionpb::LeaderRequest => queue(record, "read", &it.name);
    v3lockpb::UnlockRequest => record.add_range("delete", &it.key, &Bytes::new());
    v3electionpb::ProclaimRequest => leader(record, "put", it.leader.as_ref());
    v3electionpb::ResignRequest => leader(record, "delete", it.leader.as_ref());
}

impl Subject for pb::LeaseGrantRequest {}
impl Subject for pb::LeaseLeasesRequest {}
impl Subject for pb::MemberListRequest {}
impl Subject for pb::DefragmentRequest {}
impl Subject for pb::HashRequest {}
impl Subject for pb::StatusRequest {}
impl Subject for pb::SnapshotRequest {}
impl Subject for pb::AuthEnableRequest {}
impl Subject for pb::AuthDisableRequest {}
impl Subject for pb::AuthStatusRequest {}
impl Subject for pb::AuthRoleListRequest {}
impl Subject for pb::AuthUserListRequest {}
impl Subject for pb::TenantListRequest {}
impl Subject for pb::TenantUpgradeRequest {}
impl Subject for etcd_proto::clientspb::ClientListRequest {}
impl Subject for healthpb::HealthCheckRequest {}
impl Subject for healthpb::HealthListRequest {}
impl Subject for historypb::RevisionAtRequest {}

/// Adds the ranges of both branches. Those of a nested txn belong to the branch that has it.
fn txn(txn: &pb::TxnRequest, record: &mut Record) {
    const THEN: [&str; 3] = ["read", "put", "delete"];
    const ELSE: [&str; 3] = ["else-read", "else-put", "else-delete"];
    record.class = Class::Read;
    let mut pending = vec![(txn, &THEN, &ELSE)];
    while let Some((txn, then, otherwise)) = pending.pop() {
        txn.compare.iter().for_each(|it| record.add_range("compare", &it.key, &it.range_end));
        for (branch, actions @ [read, put, delete]) in
            [(&txn.success, then), (&txn.failure, otherwise)]
        {
            for request in branch.iter().flat_map(|op| &op.request) {
                match request {
                    Request::RequestRange(it) => record.add_range(read, &it.key, &it.range_end),
                    Request::RequestPut(it) => record.add_range(put, &it.key, &Bytes::new()),
                    Request::RequestDeleteRange(it) => {
                        record.add_range(delete, &it.key, &it.range_end)
                    }
                    Request::RequestTxn(nested) => pending.push((nested, actions, actions)),
                }
                if matches!(request, Request::RequestPut(_) | Request::RequestDeleteRange(_)) {
                    record.class = Class::Write;
                }
            }
        }
    }
}

fn keyspace_change(request: &pb::TenantKeyspaceRequest, record: &mut Record) {
    let action = match &request.action {
        Some(Action::Assign(user)) => {
            text(record, "name", &user.name);
            "assign"
        }
        Some(Action::Close(_)) => "close",
        Some(Action::OpenEpoch(_)) => "open",
        Some(Action::Remove(_)) => "remove",
        Some(Action::Grant(_)) => "grant",
        Some(Action::BumpRevision(revision)) => {
            record.revision = *revision;
            "bump"
        }
        None => "",
    };
    text(record, "action", action);
    text(record, "keyspace", &request.prefix);
}

/// Adds the keys of a lock or an election.
fn queue(record: &mut Record, action: &'static str, name: &[u8]) {
    record.add_range(action, &[name, b"/"].concat().into(), &[name, b"0"].concat().into());
}

fn leader(record: &mut Record, action: &'static str, leader: Option<&v3electionpb::LeaderKey>) {
    leader.inspect(|leader| record.add_range(action, &leader.key, &Bytes::new()));
}

fn urls(record: &mut Record, urls: &[String]) {
    // A password would come before an `@`.
    let urls: Vec<_> = urls.iter().filter_map(|url| url.rsplit('@').next()).collect();
    text(record, "peer-urls", &urls.join(","));
}

pub(super) fn id(record: &mut Record, name: &'static str, id: impl std::fmt::LowerHex) {
    record.details.push((name, format!("{id:x}")));
}

fn text(record: &mut Record, name: &'static str, text: &str) {
    record.details.push((name, text.to_owned()));
}
