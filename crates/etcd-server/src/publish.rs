//! Publishes the attributes of a member to its cluster, and waits until it is a voter.

use std::time::Duration;

use bytes::Bytes;
use etcd_apply::Reply;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::InternalRaftRequest;
use etcd_proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use etcd_raft::RaftInternals;
use prost::Message as _;
use tokio::time::Instant;

/// The pause after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The timeout doubles with each attempt, up to this many request timeouts. On a slow disk, every
/// commit may take longer than one request timeout.
const MAX_TIMEOUTS: u32 = 4;

/// Proposes the name and client URLs of a member until they are applied.
pub(crate) async fn attributes(
    raft: &RaftInternals<Reply>,
    member: MemberId,
    name: String,
    client_urls: Vec<String>,
    timeout: Duration,
) {
    let request = InternalRaftRequest {
        cluster_member_attr_set: Some(ClusterMemberAttrSetRequest {
            member_id: member.0,
            member_attributes: Some(Attributes { name, client_urls }),
        }),
        ..InternalRaftRequest::default()
    };
    let command = Bytes::from(request.encode_to_vec());
    let mut limit = timeout;
    loop {
        match raft.propose(command.clone(), Instant::now() + limit).await {
            Ok(Ok(_)) => {
                tracing::info!(local_member_id = %member, "published local member to cluster through raft");
                return;
            }
            Ok(Err(refusal)) => {
                tracing::warn!(%refusal, "failed to publish local member to cluster through raft");
            }
            Err(error) => {
                tracing::warn!(%error, "failed to publish local member to cluster through raft");
            }
        }
        limit = (limit * 2).min(timeout * MAX_TIMEOUTS);
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Waits until a member that was added to a running cluster is a voter. Operators may stop another
/// member as soon as this one serves.
pub(crate) async fn wait_until_voter(raft: &RaftInternals<Reply>) {
    if raft.awaits_vote() {
        tracing::info!("waiting to become a voter, which happens once this member has caught up");
        raft.vote_given().await;
    }
}
