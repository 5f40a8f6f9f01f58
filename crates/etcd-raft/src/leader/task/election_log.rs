//! Logs elections, leaders and the lack of one, with the messages of etcd's raft. It compares the member's state after
//! each step with that before.

use std::time::Duration;

use etcd_leadership::Timing;
use etcd_membership::MemberId;
use openraft::ServerState;
use tokio::time::Instant;

use crate::leader::watch::LeaderWatch;
use crate::peers::outbound::Peers;

/// The lack of a leader is logged again after this time.
const REMINDER_INTERVAL: Duration = Duration::from_secs(5 * 60);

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
}

pub(super) struct ElectionLog {
    last: Sample,
    had_leader_at: Instant,
    warn_at: Instant,
}

impl ElectionLog {
    pub(super) fn new(timing: Timing) -> ElectionLog {
        let last = Sample { term: 0, role: Role::Follower, leader: None };
        let now = Instant::now();
        ElectionLog { last, had_leader_at: now, warn_at: now + timing.leader_timeout() }
    }

    pub(super) fn update(&mut self, leader: &LeaderWatch, peers: &Peers, asks_for_pre_votes: bool) {
        let (now, after) = (Instant::now(), self.sample(leader, peers, asks_for_pre_votes));
        let before = std::mem::replace(&mut self.last, after);
        let log = |line| tracing::info!(logger = "raft", "{line}");
        log_changes(peers.member(), &before, &after, log);
        if before.leader.or(after.leader).is_some() {
            self.had_leader_at = now;
            self.warn_at = now + peers.timing().leader_timeout();
        } else if now >= self.warn_at {
            self.warn_at = now + REMINDER_INTERVAL;
            log_no_quorum(leader, after.term, now - self.had_leader_at);
        }
    }

    fn sample(&self, watch: &LeaderWatch, peers: &Peers, asks_for_pre_votes: bool) -> Sample {
        let (state, vote) = watch.servers.with(|metrics| (metrics.state, metrics.vote));
        let (term, (leader_term, leader)) = (vote.leader_id.term, watch.term_and_leader());
        let leader = leader.filter(|_| leader_term == term).map(MemberId);
        let role = match (state, (self.last.term == term).then_some(self.last.role)) {
            _ if leader == Some(peers.member()) => Role::Leader,
            _ if leader.is_some() => Role::Follower,
            (ServerState::Leader, Some(Role::Leader | Role::IsolatedLeader)) => {
                Role::IsolatedLeader
            }
            (ServerState::Leader, _) => Role::Candidate,
            (_, Some(Role::PreCandidate)) => Role::PreCandidate,
            _ if asks_for_pre_votes => Role::PreCandidate,
            (ServerState::Candidate, _) => Role::Candidate,
            _ => Role::Follower,
        };
        Sample { term, role, leader }
    }
}

fn log_no_quorum(leader: &LeaderWatch, term: u64, duration: Duration) {
    let view = leader.view();
    let unreachable = view.other_voters().filter(|(_, peer)| peer.connected_since.is_none());
    let unreachable: Vec<_> = unreachable.map(|(id, _)| MemberId(id).to_string()).collect();
    if leader.awaits_founders(&view) {
        return tracing::warn!(
            ?duration,
            ?unreachable,
            "no leader: a new cluster waits for all its initial members"
        );
    }
    tracing::warn!(
        local_member_id = %MemberId(view.id), term, ?duration, voters = view.voters.len(), ?unreachable,
        "no leader: quorum is not active; writes and linearizable reads fail"
    );
}

fn log_changes(member: MemberId, before: &Sample, after: &Sample, mut log: impl FnMut(String)) {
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
            // A quorum confirms it again before it has stepped down, as after a pause of all members.
            Role::Leader if before.role == Role::IsolatedLeader && !is_new_term => {}
            Role::Leader => log(format!("{member} became leader at term {term}")),
            // The member logs when it steps down.
            Role::IsolatedLeader => {}
        }
    }
    let change = match (before.leader, after.leader) {
        (Some(old), None) => format!("lost leader {old}"),
        (Some(old), Some(new)) if old != new => format!("changed leader from {old} to {new}"),
        (old, Some(new)) if old.is_none() || is_new_term => format!("elected leader {new}"),
        _ => return,
    };
    log(format!("raft.node: {member} {change} at term {term}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_becomes_the_leader_once_in_a_term() {
        let member = MemberId(1);
        let isolated = Sample { term: 2, role: Role::IsolatedLeader, leader: None };
        let mut lines = Vec::new();
        for term in [2, 3] {
            let confirmed = Sample { term, role: Role::Leader, leader: Some(member) };
            log_changes(member, &isolated, &confirmed, |line| lines.push(line));
        }
        lines.retain(|line| line.contains("became"));
        assert_eq!(lines, ["1 became leader at term 3"]);
    }
}
