//! Replaces a leader that its followers hear, but cannot connect to.
//!
//! Proposals and read indexes reach such a leader on the streams that it has opened. Calls outside
//! of raft do not, so it would expire leases that their clients try to renew. Followers report that
//! they cannot connect, and the leader transfers leadership unless a quorum still can. Members of
//! release 0.1.0 report nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_membership::MemberId;
use etcd_proto::raftpb::Message;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use crate::StateMachine;
use crate::leadership::leader::{Leader, LeaderWatch};
use crate::leadership::transfer::{Fallback, transfer_leader};
use crate::outbound::{Peers, Purpose};
use crate::peer_stream::call::{PeerCall, ping_request};
use crate::state_machine::adapter::OpenRaft;
use crate::tasks::Tasks;
use crate::timing::Timing;

/// The most queued reports. Followers repeat those that are dropped.
const QUEUE: usize = 16;
/// How long a report counts, in election timeouts. A follower repeats it within one and a half.
const REPORT_LIFETIME: u32 = 2;

/// Takes the ids of followers that cannot connect to this member.
pub(crate) type UnreachableReports = mpsc::Sender<u64>;

/// Starts the tasks of both roles.
pub(crate) fn start<M: StateMachine>(
    raft: OpenRaft<M>,
    peers: Peers,
    leader: LeaderWatch,
    timing: Timing,
    tasks: &Tasks,
) -> UnreachableReports {
    let (sender, reports) = mpsc::channel(QUEUE);
    tasks.spawn(ping_leader(peers.clone(), leader.clone(), timing));
    tasks.spawn(step_down(reports, raft, peers, leader, timing, tasks.clone()));
    sender
}

/// Pings the leader, and reports to it when the pings have failed for an election timeout, and for the time of a new
/// connection.
async fn ping_leader(peers: Peers, leader: LeaderWatch, timing: Timing) {
    let mut first_failure: Option<(u64, Instant)> = None;
    let mut round_trip = Duration::ZERO;
    loop {
        sleep(timing.election_timeout / 2).await;
        let earlier = first_failure.take();
        let Leader::Other { member, urls } = leader.current() else { continue };
        let connection = peers.connection(member, &urls, Purpose::Control);
        let sent = Instant::now();
        if connection.ping().await.is_ok() {
            round_trip = sent.elapsed();
            continue;
        }
        let since = earlier.filter(|(id, _)| *id == member).map_or(sent, |(_, since)| since);
        first_failure = Some((member, since));
        if since.elapsed() >= timing.unreachable_after(round_trip) {
            // Only a stream of the leader carries it. A leader that was merely paused has none that
            // is alive, and must not find old reports when it resumes.
            let report = Message { reject: true, ..ping_request() };
            peers.reverse().send(member, PeerCall::new(report).0);
        }
    }
}

/// Transfers leadership whenever the voters that are up and have not reported are no quorum.
async fn step_down<M: StateMachine>(
    mut reports: mpsc::Receiver<u64>,
    raft: OpenRaft<M>,
    peers: Peers,
    leader: LeaderWatch,
    timing: Timing,
    tasks: Tasks,
) {
    let mut reported = BTreeMap::new();
    while let Some(follower) = reports.recv().await {
        reported.insert(follower, Instant::now());
        let (own, voters): (u64, Vec<u64>) = leader
            .metrics
            .with(|metrics| (metrics.id, metrics.membership_config.voter_ids().collect()));
        let lifetime = timing.election_timeout * REPORT_LIFETIME;
        reported.retain(|id, at| voters.contains(id) && at.elapsed() < lifetime);
        let can_connect = |id: &&u64| {
            **id == own
                || !reported.contains_key(*id) && peers.is_connected_since(**id, Instant::now())
        };
        if voters.iter().filter(can_connect).count() > voters.len() / 2 {
            continue;
        }
        let may_lead = |id| reported.contains_key(&id) && peers.disk_spaces().may_lead(id);
        let Some(successor) = leader.successor_among(MemberId(own), may_lead) else { continue };
        tracing::warn!(
            transferee = %successor,
            "no quorum can connect to this leader's peer URLs; transferring leadership"
        );
        // If it fails, the followers report again.
        let _ =
            transfer_leader(&raft, &leader, successor, Fallback::TransferToAnother, timing, &tasks)
                .await;
        reported.clear();
    }
}
