//! Turns the actions of the state machine into calls of openraft and of other members.
//!
//! Openraft derives its timers, its refusal of candidates, its quorum check and the deadline of a transfer from one
//! lease. Its leader also takes writes only within that lease from the *sending* of an acknowledged message, which never
//! holds if a round trip is longer. So the lease is a year, and this file ends it where the state machine says so.
//! `adapter/tests.rs` has a test for each thing that it assumes of openraft.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_leadership::{Action, Event, Ping, Reason, Timing};
use etcd_membership::MemberId;
use etcd_peer_protocol::{CallError, PeerCall, ping_request};
use etcd_proto::raftpb::Message;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::errors::Fatal;
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use openraft::storage::RaftStateMachine;
use openraft::{Config, Raft};
use tokio::time::timeout;

use crate::Position;
use crate::log::status_record::StatusRecord;
use crate::openraft_metrics::{Ended, ServerMetrics};
use crate::peers::links;
use crate::peers::outbound::{Peers, Purpose};
use crate::peers::peer_stream::codec;
use crate::peers::peer_stream::connection::PeerConnection;
use crate::recovery::history::Origin;
use crate::recovery::member_status::MemberStatus;
use crate::state_machine::adapter::OpenRaft;
use crate::types::openraft_types::{
    LogId, TypeConfig, Vote, addresses, leadership_vote, vote_and_last_log_id,
};

const LEASE_MS: u64 = 365 * 24 * 60 * 60 * 1000;
/// No member has this id.
const NOBODY: u64 = 0;

/// An error means that raft has stopped.
type Called<T = ()> = Result<T, Fatal<TypeConfig>>;

/// The settings with which openraft decides nothing about leaders by itself.
pub(crate) fn config(timing: Timing) -> Config {
    let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Config {
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        // How long a removed leader waits for its successor.
        heartbeat_interval: milliseconds(timing.election_timeout * 3 / 4).max(1),
        // How long the target of a transfer waits for its own disk.
        election_timeout_min: milliseconds(timing.max_wait()),
        election_timeout_max: LEASE_MS,
        enable_pre_vote: Some(timing.pre_vote),
        // A restarted leader must be elected again, since it may not have applied its whole log.
        enable_leader_restore: Some(false),
        ..Config::default()
    }
}

#[derive(Clone)]
pub(super) struct Adapter {
    pub(super) raft: OpenRaft,
    pub(super) servers: ServerMetrics,
    pub(super) peers: Peers,
    /// The [`first_term`](crate::first_term) of this member's start.
    pub(super) first_term: u64,
}

impl Adapter {
    /// Completes when openraft's metrics show its state. At first they have no members, so a member would take itself
    /// for one without peers to listen to.
    pub(super) async fn started(&self) -> Result<(), Ended> {
        self.raft.with_raft_state(|_| ()).await.map_err(|_| Ended)
    }

    /// Moves a restored member past the terms of the cluster that its data come from. Only a candidate does so: a member
    /// that starts after the first election would depose the leader with its later term.
    async fn skip_used_terms(&self) -> Called {
        let StatusRecord { status, history } = self.peers.gate().record();
        let is_restored =
            matches!((status, history.origin), (MemberStatus::Joining, Origin::Restore(_)));
        if is_restored && self.servers.with(|it| it.vote.leader_id.term) < self.first_term {
            abstain(&self.raft, self.first_term).await?;
        }
        Ok(())
    }

    /// Returns the result of the action, if the state machine waits for one.
    pub(super) async fn perform(&self, action: Action) -> Option<Event> {
        let (raft, peers) = (&self.raft, &self.peers);
        if matches!(action, Action::PreVote | Action::Campaign | Action::CampaignAlone) {
            self.skip_used_terms().await.ok()?;
        }
        let (own, vote) = self.servers.with(|metrics| (metrics.id, metrics.vote));
        log(MemberId(own), peers.timing(), action);
        match action {
            Action::PingPeers => {
                peers.ping(&self.servers.with(|it| addresses(&it.membership_config))).await;
                return Some(Event::PeersAnswered);
            }
            Action::SyncVote => {
                let (vote, _) = raft.with_raft_state(vote_and_last_log_id).await.ok()?;
                return Some(Event::VoteSynced(leadership_vote(vote)));
            }
            Action::PingLeader(leader) => return Some(self.ping(leader).await),
            Action::CompareLinks(follower) => {
                let has_more = self.has_more_links(own, follower).await.unwrap_or(false);
                return Some(Event::LinksCompared { follower, has_more });
            }
            Action::PreVote => ask_for_pre_votes(raft, vote).await.ok()?,
            Action::Campaign => raft.trigger().elect(false).await.ok()?,
            Action::CampaignAlone => {
                peers.gate().lead();
                raft.trigger().elect(false).await.ok()?;
            }
            Action::ReplaceLeader(leader) => self.replace(own, leader).await.ok()?,
            Action::Heartbeat => raft.trigger().heartbeat().await.ok()?,
            Action::StepDown { term, have_followers_ended } => {
                peers.gate().set_survived_term(have_followers_ended.then_some(term));
                abstain(raft, term + 1).await.ok()?;
            }
            Action::Transfer(target) | Action::TransferToAnother { target, .. } => {
                raft.trigger().transfer_leader(target).await.ok()?;
            }
            Action::CampaignAgain { failed, term } => {
                campaign_again(raft, term, failed).await.ok()?
            }
            Action::ReportLeaderLost
            | Action::WarnOfLateHeartbeat(_)
            | Action::ExplainHandOver { .. }
            | Action::AbandonTransfer => {}
        }
        None
    }

    pub(super) fn urls(&self, member: u64) -> Option<Vec<String>> {
        self.servers.with(|it| Some(it.membership_config.get_node(&member)?.peer_urls.clone()))
    }

    pub(super) fn connection(&self, member: u64) -> Option<PeerConnection> {
        Some(self.peers.connection(member, &self.urls(member)?, Purpose::Control))
    }

    async fn ping(&self, leader: u64) -> Event {
        let result = match self.connection(leader) {
            Some(connection) => match connection.ping().await {
                Ok(_) => Ping::Answered,
                Err(CallError::Refused(_)) => Ping::Refused,
                Err(_) => Ping::Failed,
            },
            None => Ping::Failed,
        };
        if result != Ping::Answered {
            self.report_unreachable(leader);
        }
        Event::Pinged { leader, result }
    }

    /// Tells a leader that this member has been unable to dial it for a while. One of release 0.2.0 has no tunnel and
    /// compares no links, so it hands over then. To later ones this is a plain ping.
    fn report_unreachable(&self, leader: u64) {
        if self.peers.disconnected_for(leader) >= self.peers.timing().leader_timeout() {
            let report = Message { reject: true, ..ping_request() };
            self.peers.reverse().send(leader, PeerCall::new(report).0);
        }
    }

    /// `None` if the follower does not answer.
    async fn has_more_links(&self, own: u64, follower: u64) -> Option<bool> {
        let call = self.connection(follower)?.call(links::request());
        let response = timeout(self.peers.timing().disk_timeout(), call).await.ok()?.ok()?;
        let voters: BTreeSet<u64> =
            self.servers.with(|it| it.membership_config.voter_ids().collect());
        let theirs = &links::from_wire(&response) & &voters;
        let is_linked = |id: &u64| *id == own || self.peers.peer(*id).connected_since.is_some();
        let ours: BTreeSet<u64> = voters.into_iter().filter(is_linked).collect();
        Some(theirs.is_superset(&ours) && theirs.len() > ours.len())
    }

    /// Asks for pre-votes that report the leader's failure, and campaigns if a quorum grants them.
    async fn replace(&self, own: u64, leader: u64) -> Called {
        let (vote, last) = self.raft.with_raft_state(vote_and_last_log_id).await?;
        if vote.leader_id.voted_for != leader || !vote.committed {
            return Ok(());
        }
        let request = VoteRequest::new(Vote::new(vote.leader_id.term + 1, own), last);
        let voters: Vec<_> = self.servers.with(|it| it.membership_config.voter_ids().collect());
        let others = voters.iter().filter(|id| ![own, leader].contains(id));
        let calls = others.filter_map(|id| self.connection(*id)).map(|connection| {
            let call = connection.call(codec::failed_leader_pre_vote_to_wire(&request));
            timeout(self.peers.timing().leader_failed_after(), call)
        });
        let (mut responses, mut granted) = (FuturesUnordered::from_iter(calls), 1);
        while granted <= voters.len() / 2 {
            let Some(response) = responses.next().await else { return Ok(()) };
            granted += usize::from(matches!(response, Ok(Ok(response)) if !response.reject));
        }
        tracing::info!(leader = %MemberId(leader), "the leader has failed; campaigning");
        take_over(&self.raft, vote, own, last).await
    }
}

/// Openraft asks for no pre-votes during its leader's lease. A transfer to nobody ends that.
async fn ask_for_pre_votes<S: RaftStateMachine<TypeConfig>>(
    raft: &Raft<TypeConfig, S>,
    vote: Vote,
) -> Called {
    take_over(raft, vote, NOBODY, None).await?;
    raft.trigger().elect(true).await
}

/// Acts as if the leader with `vote` had handed over to `target`, whose vote requests then override its lease everywhere.
async fn take_over<S: RaftStateMachine<TypeConfig>>(
    raft: &Raft<TypeConfig, S>,
    vote: Vote,
    target: u64,
    last: Option<LogId>,
) -> Called {
    // A refusal means that another member campaigns.
    raft.handle_transfer_leader(TransferLeaderRequest::new(vote, target, last)).await.map(drop)
}

/// Moves this member to `term` as a follower that grants no vote in it. Has no effect if it is in that term already,
/// or in a later one. The term is on disk when this returns.
pub(crate) async fn abstain<S: RaftStateMachine<TypeConfig>>(
    raft: &Raft<TypeConfig, S>,
    term: u64,
) -> Called {
    let longest = Position { term: u64::MAX, index: u64::MAX }.log_id();
    let mut vote = raft.with_raft_state(|state| *state.vote_ref()).await?;
    // Only a lease that has begun meanwhile makes openraft refuse the request.
    loop {
        vote = vote_for(raft, vote, VoteRequest::new(Vote::new(term, NOBODY), longest)).await?;
        if vote.leader_id.term >= term {
            return Ok(());
        }
    }
}

/// Openraft cannot abort a transfer: a leader that has begun one accepts no proposal in its term. So this member steps
/// down by giving the target its vote, and campaigns before the election timers of the followers expire.
async fn campaign_again<S: RaftStateMachine<TypeConfig>>(
    raft: &Raft<TypeConfig, S>,
    term: u64,
    target: u64,
) -> Called {
    let (vote, last) = raft.with_raft_state(vote_and_last_log_id).await?;
    // The target may have campaigned already: with a slow disk, the view shows a new term late.
    if vote.leader_id.term != term {
        return Ok(());
    }
    tracing::warn!(target = %MemberId(target), "leadership transfer timed out; campaigning to lead again");
    let granted = Vote::new(term + 1, target);
    if vote_for(raft, vote, VoteRequest::new(granted, last)).await? == granted {
        raft.trigger().elect(true).await?;
    }
    Ok(())
}

/// Handles a vote request in spite of the lease of `leased`. Returns this member's vote.
async fn vote_for<S: RaftStateMachine<TypeConfig>>(
    raft: &Raft<TypeConfig, S>,
    leased: Vote,
    mut request: VoteRequest<TypeConfig>,
) -> Called<Vote> {
    request.leadership_transfer_from = Some(leased);
    Ok(raft.vote(request).await.map_err(|_| Fatal::Stopped)?.vote)
}

fn log(own: MemberId, timing: Timing, action: Action) {
    match action {
        Action::WarnOfLateHeartbeat(took) => {
            let (heartbeat_interval, expected_duration) =
                (timing.heartbeat_interval, timing.heartbeat_interval * 2);
            tracing::warn!(
                ?heartbeat_interval, ?expected_duration,
                exceeded_duration = ?took.saturating_sub(expected_duration),
                "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk"
            );
        }
        Action::StepDown { .. } => {
            tracing::warn!(
                logger = "raft",
                "{own} stepped down to follower since quorum is not active"
            );
        }
        Action::ExplainHandOver { target, reason } => log_reason(MemberId(target), reason),
        Action::Transfer(target) => tracing::info!(
            local_member_id = %own, current_leader_member_id = %own, transferee_member_id = %MemberId(target),
            "leadership transfer starting"
        ),
        Action::TransferToAnother { failed, target } => tracing::warn!(
            target = %MemberId(failed), other = %MemberId(target),
            "leader transfer failed; asking another member"
        ),
        _ => {}
    }
}

fn log_reason(transferee: MemberId, reason: Reason) {
    match reason {
        Reason::MoreLinks => tracing::warn!(
            %transferee, "this leader has no connection to a voter that another member reaches; transferring leadership"
        ),
        Reason::DiskHangs(took) => tracing::warn!(
            ?took, %transferee,
            "this leader's disk hangs: a write to the raft log has not returned; transferring leadership"
        ),
        Reason::ApplyLags(took) => tracing::warn!(
            ?took, %transferee,
            "this leader has not applied entries that another member has; transferring leadership"
        ),
        Reason::Priority { own, target } => tracing::info!(
            %transferee, priority = target, own_priority = own,
            "transferring leadership to a member of a higher priority"
        ),
    }
}
