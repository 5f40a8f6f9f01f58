//! Converts the uncommitted end of this server's log to entries of etcd.
//!
//! Members stop at different positions, and none knows whether its last entries were committed. They
//! keep their terms and indexes, so that etcd decides that by the rules of Raft. An entry of etcd
//! has one request, so an entry with several has no equivalent.
//!
//! A request that this server refuses is left out. Another member may have applied its entry here, while
//! this one will apply it in etcd, whose earlier releases check fewer permissions.

use std::slice;

use bytes::Bytes;
use etcd_apply::{Applier, Refusal, Reply};
use etcd_proto::etcdserverpb::InternalRaftRequest;
use etcd_proto::raftpb;
use etcd_raft::{Applied, Entry, Payload, Position, Proposal, StateMachine as _};
use prost::Message as _;

use crate::Error;
use crate::import::cluster::IMPORTED;

/// Converts the entries that follow the applier's state, and applies them to find out which requests are refused.
/// Returns `None` unless every version of etcd would do with them what this server does.
pub(crate) fn convert(
    entries: &[Entry],
    applier: &mut Applier,
) -> Result<Option<Vec<raftpb::Entry>>, Error> {
    let mut applied = Applied::load(applier.storage())?;
    let mut converted = Vec::new();
    for entry in entries {
        let proposals = match &entry.payload {
            Payload::Blank => &[][..],
            Payload::Commands(proposals) => proposals,
            Payload::Membership(_) => return Ok(None),
        };
        applied.position = entry.position;
        let Position { term, index } = entry.position;
        let replies = applier
            .apply(slice::from_ref(entry), &applied)
            .map_err(|error| etcd_raft::Error::Damaged(format!("entry {index}: {error}")))?;
        let outcomes = proposals.iter().zip(&replies);
        if outcomes.clone().any(|(proposal, reply)| may_have_succeeded_in_etcd(proposal, reply)) {
            return Ok(None);
        }
        let executed = outcomes.filter(|(_, reply)| was_executed(reply));
        let Some(data) = only_request(executed.map(|(proposal, _)| proposal)) else {
            return Ok(None);
        };
        let kind = raftpb::EntryType::EntryNormal.into();
        converted.push(raftpb::Entry { r#type: kind, term, index, data });
    }
    Ok(Some(converted))
}

/// Other members may have applied such a request before the move, or refused it afterwards. Releases up to 0.1.7
/// import it even if it writes.
fn may_have_succeeded_in_etcd(proposal: &Proposal, reply: &Reply) -> bool {
    proposal.id == IMPORTED && matches!(reply, Err(Refusal::Auth(_)))
}

/// A working copy has no quota, so only one refusal can follow an execution.
fn was_executed(reply: &Reply) -> bool {
    reply.as_ref().err().is_none_or(|refusal| *refusal == Refusal::LostResult)
}

/// Encodes the request among `proposals` that etcd needs; empty if it needs none. Returns `None` if it needs several,
/// or one that not all its versions have.
fn only_request<'p>(proposals: impl Iterator<Item = &'p Proposal>) -> Option<Bytes> {
    let mut data = Bytes::new();
    for mut command in proposals.map(|proposal| proposal.command.clone()) {
        etcd_apply::take_author(&mut command);
        let request = InternalRaftRequest::decode(command.clone()).ok()?;
        if is_dispensable(&request) {
            continue;
        }
        let mut request = portable_part(request);
        let is_portable = request.encoded_len() == command.len();
        if !is_portable || !data.is_empty() {
            return None;
        }
        // etcd panics without a header.
        request.header.get_or_insert_default();
        data = request.encode_to_vec().into();
    }
    Some(data)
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
