//! The format `json`: what Go's `encoding/json` makes of the types of etcd's client.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::{authpb, etcdserverpb as pb, historypb, mvccpb};

use super::endpoint::{Health, Reply};

/// A value that can be printed in the format `json`.
pub trait Json {
    /// The JSON text, on one line.
    fn json(&self) -> String;

    /// Appends the same. Types that can be large write in place, so that each level does not copy them again.
    fn append_json(&self, out: &mut String) {
        *out += &self.json();
    }
}

/// The fields of an object, each with a comma before it.
#[derive(Default)]
pub(super) struct Object(pub(super) String);

impl Object {
    fn field(self, name: &str, value: &dyn Json) -> Object {
        self.raw(name, &value.json())
    }

    /// Adds a field unless it has the zero value.
    pub(super) fn optional(mut self, name: &str, value: &dyn Json) -> Object {
        append_optional(&mut self.0, name, value);
        self
    }

    fn raw(mut self, name: &str, json: &str) -> Object {
        self.0.extend([",\"", name, "\":", json]);
        self
    }

    /// Starts with the fields of a header.
    fn header(header: Option<pb::ResponseHeader>) -> Object {
        let header = header.unwrap_or_default();
        Object::default()
            .optional("cluster_id", &header.cluster_id)
            .optional("member_id", &header.member_id)
            .position(header)
    }

    fn position(self, header: pb::ResponseHeader) -> Object {
        self.optional("revision", &header.revision).optional("raft_term", &header.raft_term)
    }

    fn attributes(self, member: &pb::Member) -> Object {
        self.optional("name", &member.name)
            .optional("peerURLs", &member.peer_urls)
            .optional("clientURLs", &member.client_urls)
            .optional("isLearner", &member.is_learner)
    }
}

/// A response of the cluster service with hexadecimal ids.
pub fn hex_members(
    header: pb::ResponseHeader,
    added: Option<&pb::Member>,
    members: &[pb::Member],
) -> String {
    let hex = |id: u64| format!("{id:x}");
    let member =
        |member: &pb::Member| Object::default().field("ID", &hex(member.id)).attributes(member);
    let ids = Object::default()
        .field("cluster_id", &hex(header.cluster_id))
        .field("member_id", &hex(header.member_id));
    Object::default()
        .field("header", &ids.position(header))
        .optional("member", &added.map(member))
        .field("members", &members.iter().map(member).collect::<Vec<_>>())
        .json()
}

/// Appends a comma and a field, unless it has the zero value.
fn append_optional(out: &mut String, name: &str, value: &dyn Json) {
    let start = out.len();
    out.extend([",\"", name, "\":"]);
    let value_start = out.len();
    value.append_json(out);
    if matches!(&out[value_start..], "0" | "false" | "null" | "\"\"") {
        out.truncate(start);
    }
}

/// Appends an object without its empty fields.
fn append_object(out: &mut String, fields: &[(&str, &dyn Json)]) {
    let start = out.len();
    fields.iter().for_each(|(name, value)| append_optional(out, name, *value));
    // The brace takes the place of the first comma.
    out.replace_range(start..out.len().min(start + 1), "{");
    out.push('}');
}

fn append_array(out: &mut String, items: &[impl Json]) {
    out.push('[');
    for (index, item) in items.iter().enumerate() {
        out.push_str(if index == 0 { "" } else { "," });
        item.append_json(out);
    }
    out.push(']');
}

fn array(items: &[impl Json]) -> String {
    let mut out = String::new();
    append_array(&mut out, items);
    out
}

/// Implements [`Json`] for a type that writes in place.
macro_rules! in_place {
    (|$self:ident, $out:ident| $append:expr) => {
        fn json(&self) -> String {
            let mut out = String::new();
            self.append_json(&mut out);
            out
        }

        fn append_json(&$self, $out: &mut String) {
            $append
        }
    };
}

impl Json for Object {
    fn json(&self) -> String {
        format!("{{{}}}", self.0.trim_start_matches(','))
    }
}

impl Json for String {
    fn json(&self) -> String {
        let json = serde_json::Value::from(self.as_str()).to_string();
        // Go escapes what is special in HTML and JavaScript.
        ['<', '>', '&', '\u{2028}', '\u{2029}']
            .into_iter()
            .fold(json, |json, char| json.replace(char, &format!("\\u{:04x}", u32::from(char))))
    }
}

impl Json for Bytes {
    in_place!(|self, out| {
        out.push('"');
        *out += &BASE64_STANDARD.encode(self);
        out.push('"');
    });
}

impl<T: Json> Json for Option<T> {
    in_place!(|self, out| match self {
        Some(value) => value.append_json(out),
        None => out.push_str("null"),
    });
}

impl<T: Json> Json for Vec<T> {
    in_place!(|self, out| match self.is_empty() {
        true => out.push_str("null"),
        false => append_array(out, self),
    });
}

macro_rules! scalars {
    ($($type:ty),*) => {$(
        impl Json for $type {
            fn json(&self) -> String {
                self.to_string()
            }
        }
    )*};
}

scalars!(bool, i32, u32, i64, u64);

/// Messages that omit their empty fields. A field's name in JSON follows it if it differs.
macro_rules! messages {
    ($($type:ty { $($field:ident $($name:literal)?),* })*) => {$(
        impl Json for $type {
            in_place!(|self, out| {
                append_object(out, &[$(([$($name,)? stringify!($field)][0], &self.$field)),*])
            });
        }
    )*};
}

messages! {
    mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease }
    mvccpb::Event { r#type "type", kv, prev_kv }
    historypb::Author { user, certificate, address, revoked_lease, expired_lease }
    historypb::Change { revision, time_micros, author, events }
    historypb::Gap { first_revision, last_revision, reason }
    authpb::Permission { perm_type "permType", key, range_end }
    pb::RangeResponse { header, kvs, more, count }
    pb::PutResponse { header, prev_kv }
    pb::DeleteRangeResponse { header, deleted, prev_kvs }
    pb::TxnResponse { header, succeeded, responses }
    pb::ResponseOp { response "Response" }
    pb::LeaseRevokeResponse { header }
    pb::LeaseStatus { id }
    pb::MemberAddResponse { header, member, members }
    pb::MemberRemoveResponse { header, members }
    pb::MemberUpdateResponse { header, members }
    pb::MemberPromoteResponse { header, members }
    pb::MemberListResponse { header, members }
    pb::AlarmMember { member_id "memberID", alarm }
    pb::AlarmResponse { header, alarms }
    pb::MoveLeaderResponse { header }
    pb::DowngradeResponse { header, version }
    pb::DowngradeInfo { enabled, target_version "targetVersion" }
    pb::HashKvResponse { header, hash, compact_revision, hash_revision }
    pb::StatusResponse {
        header, version, db_size "dbSize", leader, raft_index "raftIndex", raft_term "raftTerm",
        raft_applied_index "raftAppliedIndex", errors, db_size_in_use "dbSizeInUse",
        is_learner "isLearner", storage_version "storageVersion", db_size_quota "dbSizeQuota",
        downgrade_info "downgradeInfo"
    }
    Reply<pb::StatusResponse> { endpoint "Endpoint", response "Status" }
    Reply<pb::HashKvResponse> { endpoint "Endpoint", response "HashKV" }
    pb::AuthStatusResponse { header, enabled, auth_revision "authRevision" }
    pb::AuthUserAddResponse { header }
    pb::AuthUserGetResponse { header, roles }
    pb::AuthUserListResponse { header, users }
    pb::AuthUserDeleteResponse { header }
    pb::AuthUserChangePasswordResponse { header }
    pb::AuthUserGrantRoleResponse { header }
    pb::AuthUserRevokeRoleResponse { header }
    pb::AuthRoleAddResponse { header }
    pb::AuthRoleGetResponse { header, perm }
    pb::AuthRoleListResponse { header, roles }
    pb::AuthRoleDeleteResponse { header }
    pb::AuthRoleGrantPermissionResponse { header }
    pb::AuthRoleRevokePermissionResponse { header }
}

impl Json for pb::ResponseHeader {
    fn json(&self) -> String {
        Object::header(Some(*self)).json()
    }
}

impl Json for pb::Member {
    fn json(&self) -> String {
        Object::default().optional("ID", &self.id).attributes(self).json()
    }
}

impl Json for Response {
    fn json(&self) -> String {
        let (name, response): (_, &dyn Json) = match self {
            Response::ResponseRange(response) => ("response_range", response),
            Response::ResponsePut(response) => ("response_put", response),
            Response::ResponseDeleteRange(response) => ("response_delete_range", response),
            Response::ResponseTxn(response) => ("response_txn", response),
        };
        Object::default().field(name, response).json()
    }
}

impl Json for pb::WatchResponse {
    fn json(&self) -> String {
        Object::default()
            .field("Header", &self.header)
            .field("Events", &self.events)
            .field("CompactRevision", &self.compact_revision)
            .field("Canceled", &self.canceled)
            .field("Created", &self.created)
            .field("CancelReason", &self.cancel_reason)
            .json()
    }
}

impl Json for pb::LeaseGrantResponse {
    fn json(&self) -> String {
        Object::header(self.header)
            .field("ID", &self.id)
            .field("TTL", &self.ttl)
            .field("Error", &self.error)
            .json()
    }
}

impl Json for pb::LeaseKeepAliveResponse {
    fn json(&self) -> String {
        Object::header(self.header).field("ID", &self.id).field("TTL", &self.ttl).json()
    }
}

impl Json for pb::LeaseTimeToLiveResponse {
    fn json(&self) -> String {
        Object::header(self.header)
            .field("id", &self.id)
            .field("ttl", &self.ttl)
            .field("granted-ttl", &self.granted_ttl)
            .field("keys", &self.keys)
            .json()
    }
}

impl Json for pb::LeaseLeasesResponse {
    fn json(&self) -> String {
        Object::header(self.header).raw("leases", &array(&self.leases)).json()
    }
}

impl Json for Health {
    fn json(&self) -> String {
        Object::default()
            .field("endpoint", &self.endpoint)
            .field("health", &self.error.is_empty())
            .field("took", &self.took)
            .optional("error", &self.error)
            .json()
    }
}
