//! Changes of the members. The leader makes one after the other, each with one entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use etcd_leadership::{Fallback, Timing};
use etcd_membership::{Change, MemberId, Members};
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::Position;
use crate::leader::watch::{Leader, LeaderWatch};
use crate::member_change::encoding::ChangeResult;
use crate::openraft_metrics::ServerMetrics;
use crate::peers::outbound::Peers;
use crate::runtime::tasks::Tasks;
use crate::state_machine::adapter::OpenRaft;
use crate::state_machine::checksum::RunningChecksum;
use crate::state_machine::erased::MachineFunctions;
use crate::types::openraft_types::{
    LogId, Membership, Node, StoredMembership, TypeConfig, addresses,
};

/// Changes that wait for the ones before them. More callers wait for room in the queue.
const QUEUE: usize = 64;
/// The pause before a change is tried again that cannot be made now.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How often the leader checks whether a new member has caught up and gets its vote.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(50);
/// How often disconnected members are pinged.
const PING_INTERVAL: Duration = Duration::from_millis(500);

/// The queue of a member's [`Reconfiguration`].
pub(crate) type MemberChanges = mpsc::Sender<PendingChange>;

/// A change, and the sender of its result. It is dropped if the result is unknown.
pub(crate) struct PendingChange {
    pub(crate) change: Change,
    pub(crate) promotion: Promotion,
    pub(crate) result: oneshot::Sender<ChangeResult>,
}

/// The result of an attempt to append the entry of a change.
enum Attempt {
    /// The entry at this index is applied.
    Applied(u64),
    /// No entry was appended. A later attempt may succeed.
    Retry,
    /// The entry may be in a log.
    Unknown,
}

/// How a learner that is added becomes a voter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Promotion {
    OnRequest,
    Automatic,
}

/// What the tasks beside openraft share. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) member: MemberId,
    pub(crate) raft: OpenRaft,
    pub(crate) servers: ServerMetrics,
    pub(crate) peers: Peers,
    pub(crate) applied: watch::Receiver<Position>,
    pub(crate) members: watch::Receiver<Arc<Members>>,
    pub(crate) checksum: Option<RunningChecksum>,
    pub(crate) max_learners: usize,
    pub(crate) machine: MachineFunctions,
    pub(crate) timing: Timing,
}

impl Context {
    /// Whether a member is this one, or has a stream to or from it.
    pub(super) fn is_connected(&self, id: u64) -> bool {
        id == self.member.0 || self.peers.is_connected_since(id, Instant::now())
    }
}

/// Makes changes while this member leads, and gives new members their vote when they have caught up.
pub(crate) struct Reconfiguration {
    context: Context,
    leader: LeaderWatch,
    changes: mpsc::Receiver<PendingChange>,
    catch_up_round: Option<CatchUpRound>,
}

/// A new member has caught up if it gets the log up to `end` within [`Timing::catch_up_round`].
#[derive(Clone, Copy)]
struct CatchUpRound {
    end: Option<u64>,
    start: Instant,
    /// The rounds before it in which a new member had entries, but was too slow.
    failures: u32,
}

impl Reconfiguration {
    pub(crate) fn start(context: Context, leader: LeaderWatch, tasks: &Tasks) -> MemberChanges {
        let (sender, changes) = mpsc::channel(QUEUE);
        tasks.spawn(update_peers(leader.clone(), context.peers.clone()));
        tasks.spawn(Reconfiguration { context, leader, changes, catch_up_round: None }.run());
        sender
    }

    async fn run(mut self) {
        let mut servers = self.leader.servers.clone();
        loop {
            let awaits_vote = servers.read_and_update(|metrics| {
                awaiting_vote(&metrics.membership_config).next().is_some()
            });
            if !awaits_vote {
                self.catch_up_round = None;
            }
            tokio::select! {
                change = self.changes.recv() => match change {
                    Some(change) => self.handle(change).await,
                    None => return,
                },
                changed = servers.changed() => if changed.is_err() {
                    return;
                },
                () = tokio::time::sleep(CATCH_UP_INTERVAL), if awaits_vote => self.promote_to_voter().await,
            }
        }
    }

    /// Makes a change, unless its caller gives up before.
    async fn handle(&mut self, change: PendingChange) {
        let PendingChange { change, promotion, mut result } = change;
        let changed = self.change(&change, promotion);
        let changed = tokio::select! {
            biased;
            () = result.closed() => return,
            changed = changed => changed,
        };
        if let Some(changed) = changed {
            // The caller may be gone by now.
            let _ = result.send(changed);
        }
    }

    /// Makes a change of the members. `None` if its result is unknown.
    async fn change(&mut self, change: &Change, promotion: Promotion) -> Option<ChangeResult> {
        let mut removes_leader = *change == Change::Remove(self.context.member);
        loop {
            if self.leader.current() != Leader::This {
                return Some(ChangeResult::NotLeader);
            }
            let Some(current) = self.applied_membership().await else {
                return Some(ChangeResult::NotLeader);
            };
            let mut members = Members::clone(&self.context.members.borrow());
            if let Err(error) = members.change(change, self.context.max_learners) {
                return Some(ChangeResult::Rejected(error));
            }
            if std::mem::take(&mut removes_leader) && self.transfer_leadership().await {
                return Some(ChangeResult::NotLeader);
            }
            if leaves_no_voter(&current, change) {
                if awaiting_vote(&current).next().is_none() {
                    return Some(ChangeResult::Rejected(etcd_membership::Error::LastVoter));
                }
                self.promote_to_voter().await;
            } else {
                match self.append(change, promotion, &current).await {
                    Attempt::Applied(index) => {
                        return Some(ChangeResult::Applied(
                            self.give_free_vote().await.unwrap_or(index),
                        ));
                    }
                    Attempt::Unknown => return None,
                    Attempt::Retry => {}
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// The latest membership of the log, once it is applied. `None` if this member no longer leads.
    async fn applied_membership(&mut self) -> Option<Arc<StoredMembership>> {
        let metrics = &self.leader.metrics;
        let current = metrics.with(|metrics| metrics.membership_config.clone());
        let index = Position::of(*current.log_id()).index;
        let mut leader = self.leader.clone();
        tokio::select! {
            reached = self.context.applied.wait_for(|applied| applied.index >= index) => {
                reached.is_ok().then_some(current)
            }
            _ = leader.changed_from(&Leader::This) => None,
        }
    }

    /// Transfers leadership before this member is removed, so that the cluster is never without a leader.
    async fn transfer_leadership(&mut self) -> bool {
        let Some(successor) = self.leader.successor(|_| true) else { return false };
        let has_begun = self.leader.begin_transfer(successor, Fallback::TransferToAnother).await;
        matches!(has_begun, Ok(true)) && self.leader.changed_from(&Leader::This).await.is_ok()
    }

    /// Appends the entry of a change, if the membership is still `current`.
    async fn append(
        &self,
        change: &Change,
        promotion: Promotion,
        current: &StoredMembership,
    ) -> Attempt {
        let (mut voters, mut nodes) = voters_and_nodes(current);
        match change {
            Change::Add(member) => {
                let peer_urls = member.peer_urls.clone();
                let auto_promote = promotion == Promotion::Automatic;
                nodes.insert(
                    member.id.0,
                    Node { peer_urls, is_learner: member.is_learner, auto_promote },
                );
            }
            Change::Remove(id) => {
                voters.remove(&id.0);
                nodes.remove(&id.0);
            }
            Change::UpdatePeerUrls(id, peer_urls) => {
                let known = nodes.remove(&id.0).unwrap_or_default();
                let node = Node { peer_urls: peer_urls.clone(), ..known };
                return self.set_node(id.0, node, current).await;
            }
            // A voter is no learner, whatever its node says: see `Membership::from_openraft`.
            Change::Promote(id) if self.context.is_connected(id.0) => {
                voters.insert(id.0);
            }
            Change::Promote(id) => {
                let Some(node) = nodes.remove(&id.0) else { return Attempt::Retry };
                return self.set_node(id.0, Node { is_learner: false, ..node }, current).await;
            }
        }
        self.append_membership(voters, nodes, current).await
    }

    async fn append_membership(
        &self,
        voters: BTreeSet<u64>,
        nodes: BTreeMap<u64, Node>,
        current: &StoredMembership,
    ) -> Attempt {
        let Ok(membership) = Membership::new(vec![voters], nodes) else { return Attempt::Retry };
        let blank = openraft::EntryPayload::Blank;
        let written = self.context.raft.append_membership(membership, blank, if_unchanged(current));
        attempt(written.await.map(|response| response.log_id))
    }

    /// Changes the properties of a member, and no vote. Openraft has no other way to change them.
    async fn set_node(&self, id: u64, node: Node, current: &StoredMembership) -> Attempt {
        let set = ChangeMembers::SetNodes(BTreeMap::from([(id, node)]));
        let written = self.context.raft.change_membership_if(set, true, if_unchanged(current));
        attempt(written.await.map(|response| response.log_id))
    }

    /// Gives a new member its vote, if it is connected and has caught up.
    async fn promote_to_voter(&mut self) {
        if self.leader.current() != Leader::This || self.give_free_vote().await.is_some() {
            self.catch_up_round = None;
            return;
        }
        let (current, replication, last) = self.leader.metrics.with(|metrics| {
            let current = metrics.membership_config.clone();
            (current, metrics.replication.clone().unwrap_or_default(), metrics.last_log_index)
        });
        let matched = |id: &u64| replication.get(id).copied().flatten().map(|it| it.index);
        let next = CatchUpRound { end: last, start: Instant::now(), failures: 0 };
        let mut round = self.catch_up_round.unwrap_or(next);
        if round.start.elapsed() > self.context.timing.catch_up_round(round.failures) {
            let is_slow = awaiting_vote(&current).any(|id| matched(&id).is_some());
            round =
                CatchUpRound { failures: round.failures.saturating_add(is_slow.into()), ..next };
        }
        self.catch_up_round = Some(round);
        let has_caught_up = |id: &u64| matched(id) >= round.end && self.context.is_connected(*id);
        let Some(id) = awaiting_vote(&current).find(has_caught_up) else { return };
        if self.give_vote(id, &current).await.is_some() {
            tracing::info!(member = %MemberId(id), "a member has caught up and is now a voter");
        }
    }

    /// Gives a new member its vote at once if the number of voters is even. The quorum stays the same, and the member
    /// can stand in for a voter that fails while it catches up. Returns the index of the entry.
    ///
    /// A member that has run before must catch up first: in old data, a leader may have taken its vote after a loss.
    async fn give_free_vote(&self) -> Option<u64> {
        let current = self.leader.metrics.with(|metrics| metrics.membership_config.clone());
        let gate = self.context.peers.gate();
        let id = awaiting_vote(&current).find(|id| !gate.has_run(MemberId(*id)))?;
        current.voter_ids().count().is_multiple_of(2).then_some(())?;
        self.give_vote(id, &current).await
    }

    async fn give_vote(&self, id: u64, current: &StoredMembership) -> Option<u64> {
        let (mut voters, nodes) = voters_and_nodes(current);
        voters.insert(id);
        match self.append_membership(voters, nodes, current).await {
            Attempt::Applied(index) => Some(index),
            Attempt::Retry | Attempt::Unknown => None,
        }
    }
}

/// Keeps the connections as the members are, and pings disconnected members.
async fn update_peers(leader: LeaderWatch, peers: Peers) {
    let mut servers = leader.servers.clone();
    let mut ticks = tokio::time::interval(PING_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let (is_leader, members) = servers.read_and_update(|metrics| {
            (metrics.current_leader == Some(metrics.id), addresses(&metrics.membership_config))
        });
        peers.gate().set_role(is_leader, &members);
        let members = peers.gate().members_to_dial(members);
        peers.set_members(&members);
        // Only the connections matter, not the responses.
        drop(peers.ping(&members));
        tokio::select! {
            changed = servers.changed() => if changed.is_err() {
                return;
            },
            _ = ticks.tick() => {}
        }
    }
}

fn voters_and_nodes(current: &StoredMembership) -> (BTreeSet<u64>, BTreeMap<u64, Node>) {
    let nodes = current.nodes().map(|(id, node)| (*id, node.clone()));
    (current.voter_ids().collect(), nodes.collect())
}

/// The members that get a vote when they have caught up.
fn awaiting_vote(current: &StoredMembership) -> impl Iterator<Item = u64> {
    let voters: BTreeSet<u64> = current.voter_ids().collect();
    let nodes = current.nodes().filter(|(_, node)| !node.is_learner).map(|(id, _)| *id);
    nodes.filter(move |id| !voters.contains(id))
}

fn leaves_no_voter(current: &StoredMembership, change: &Change) -> bool {
    let Change::Remove(removed) = change else { return false };
    current.voter_ids().all(|id| id == removed.0)
}

fn if_unchanged(current: &StoredMembership) -> [Precondition<TypeConfig>; 1] {
    [Precondition::LastMembershipLogId { last_membership_log_id: *current.log_id() }]
}

fn attempt(written: Result<LogId, RaftError<TypeConfig, WriteError>>) -> Attempt {
    use ChangeMembershipError as E;
    match written {
        Ok(log_id) => Attempt::Applied(Position::of(Some(log_id)).index),
        Err(RaftError::APIError(error)) => match error {
            // Openraft returns these only before it appends.
            ClientWriteError::ForwardToLeader(_) | ClientWriteError::PreconditionFailed(_) => {
                Attempt::Retry
            }
            ClientWriteError::ChangeMembershipError(
                E::InProgress(_) | E::UncommittedLeaderLog(_) | E::NodeMetadataChanged(_),
            ) => Attempt::Retry,
            error => {
                tracing::error!(%error, "failed to change the members");
                Attempt::Unknown
            }
        },
        Err(RaftError::Fatal(_)) => Attempt::Unknown,
    }
}

type WriteError = ClientWriteError<TypeConfig>;
