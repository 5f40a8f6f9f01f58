//! Converts the uncommitted end of this server's log to entries of etcd.
//!
//! Members stop at different positions, and none knows whether its last entries were committed. They
//! keep their terms and indexes, so that etcd decides that by the rules of Raft. An entry of etcd
//! has one request, so an entry with several has no equivalent.

use bytes::Bytes;
use etcd_apply::Views;
use etcd_proto::etcdserverpb::InternalRaftRequest;
use etcd_proto::raftpb;
use etcd_raft::{Entry, Payload, Position};
use prost::Message as _;

/// Returns `None` unless every version of etcd would do with the entry what this server does.
pub(crate) fn convert(entry: &Entry, views: &Views) -> Option<raftpb::Entry> {
    let mut data = Bytes::new();
    match &entry.payload {
        Payload::Blank => {}
        Payload::Membership(_) => return None,
        Payload::Commands(proposals) => {
            for mut command in proposals.iter().map(|proposal| proposal.command.clone()) {
                etcd_apply::take_author(&mut command);
                let request = InternalRaftRequest::decode(command.clone()).ok()?;
                if is_dispensable(&request) {
                    continue;
                }
                let mut request = portable_part(request);
                let is_portable = request.encoded_len() == command.len();
                if !is_portable || !data.is_empty() || !views.prefix_quotas().is_empty() {
                    return None;
                }
                // etcd panics without a header.
                request.header.get_or_insert_default();
                data = request.encode_to_vec().into();
            }
        }
    }
    let Position { term, index } = entry.position;
    Some(raftpb::Entry { r#type: raftpb::EntryType::EntryNormal.into(), term, index, data })
}

/// Whether the request changes only what a start of etcd sets anew.
fn is_dispensable(request: &InternalRaftRequest) -> bool {
    request.cluster_member_attr_set.is_some()
        || request.cluster_version_set.is_some()
        || request.authenticate.is_some()
        || request.auth_status.is_some()
        || request.lease_checkpoint.is_some()
}

fn portable_part(request: InternalRaftRequest) -> InternalRaftRequest {
    InternalRaftRequest {
        header: request.header,
        id: request.id,
        put: request.put,
        delete_range: request.delete_range,
        txn: request.txn,
        compaction: request.compaction,
        lease_grant: request.lease_grant,
        lease_revoke: request.lease_revoke,
        alarm: request.alarm,
        ..InternalRaftRequest::default()
    }
}
