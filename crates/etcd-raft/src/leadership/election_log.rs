//! Logs elections, leaders and the lack of one, with the messages of etcd's raft.
//!
//! It compares samples of this member's state, since a silent leader is lost without any event.

use std::time::Duration;

use etcd_membership::MemberId;
use openraft::ServerState;
use tokio::time::{Instant, sleep};

use crate::leadership::leader::LeaderWatch;
use crate::outbound::Peers;
use crate::timing::Timing;

/// The lack of a leader is logged again after this time.
const REMINDER_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// After so many election timeouts without a leader, the elections have failed.
const LEADERLESS_TIMEOUTS: u32 = 2;
/// A candidate is sampled so many times in a heartbeat interval.
const CANDIDATE_SAMPLES: u32 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Follower,
    PreCandidate,
    Candidate,
    Leader,
    /// The member was the leader of this term, but no quorum confirms it any more.
    IsolatedLeader,
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    term: u64,
    role: Role,
    leader: Option<MemberId>,
    /// The other member that this member has voted for, until it is known to have won.
    vote: Option<MemberId>,
    /// The number of pre-votes that this member has asked for.
    pre_votes: u64,
}

/// The task.
pub(crate) struct ElectionLog {
    pub(crate) member: MemberId,
    pub(crate) leader: LeaderWatch,
    pub(crate) peers: Peers,
    pub(crate) timing: Timing,
}

impl ElectionLog {
    /// Runs until raft stops.
    pub(crate) async fn run(mut self) {
        let mut before =
            Sample { term: 0, role: Role::Follower, leader: None, vote: None, pre_votes: 0 };
        let grace = self.timing.election_timeout * LEADERLESS_TIMEOUTS;
        let (mut led_at, mut warn_at) = (Instant::now(), Instant::now() + grace);
        let mut watch = self.leader.clone();
        loop {
            let (changes, now) = (watch.changes(), Instant::now());
            let after = self.sample(&before);
            log_changes(self.member, &before, &after);
            if before.leader.or(after.leader).is_some() {
                (led_at, warn_at) = (now, now + grace);
            } else if now >= warn_at {
                self.log_no_quorum(after.term, now - led_at);
                warn_at = now + REMINDER_INTERVAL;
            }
            before = after;
            let pause = match (after.leader, after.role) {
                (Some(_), _) => self.timing.election_timeout,
                (None, Role::Candidate) => self.timing.heartbeat_interval / CANDIDATE_SAMPLES,
                (None, _) => self.timing.heartbeat_interval,
            };
            let woken = tokio::select! {
                biased;
                changed = self.leader.servers.changed() => changed,
                changed = watch.changed_since(changes) => changed,
                () = sleep(pause) => Ok(()),
            };
            if woken.is_err() {
                return;
            }
        }
    }

    fn sample(&mut self, before: &Sample) -> Sample {
        let (state, vote) =
            self.leader.servers.read_and_update(|metrics| (metrics.state, metrics.vote));
        let (term, pre_votes) = (vote.leader_id.term, self.peers.pre_votes());
        let (leader_term, leader) = self.leader.term_and_leader();
        let leader = leader.filter(|_| leader_term == term).map(MemberId);
        let role = match (state, (before.term == term).then_some(before.role)) {
            _ if leader == Some(self.member) => Role::Leader,
            _ if leader.is_some() => Role::Follower,
            (ServerState::Leader, Some(Role::Leader | Role::IsolatedLeader)) => {
                Role::IsolatedLeader
            }
            (ServerState::Leader, _) => Role::Candidate,
            (_, Some(Role::PreCandidate)) => Role::PreCandidate,
            (_, Some(_)) if pre_votes != before.pre_votes => Role::PreCandidate,
            (ServerState::Candidate, _) => Role::Candidate,
            _ => Role::Follower,
        };
        // Openraft also adopts a vote that it only hears of, perhaps for a member that is down by now.
        let candidate = vote.leader_id.voted_for;
        let has_voted = !vote.committed && self.peers.is_connected_since(candidate, Instant::now());
        let vote = has_voted.then_some(MemberId(candidate));
        Sample { term, role, leader, vote, pre_votes }
    }

    fn log_no_quorum(&self, term: u64, duration: Duration) {
        let voters: Vec<u64> =
            self.leader.servers.with(|metrics| metrics.membership_config.voter_ids().collect());
        let unreachable: Vec<String> = voters
            .iter()
            .filter(|id| {
                **id != self.member.0 && !self.peers.is_connected_since(**id, Instant::now())
            })
            .map(|id| MemberId(*id).to_string())
            .collect();
        tracing::warn!(
            local_member_id = %self.member, term, ?duration, voters = voters.len(), ?unreachable,
            "no leader: quorum is not active; writes and linearizable reads fail"
        );
    }
}

fn log_changes(member: MemberId, before: &Sample, after: &Sample) {
    let log = |line: String| tracing::info!(logger = "raft", "{line}");
    let Sample { term, role, .. } = *after;
    let is_new_term = term != before.term;
    if is_new_term || role != before.role {
        let campaigns = |role| matches!(role, Role::PreCandidate | Role::Candidate);
        if campaigns(role) && !campaigns(before.role) {
            log(format!("{member} is starting a new election at term {}", before.term));
        }
        match role {
            Role::Follower => log(format!("{member} became follower at term {term}")),
            Role::PreCandidate => log(format!("{member} became pre-candidate at term {term}")),
            Role::Candidate => log(format!("{member} became candidate at term {term}")),
            Role::Leader => log(format!("{member} became leader at term {term}")),
            // The member logs when it steps down.
            Role::IsolatedLeader => {}
        }
    }
    if let Some(candidate) = after.vote.filter(|_| is_new_term) {
        log(format!("{member} cast MsgVote for {candidate} at term {term}"));
    }
    let change = match (before.leader, after.leader) {
        (Some(old), None) => format!("lost leader {old}"),
        (Some(old), Some(new)) if old != new => format!("changed leader from {old} to {new}"),
        (old, Some(new)) if old.is_none() || is_new_term => format!("elected leader {new}"),
        _ => return,
    };
    log(format!("raft.node: {member} {change} at term {term}"));
}
