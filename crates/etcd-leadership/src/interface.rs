//! What goes into the state machine, and what comes out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

/// The state of a member at one step. Indexes start at 1, and 0 means none.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// This member's id.
    pub id: u64,
    /// The last vote that is on disk.
    pub vote: Vote,
    /// Whether this member is the leader of the term of its vote.
    pub leads: bool,
    /// The winner of the vote, if it is known. It may be silent by now.
    pub leader: Option<u64>,
    /// The ids of the members that vote, which may include this one.
    pub voters: BTreeSet<u64>,
    /// Whether this member is a learner, which gets the log but has no vote.
    pub is_learner: bool,
    /// The other members.
    pub peers: BTreeMap<u64, Peer>,
    /// `false` while this member recovers lost data, and after its removal.
    pub may_campaign: bool,
    /// Whether this member has never led or followed.
    pub is_joining: bool,
    /// Whether another member has said that it leads, or has a longer log.
    pub is_behind: bool,
    /// Whether a member still owes its response to this one's request for a vote.
    pub awaits_vote: bool,
    /// This member's leader priority. A leader hands over to a voter with a higher one.
    pub priority: u32,
    /// Whether this member knows that another one has a different state.
    pub has_difference: bool,
    /// The index of the last entry in this member's log.
    pub last_index: u64,
    /// The index of the last entry that this member has synced. Only known while it leads.
    pub synced: u64,
    /// The index of the last entry that this member knows to be committed.
    pub committed: u64,
    /// The index of the last entry that this member has applied.
    pub applied: u64,
    /// A random number from 0 to 1, which spreads timeouts.
    pub jitter: f64,
}

impl View {
    /// The term in which this member leads; `None` if it does not lead.
    pub fn led_term(&self) -> Option<u64> {
        self.leads.then_some(self.vote.term)
    }

    pub(super) fn is_only_voter(&self) -> bool {
        self.voters.iter().eq([&self.id])
    }

    /// The voters besides this member, with their ids.
    pub fn other_voters(&self) -> impl Iterator<Item = (u64, &Peer)> {
        self.peers.iter().filter(|(id, _)| self.voters.contains(id)).map(|(id, peer)| (*id, peer))
    }

    pub(super) fn is_quorum(&self, voters: usize) -> bool {
        voters > self.voters.len() / 2
    }
}

/// A member's term, and the candidate that it has voted for in that term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Vote {
    /// The term of the vote.
    pub term: u64,
    /// The candidate's id. It is 0 in a vote for nobody.
    pub candidate: u64,
    /// Whether a quorum is known to have elected the candidate.
    pub has_won: bool,
}

/// Another member, as this one sees it.
#[derive(Debug, Clone, Default)]
pub struct Peer {
    /// The last entry that it has synced. Only known while this member leads.
    pub matched: u64,
    /// The leader priority that it has last reported.
    pub priority: u32,
    /// Whether it has enough disk space to lead, as far as this member knows.
    pub has_disk_space: bool,
    /// Since when the members have had a stream, whichever opened it.
    pub connected_since: Option<Instant>,
    /// Whether this member has opened one, which shows that the other's peer URLs work.
    pub is_reachable: bool,
}

/// A follower has accepted a request of this leader.
#[derive(Debug, Clone, Copy)]
pub struct Response {
    /// The follower's id.
    pub follower: u64,
    /// The term in which this leader sent the request.
    pub term: u64,
    /// When the request was sent.
    pub sent: Instant,
    /// What the request was.
    pub kind: ResponseKind,
}

/// The kind of request that a follower has accepted.
#[derive(Debug, Clone, Copy)]
pub enum ResponseKind {
    /// A request to append entries.
    Append,
    /// With the follower's applied index.
    Heartbeat {
        /// The index of the last entry that the follower has applied.
        applied: u64,
    },
}

/// Why another member asks for a vote or a pre-vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Candidacy {
    /// It has heard no leader in time.
    Timeout,
    /// The leader has handed over to it.
    Transfer,
    /// It has found that the leader's process has ended. It outranks this member by its log, or else by its id.
    LeaderFailed {
        /// Whether it outranks this member.
        outranks: bool,
    },
}

/// The cause of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The member has started. This is the first event.
    Started,
    /// Time has passed, or the view has changed.
    Tick,
    /// The result of [`Action::PingPeers`].
    PeersAnswered,
    /// The result of [`Action::SyncVote`].
    VoteSynced(Vote),
    /// The result of [`Action::PingLeader`].
    Pinged {
        /// The leader that was pinged.
        leader: u64,
        /// What became of the ping.
        result: Ping,
    },
    /// The result of [`Action::CompareLinks`].
    LinksCompared {
        /// The follower that was asked.
        follower: u64,
        /// Whether it has links to all voters that this member has, and to a further one.
        has_more: bool,
    },
    /// A caller asks for a leadership transfer.
    Transfer {
        /// The voter that is to lead.
        target: u64,
        /// What to do if it does not take over.
        fallback: Fallback,
    },
}

/// The result of a ping to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ping {
    /// The leader has responded.
    Answered,
    /// No process listens at the URLs.
    Refused,
    /// The ping has no response for another reason, so the leader may still run.
    Failed,
}

/// What the leader does if the target of a transfer has responded, but does not take over in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fallback {
    /// The leader campaigns again, to stay in office.
    Campaign,
    /// For a leader that leaves, or cannot serve.
    TransferToAnother,
}

/// What a step tells its driver to do.
///
/// The driver drops an action while an equal one is in progress, so that none pile up behind a disk that hangs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Connect to the other members. Their handshakes may show that this one was removed, or has lost data.
    PingPeers,
    /// Wait until no vote of this member is being written.
    SyncVote,
    /// Ask for pre-votes, and campaign if a quorum grants them.
    PreVote,
    /// Campaign in the next term, without pre-votes.
    Campaign,
    /// Campaign as the only voter. The member cannot lose, so its data count as its own from here on.
    CampaignAlone,
    /// Find out whether the process of this leader still runs.
    PingLeader(u64),
    /// Find out whether this follower has links to all voters that this member has, and to a further one.
    CompareLinks(u64),
    /// Campaign without waiting for an election timeout, if a quorum also misses this leader.
    ReplaceLeader(u64),
    /// Tell the callers that there has been no leader for long.
    ReportLeaderLost,
    /// Send a heartbeat to each other member.
    Heartbeat,
    /// Warn that this much time has passed between two heartbeats.
    WarnOfLateHeartbeat(Duration),
    /// Become a follower in the term after this one. If the followers' processes have ended, they have elected nobody.
    StepDown {
        /// The term in which this member has led.
        term: u64,
        /// Whether the followers' connections closed soon after their last responses.
        have_followers_ended: bool,
    },
    /// Log why this member prepares a transfer by itself.
    ExplainHandOver {
        /// The voter that is to lead.
        target: u64,
        /// Why it is to lead.
        reason: Reason,
    },
    /// Tell the callers that the target was not ready in time, or the reason has gone. This member goes on leading.
    AbandonTransfer,
    /// Stop taking writes, and tell the target to campaign.
    Transfer(u64),
    /// See [`Fallback`].
    TransferToAnother {
        /// The target that has not taken over.
        failed: u64,
        /// The next target.
        target: u64,
    },
    /// End a transfer that has failed by a campaign of this member.
    CampaignAgain {
        /// The target that has not taken over.
        failed: u64,
        /// The term in which this member began the transfer.
        term: u64,
    },
}

/// Why a leader hands over by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A write to the leader's log has taken this long so far.
    DiskHangs(Duration),
    /// The leader has been applying one entry for this long.
    ApplyLags(Duration),
    /// The target has a higher leader priority.
    Priority {
        /// The leader's priority.
        own: u32,
        /// The target's priority.
        target: u32,
    },
    /// The target has links to more voters.
    MoreLinks,
}

impl Reason {
    /// Whether the leader can serve, so that only this one successor is worth a transfer.
    pub(super) fn is_preference(self) -> bool {
        matches!(self, Reason::Priority { .. } | Reason::MoreLinks)
    }
}
