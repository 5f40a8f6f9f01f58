//! Openraft's types with the parameters of this crate.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use openraft::raft::responder::Responder;
use tokio::sync::oneshot;

openraft::declare_raft_types!(
    /// The parameters.
    pub(crate) TypeConfig:
        D = Commands,
        R = (),
        NodeId = u64,
        Node = Node,
        Term = u64,
        LeaderId = openraft::impls::leader_id_std::LeaderId<Self::Term, Self::NodeId>,
        Responder<T> = CommitResponder<T>,
        AsyncRuntime = openraft::TokioRuntime,
);

/// Sends the position of an entry at its commit, or else openraft's result.
pub(crate) struct CommitResponder<T>(pub(crate) Option<oneshot::Sender<Result<LogId, T>>>);

// The receiver may be gone.
impl<T: Send + 'static> Responder<TypeConfig, T> for CommitResponder<T> {
    fn on_commit(&mut self, log_id: LogId) {
        drop(self.0.take().map(|sender| sender.send(Ok(log_id))));
    }

    fn on_complete(self, result: T) {
        drop(self.0.map(|sender| sender.send(Err(result))));
    }
}

/// An encoded `raftpb.ProposalBatch`. It is decoded once, when it is applied.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Commands(pub(crate) Bytes);

/// The properties of a member in the log, besides its vote.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Node {
    /// Where other members dial it.
    pub(crate) peer_urls: Vec<String>,
    /// Whether it is a learner for etcd. For openraft every member without a vote is one, also a voter that has
    /// yet to catch up.
    pub(crate) is_learner: bool,
    /// Whether the leader promotes it once it keeps up. It means nothing unless the member is a learner.
    pub(crate) auto_promote: bool,
}

pub(crate) use openraft::alias::{CommittedLeaderIdOf, EntryOf, LogIdOf, VoteOf};

pub(crate) type Term = CommittedLeaderIdOf<TypeConfig>;
pub(crate) type LogId = LogIdOf<TypeConfig>;
pub(crate) type Vote = VoteOf<TypeConfig>;
pub(crate) type RaftEntry = EntryOf<TypeConfig>;
pub(crate) type RaftPayload = openraft::EntryPayload<Commands, Membership>;
pub(crate) type Membership = openraft::Membership<u64, Node>;
pub(crate) type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type AppendEntriesRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
pub(crate) type AppendResult = openraft::raft::AppendResult<TypeConfig>;
pub(crate) type RaftState = openraft::RaftState<TypeConfig>;
pub(crate) type MetricsReceiver<T> = openraft::alias::WatchReceiverOf<TypeConfig, T>;

/// What a vote request needs of a member's state.
pub(crate) fn vote_and_last_log_id(state: &RaftState) -> (Vote, Option<LogId>) {
    (*state.vote_ref(), state.log_ids.last().copied())
}

/// The peer URLs by member.
pub(crate) fn addresses(membership: &StoredMembership) -> BTreeMap<u64, Vec<String>> {
    membership.nodes().map(|(id, node)| (*id, node.peer_urls.clone())).collect()
}

impl fmt::Debug for Commands {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Commands({} bytes)", self.0.len())
    }
}

impl fmt::Display for Commands {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

impl fmt::Display for Node {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.peer_urls.join(","))
    }
}

/// A vote as the rules of leadership read it.
pub(crate) fn leadership_vote(Vote { leader_id, committed }: Vote) -> etcd_leadership::Vote {
    etcd_leadership::Vote {
        term: leader_id.term,
        candidate: leader_id.voted_for,
        has_won: committed,
    }
}
