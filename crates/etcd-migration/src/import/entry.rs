//! Decodes the entries of an etcd log, and converts the requests of older versions.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use etcd_membership::{Change, Member, MemberId};
use etcd_proto::etcdserverpb::{
    AuthUserAddRequest, AuthUserChangePasswordRequest, InternalRaftRequest, Request,
};
use etcd_proto::membershippb::{Attributes, ClusterMemberAttrSetRequest, ClusterVersionSetRequest};
use etcd_proto::raftpb::{self, ConfChange, ConfChangeType, EntryType};
use prost::Message as _;
use serde::Deserialize;

use crate::import::password;
use crate::import::v2_store;

/// A decoded entry of an etcd log.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum EtcdEntry {
    /// An entry without effect.
    Blank,
    /// A membership change, which may be rejected.
    Change(Change),
    /// An encoded [`InternalRaftRequest`].
    Request(Bytes),
}

/// The fields of an [`InternalRaftRequest`] that the import needs. The others are skipped, because
/// a txn may be nested deeper than prost's recursion limit.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ClusterRequest {
    #[prost(message, optional, tag = "1100")]
    user_add: Option<AuthUserAddRequest>,
    #[prost(message, optional, tag = "1103")]
    change_password: Option<AuthUserChangePasswordRequest>,
    #[prost(message, optional, tag = "1300")]
    pub(crate) version: Option<ClusterVersionSetRequest>,
    #[prost(message, optional, tag = "1301")]
    pub(crate) attributes: Option<ClusterMemberAttrSetRequest>,
}

/// Detects a request to the v2 store, which logs up to 3.5 contain.
#[derive(Clone, PartialEq, prost::Message)]
struct MaybeV2 {
    /// Never set in an [`InternalRaftRequest`].
    #[prost(bytes = "bytes", tag = "2")]
    method: Bytes,
}

/// The field that marks a promotion in the context of a conf change.
#[derive(Deserialize)]
struct Promotion {
    #[serde(rename = "isPromote", default)]
    is_promote: bool,
}

impl EtcdEntry {
    /// Reads an entry. The error says what is wrong with it.
    pub(crate) fn decode(entry: &raftpb::Entry) -> Result<EtcdEntry, String> {
        let data = &entry.data;
        match EntryType::try_from(entry.r#type) {
            _ if data.is_empty() => Ok(EtcdEntry::Blank),
            Ok(EntryType::EntryNormal) => request(data, entry.index),
            Ok(EntryType::EntryConfChange) => change(data),
            Ok(EntryType::EntryConfChangeV2) | Err(_) => {
                Err(format!("it is of the type {}, which etcd never writes", entry.r#type))
            }
        }
    }
}

impl ClusterRequest {
    pub(crate) fn of(request: &Bytes) -> Result<ClusterRequest, String> {
        ClusterRequest::decode(request.clone()).map_err(|error| error.to_string())
    }
}

fn request(data: &Bytes, index: u64) -> Result<EtcdEntry, String> {
    let unreadable = |error: prost::DecodeError| format!("invalid request: {error}");
    if !MaybeV2::decode(data.clone()).map_err(unreadable)?.method.is_empty() {
        return v2_request(&Request::decode(data.clone()).map_err(unreadable)?);
    }
    let fields = ClusterRequest::of(data)?;
    let is_plain = |password: &str, hashed: &str| !password.is_empty() && hashed.is_empty();
    let request = match fields {
        ClusterRequest { user_add: Some(mut user), .. }
            if is_plain(&user.password, &user.hashed_password) =>
        {
            user.hashed_password = hashed(&std::mem::take(&mut user.password), &user.name, index)?;
            InternalRaftRequest { auth_user_add: Some(user), ..header(data)? }
        }
        ClusterRequest { change_password: Some(mut user), .. }
            if is_plain(&user.password, &user.hashed_password) =>
        {
            user.hashed_password = hashed(&std::mem::take(&mut user.password), &user.name, index)?;
            InternalRaftRequest { auth_user_change_password: Some(user), ..header(data)? }
        }
        _ => return Ok(EtcdEntry::Request(data.clone())),
    };
    Ok(EtcdEntry::Request(Bytes::from(request.encode_to_vec())))
}

/// Returns a request with only the header and the id of the encoded one.
fn header(data: &Bytes) -> Result<InternalRaftRequest, String> {
    let request = InternalRaftRequest::decode(data.clone()).map_err(|error| error.to_string())?;
    Ok(InternalRaftRequest { header: request.header, id: request.id, ..Default::default() })
}

/// Hashes a password. etcd 3.4 logs plaintext passwords, and each of its members hashes them with
/// its own salt.
fn hashed(password: &str, user: &str, index: u64) -> Result<String, String> {
    password::hash(password, user, index).map(|hash| BASE64_STANDARD.encode(hash))
}

fn change(data: &Bytes) -> Result<EtcdEntry, String> {
    let unreadable =
        |error: &dyn std::fmt::Display| format!("invalid configuration change: {error}");
    let change = ConfChange::decode(data.clone()).map_err(|error| unreadable(&error))?;
    let id = MemberId(change.node_id);
    let member = || {
        let context = change.context.as_deref().unwrap_or_default();
        let member = Member::decode(context).map_err(|error| unreadable(&error))?;
        let promotion: Promotion =
            serde_json::from_slice(context).map_err(|error| unreadable(&error))?;
        Ok::<_, String>((Member { id, ..member }, promotion.is_promote))
    };
    Ok(EtcdEntry::Change(match change.r#type() {
        ConfChangeType::ConfChangeRemoveNode => Change::Remove(id),
        ConfChangeType::ConfChangeUpdateNode => Change::UpdatePeerUrls(id, member()?.0.peer_urls),
        ConfChangeType::ConfChangeAddLearnerNode => {
            Change::Add(Member { is_learner: true, ..member()?.0 })
        }
        ConfChangeType::ConfChangeAddNode => match member()? {
            (_, true) => Change::Promote(id),
            (member, false) => Change::Add(Member { is_learner: false, ..member }),
        },
    }))
}

/// Members up to 3.5 publish themselves and the cluster's version in the v2 store.
fn v2_request(request: &Request) -> Result<EtcdEntry, String> {
    let Request { method, path, val, .. } = request;
    if method == "SYNC" || method == "QGET" {
        return Ok(EtcdEntry::Blank);
    }
    let request = match v2_store::split(path)[..] {
        ["0", "members", id, "attributes"] if method == "PUT" => {
            let id: MemberId = id.parse().map_err(|error| format!("{path}: {error}"))?;
            let attributes: v2_store::Attributes =
                serde_json::from_str(val).map_err(|error| format!("{path}: {error}"))?;
            let client_urls = attributes.client_urls.unwrap_or_default();
            let attributes = Attributes { name: attributes.name, client_urls };
            let member_attributes = Some(attributes);
            let set = ClusterMemberAttrSetRequest { member_id: id.0, member_attributes };
            InternalRaftRequest { cluster_member_attr_set: Some(set), ..Default::default() }
        }
        ["0", "version"] if method == "PUT" => {
            let set = ClusterVersionSetRequest { ver: val.clone() };
            InternalRaftRequest { cluster_version_set: Some(set), ..Default::default() }
        }
        _ => {
            return Err(format!(
                "{method} {path} is a request of the v2 API, which {V2_UNSUPPORTED}"
            ));
        }
    };
    Ok(EtcdEntry::Request(Bytes::from(request.encode_to_vec())))
}

/// The end of the error message for keys of the v2 API: the reason and the remedy.
pub(crate) const V2_UNSUPPORTED: &str = "ended with etcd 3.5: delete its keys with that etcd \
    first, or migrate them to the v3 API, and start it until it has taken a snapshot";

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::PutRequest;

    use super::*;

    fn entry(kind: EntryType, data: Vec<u8>) -> raftpb::Entry {
        raftpb::Entry { r#type: kind.into(), term: 2, index: 7, data: data.into() }
    }

    fn change(kind: ConfChangeType, context: &str) -> Result<EtcdEntry, String> {
        let context = (!context.is_empty()).then(|| Bytes::from(context.to_owned()));
        let change = ConfChange { id: 1, r#type: kind.into(), node_id: 10, context };
        EtcdEntry::decode(&entry(EntryType::EntryConfChange, change.encode_to_vec()))
    }

    fn v2(method: &str, path: &str, val: &str) -> Result<EtcdEntry, String> {
        let request = Request {
            id: 5,
            method: method.to_owned(),
            path: path.to_owned(),
            val: val.to_owned(),
            ..Default::default()
        };
        EtcdEntry::decode(&entry(EntryType::EntryNormal, request.encode_to_vec()))
    }

    #[test]
    fn changes_of_members_are_read() {
        use ConfChangeType::{
            ConfChangeAddLearnerNode, ConfChangeAddNode, ConfChangeRemoveNode, ConfChangeUpdateNode,
        };
        let (id, urls) = (MemberId(10), vec!["http://a:1".to_owned()]);
        let context = r#"{"id":10,"peerURLs":["http://a:1"]}"#;
        let voter = Member::unstarted(id, urls.clone());
        let learner = Member { is_learner: true, ..voter.clone() };
        let promotion = r#"{"id":10,"peerURLs":null,"isPromote":true}"#;
        for (kind, context, expected) in [
            (ConfChangeAddNode, context, Change::Add(voter)),
            (ConfChangeAddLearnerNode, context, Change::Add(learner)),
            (ConfChangeUpdateNode, context, Change::UpdatePeerUrls(id, urls)),
            (ConfChangeRemoveNode, "", Change::Remove(id)),
            (ConfChangeAddNode, promotion, Change::Promote(id)),
        ] {
            assert_eq!(change(kind, context), Ok(EtcdEntry::Change(expected)));
        }
        assert!(change(ConfChangeAddNode, "{").is_err());
    }

    #[test]
    fn v2_store_requests_become_their_v3_equivalents() {
        let attributes = r#"{"name":"m1","clientURLs":["http://a:2"]}"#;
        let Ok(EtcdEntry::Request(request)) = v2("PUT", "/0/members/a/attributes", attributes)
        else {
            panic!("a request");
        };
        let set = ClusterRequest::of(&request).expect("readable").attributes.expect("set");
        let attributes = set.member_attributes.expect("set");
        assert_eq!((set.member_id, &attributes.name[..]), (10, "m1"));
        assert_eq!(attributes.client_urls, ["http://a:2"]);
        let Ok(EtcdEntry::Request(request)) = v2("PUT", "/0/version", "3.5.0") else {
            panic!("a request");
        };
        let set = ClusterRequest::of(&request).expect("readable").version;
        assert_eq!(set.map(|set| set.ver).as_deref(), Some("3.5.0"));
        assert_eq!(v2("SYNC", "", ""), Ok(EtcdEntry::Blank));
        assert!(v2("PUT", "/1/k", "v").is_err_and(|error| error.contains("/1/k")));
    }

    #[test]
    fn passwords_become_hashes_that_all_members_agree_on() {
        let user = AuthUserAddRequest {
            name: "u".to_owned(),
            password: "secret".to_owned(),
            ..Default::default()
        };
        let request = InternalRaftRequest { auth_user_add: Some(user), ..Default::default() };
        let entry = entry(EntryType::EntryNormal, request.encode_to_vec());
        let Ok(EtcdEntry::Request(converted)) = EtcdEntry::decode(&entry) else {
            panic!("a request");
        };
        let user = InternalRaftRequest::decode(converted.clone()).expect("readable").auth_user_add;
        let user = user.expect("set");
        assert_eq!(user.password, "");
        let hash = BASE64_STANDARD.decode(&user.hashed_password).expect("base64");
        assert!(hash.starts_with(b"$2a$10$"));
        assert_eq!(EtcdEntry::decode(&entry), Ok(EtcdEntry::Request(converted)));
    }

    #[test]
    fn any_other_request_stays_as_it_is() {
        let put = PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
        let request = InternalRaftRequest { put: Some(put), ..Default::default() };
        let data = request.encode_to_vec();
        let decoded = EtcdEntry::decode(&entry(EntryType::EntryNormal, data.clone()));
        assert_eq!(decoded, Ok(EtcdEntry::Request(data.into())));
        let blank = EtcdEntry::decode(&entry(EntryType::EntryNormal, Vec::new()));
        assert_eq!(blank, Ok(EtcdEntry::Blank));
    }
}
