//! The header of responses.
//!
//! A member's gRPC responses add `leader_id`, a field of etcd 3.8, which the JSON API and the proxy must not pass on.
//! So the encoders write a [`Header`] in the place of `ResponseHeader`.

use std::sync::Arc;

use etcd_apply::{Reply, Views};
use etcd_membership::{ClusterId, MemberId};
use etcd_proto::etcdserverpb::ResponseHeader;
use etcd_raft::{Identity, RaftInternals};
use prost::Message as _;
use prost::encoding::uint64;

const LEADER_ID: u32 = 5;
/// The key of the header, which is field 1 of every response.
const HEADER_KEY: u8 = 0x0a;

/// The first field of a response.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Header {
    pub(crate) fields: ResponseHeader,
    pub(crate) leader: Option<u64>,
}

/// Makes the headers of responses.
pub(crate) struct ResponseHeaders {
    raft: RaftInternals<Reply>,
    views: Views,
    cluster_id: ClusterId,
    member_id: MemberId,
    /// Whether all responses have a header, and headers name the leader.
    is_extended: bool,
}

impl ResponseHeaders {
    pub(crate) fn new(
        identity: Identity,
        raft: &RaftInternals<Reply>,
        views: &Views,
        is_extended: bool,
    ) -> Arc<ResponseHeaders> {
        let Identity { cluster: cluster_id, member: member_id } = identity;
        Arc::new(ResponseHeaders {
            raft: raft.clone(),
            views: views.clone(),
            cluster_id,
            member_id,
            is_extended,
        })
    }

    /// Adds the leader that this member knows.
    pub(crate) fn with_leader(&self, fields: ResponseHeader) -> Header {
        Header { fields, leader: self.leader() }
    }

    /// The leader that headers name. The lookup reads the clock and the state of the other members.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.is_extended.then(|| self.raft.leader())?.map(|leader| leader.0)
    }

    /// The header of a response that has none in etcd 3.7.
    pub(crate) fn added_header(&self) -> Option<ResponseHeader> {
        self.complete_header(None).filter(|_| self.is_extended)
    }

    /// The header of a response at `revision`. Its term is that of the last applied entry, not
    /// Raft's current one.
    pub(crate) fn header(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.cluster_id.0,
            member_id: self.member_id.0,
            revision,
            raft_term: self.views.applied().term,
        }
    }

    /// Completes the header of an applied command, which has only a revision.
    pub(crate) fn complete_header(&self, header: Option<ResponseHeader>) -> Option<ResponseHeader> {
        let revision = match header {
            Some(ResponseHeader { revision, .. }) if revision != 0 => revision,
            _ => self.views.mvcc.revision(),
        };
        Some(self.header(revision))
    }
}

impl From<ResponseHeader> for Header {
    fn from(fields: ResponseHeader) -> Header {
        Header { fields, leader: None }
    }
}

impl Header {
    /// The length of the field, whose key and length take one byte each.
    pub(crate) fn field_len(&self) -> usize {
        2 + self.fields.encoded_len()
            + self.leader.map_or(0, |leader| uint64::encoded_len(LEADER_ID, &leader))
    }

    pub(crate) fn put_field(&self, target: &mut impl bytes::BufMut) {
        target.put_slice(&[HEADER_KEY, (self.field_len() - 2) as u8]);
        self.fields.encode_raw(target);
        if let Some(leader) = &self.leader {
            uint64::encode(LEADER_ID, leader, target);
        }
    }
}
