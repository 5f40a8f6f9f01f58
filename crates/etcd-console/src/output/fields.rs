//! The format `fields`: one line for each field.

use std::fmt::{Display, Write as _};

use etcd_cli::quote;
use etcd_proto::etcdserverpb::{self as pb, response_op::Response};
use etcd_proto::mvccpb::KeyValue;

use super::endpoint::{Health, Reply};
use super::lease_id;

/// A response that can be printed in the format `fields`.
pub trait Fields {
    /// Adds a line for each field, in etcd's order.
    fn write(&self, out: &mut FieldWriter);

    /// Whether etcd's program supports the format for this response.
    fn has_fields(&self) -> bool {
        true
    }
}

/// Collects the lines of a response.
pub struct FieldWriter {
    text: String,
    is_hex: bool,
}

impl FieldWriter {
    pub(super) fn new(is_hex: bool) -> FieldWriter {
        FieldWriter { text: String::new(), is_hex }
    }

    pub(super) fn finish(&mut self) -> String {
        std::mem::take(&mut self.text)
    }

    pub(super) fn add(&mut self, response: &dyn Fields) -> &mut Self {
        response.write(self);
        self
    }

    pub(super) fn header(&mut self, header: Option<pb::ResponseHeader>) -> &mut Self {
        let header = header.unwrap_or_default();
        self.id("ClusterID", header.cluster_id).id("MemberID", header.member_id);
        if header.revision > 0 {
            self.field("Revision", header.revision);
        }
        self.field("RaftTerm", header.raft_term)
    }

    pub(super) fn pairs(&mut self, prefix: &str, kvs: &[KeyValue]) -> &mut Self {
        let name = |name| format!("{prefix}{name}");
        for kv in kvs {
            self.field(&name("Key"), quote(&kv.key))
                .field(&name("CreateRevision"), kv.create_revision)
                .field(&name("ModRevision"), kv.mod_revision)
                .field(&name("Version"), kv.version)
                .field(&name("Value"), quote(&kv.value))
                .lease(&name("Lease"), kv.lease);
        }
        self
    }

    pub(super) fn totals(&mut self, range: &pb::RangeResponse) -> &mut Self {
        self.field("More", range.more).field("Count", range.count)
    }

    fn field(&mut self, name: &str, value: impl Display) -> &mut Self {
        writeln!(self.text, "\"{name}\" : {value}").expect("writing to a string cannot fail");
        self
    }

    fn each(&mut self, name: &str, values: &[impl AsRef<[u8]>]) -> &mut Self {
        values.iter().fold(self, |out, value| out.field(name, quote(value)))
    }

    fn id(&mut self, name: &str, id: u64) -> &mut Self {
        if self.is_hex { self.field(name, format!("{id:x}")) } else { self.field(name, id) }
    }

    fn lease(&mut self, name: &str, id: i64) -> &mut Self {
        if self.is_hex { self.field(name, lease_id(id)) } else { self.field(name, id) }
    }

    fn end_item(&mut self) {
        self.text.push('\n');
    }
}

macro_rules! unsupported {
    ($($type:ident)*) => {$(
        impl Fields for pb::$type {
            fn write(&self, _: &mut FieldWriter) {}

            fn has_fields(&self) -> bool {
                false
            }
        }
    )*};
}

unsupported! {
    MemberAddResponse MemberRemoveResponse MemberUpdateResponse MemberPromoteResponse
    MoveLeaderResponse DowngradeResponse AuthStatusResponse AuthUserGetResponse AuthUserListResponse
}

macro_rules! header_only {
    ($($type:ident)*) => {$(
        impl Fields for pb::$type {
            fn write(&self, out: &mut FieldWriter) {
                out.header(self.header);
            }
        }
    )*};
}

header_only! {
    LeaseRevokeResponse AuthRoleAddResponse AuthRoleDeleteResponse AuthRoleGrantPermissionResponse
    AuthRoleRevokePermissionResponse AuthUserAddResponse AuthUserChangePasswordResponse
    AuthUserGrantRoleResponse AuthUserRevokeRoleResponse AuthUserDeleteResponse
}

impl<T: Fields> Fields for Vec<T> {
    fn write(&self, out: &mut FieldWriter) {
        for item in self {
            out.add(item).end_item();
        }
    }
}

impl Fields for pb::RangeResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header).pairs("", &self.kvs).totals(self);
    }
}

impl Fields for pb::PutResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header).pairs("Prev", self.prev_kv.as_slice());
    }
}

impl Fields for pb::DeleteRangeResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header).field("Deleted", self.deleted).pairs("Prev", &self.prev_kvs);
    }
}

impl Fields for pb::TxnResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header).field("Succeeded", self.succeeded);
        for response in self.responses.iter().flat_map(|op| &op.response) {
            match response {
                Response::ResponseRange(response) => response.write(out),
                Response::ResponsePut(response) => response.write(out),
                Response::ResponseDeleteRange(response) => response.write(out),
                Response::ResponseTxn(response) => response.write(out),
            }
        }
    }
}

impl Fields for pb::WatchResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header);
        for event in &self.events {
            out.field("Type", event.r#type().as_str_name())
                .pairs("Prev", event.prev_kv.as_slice())
                .pairs("", event.kv.as_slice());
        }
    }
}

impl Fields for pb::LeaseGrantResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header).lease("ID", self.id).field("TTL", self.ttl);
    }
}

impl Fields for pb::LeaseKeepAliveResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header).lease("ID", self.id).field("TTL", self.ttl);
    }
}

impl Fields for pb::LeaseTimeToLiveResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header)
            .lease("ID", self.id)
            .field("TTL", self.ttl)
            .field("GrantedTTL", self.granted_ttl)
            .each("Key", &self.keys);
    }
}

impl Fields for pb::LeaseLeasesResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header);
        for lease in &self.leases {
            out.lease("ID", lease.id);
        }
    }
}

impl Fields for pb::MemberListResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header);
        for member in &self.members {
            out.id("ID", member.id)
                .field("Name", quote(&member.name))
                .each("PeerURL", &member.peer_urls)
                .each("ClientURL", &member.client_urls)
                .field("IsLearner", member.is_learner)
                .end_item();
        }
    }
}

impl Fields for pb::AlarmResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header);
        for alarm in &self.alarms {
            out.id("MemberID", alarm.member_id)
                .field("AlarmType", alarm.alarm().as_str_name())
                .end_item();
        }
    }
}

impl Fields for pb::AuthRoleGetResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header);
        for permission in &self.perm {
            out.field("PermType", format!(" {}", permission.perm_type().as_str_name()))
                .field("Key", quote(&permission.key))
                .field("RangeEnd", quote(&permission.range_end));
        }
    }
}

impl Fields for pb::AuthRoleListResponse {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.header);
        let roles: String = self.roles.iter().map(|role| format!(" {}", quote(role))).collect();
        out.text += &format!("\"Roles\" :{roles}\n");
    }
}

impl Fields for Health {
    fn write(&self, out: &mut FieldWriter) {
        out.field("Endpoint", quote(&self.endpoint))
            .field("Health", self.error.is_empty())
            .field("Took", &self.took)
            .field("Error", &self.error);
    }
}

impl Fields for Reply<pb::HashKvResponse> {
    fn write(&self, out: &mut FieldWriter) {
        out.header(self.response.header)
            .field("Endpoint", quote(&self.endpoint))
            .field("Hash", self.response.hash)
            .field("HashRevision", self.response.hash_revision);
    }
}

impl Fields for Reply<pb::StatusResponse> {
    fn write(&self, out: &mut FieldWriter) {
        let status = &self.response;
        let downgrade = status.downgrade_info.clone().unwrap_or_default();
        out.header(status.header)
            .field("Version", quote(&status.version))
            .field("StorageVersion", quote(&status.storage_version))
            .field("DBSize", status.db_size)
            .field("DBSizeInUse", status.db_size_in_use)
            .field("DBSizeQuota", status.db_size_quota)
            .field("Leader", status.leader)
            .field("IsLearner", status.is_learner)
            .field("RaftIndex", status.raft_index)
            .field("RaftAppliedIndex", status.raft_applied_index)
            .field("Errors", format!("[{}]", status.errors.join(" ")))
            .field("Endpoint", quote(&self.endpoint))
            .field("DowngradeTargetVersion", quote(&downgrade.target_version))
            .field("DowngradeEnabled", downgrade.enabled);
    }
}
