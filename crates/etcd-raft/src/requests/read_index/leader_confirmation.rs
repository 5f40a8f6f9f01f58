//! Has a quorum confirm that this member still leads (Raft thesis, section 6.4).

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_proto::raftpb::MessageType;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::ReadPolicy;
use openraft::raft::linearizable_read::LinearizerOption;

use crate::Position;
use crate::peers::outbound::{Peers, Purpose};
use crate::peers::peer_stream::codec;
use crate::state_machine::adapter::OpenRaft;
use crate::types::openraft_types::{AppendEntriesRequest, RaftState};

/// Openraft has one heartbeat in flight to each member, so a confirmation first waits for the
/// previous one. From this round trip on, that wait costs more than additional heartbeats do.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(20);

/// The read index and the term of this member, if a quorum confirms after this call that it leads.
pub(crate) async fn confirm_leader(raft: &OpenRaft, peers: &Peers) -> Option<Position> {
    let has_distant_members = peers.round_trip() >= LONG_ROUND_TRIP;
    // This wait ends earlier if the leader steps down for lack of a quorum.
    let after_heartbeats =
        LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(peers.timing().max_wait());
    tokio::select! {
        biased;
        confirmed = read_index(raft, after_heartbeats) => confirmed,
        Some(confirmed) = confirm_directly(raft, peers), if has_distant_members => Some(confirmed),
    }
}

/// The last committed entry, or the first one of this leader's term if that is later.
async fn read_index(raft: &OpenRaft, option: LinearizerOption) -> Option<Position> {
    let linearizer = raft.get_read_linearizer(option).await.ok()?;
    Some(Position::of(Some(*linearizer.read_log_id().log_id())))
}

/// Takes the read index, and then sends heartbeats of its own. The result does not depend on the
/// leader's lease: that policy only makes openraft return the index at once.
async fn confirm_directly(raft: &OpenRaft, peers: &Peers) -> Option<Position> {
    let at_once = LinearizerOption::from(ReadPolicy::LeaseRead).with_wait_timeout(Duration::ZERO);
    send_heartbeats(raft, peers, read_index(raft, at_once).await?).await
}

/// Returns `position` once a quorum has accepted a new heartbeat of its term.
async fn send_heartbeats(raft: &OpenRaft, peers: &Peers, position: Position) -> Option<Position> {
    let state = |state: &RaftState| (*state.vote_ref(), state.membership_state.effective().clone());
    let (vote, membership) = raft.with_raft_state(state).await.ok()?;
    if vote.leader_id.term != position.term {
        return None;
    }
    let own = vote.leader_id.voted_for;
    let heartbeat =
        AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    let mut responses = FuturesUnordered::new();
    for voter in membership.voter_ids().filter(|voter| *voter != own) {
        let urls = &membership.get_node(&voter)?.peer_urls;
        let mut request = codec::append_to_wire(MessageType::MsgHeartbeat, &heartbeat);
        request.context = peers.gate().lead();
        let response = peers.connection(voter, urls, Purpose::Control).call(request);
        responses.push(async move {
            codec::append_result_from_wire(&response.await.ok()?).is_ok().then_some(voter)
        });
    }
    let mut confirmed = BTreeSet::from([own]);
    let configs = membership.membership().get_joint_config();
    while configs.iter().any(|voters| voters.intersection(&confirmed).count() <= voters.len() / 2) {
        confirmed.extend(responses.next().await?);
    }
    Some(position)
}
