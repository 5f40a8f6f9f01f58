//! What goes into the state machine, and what comes out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

/// The state of a member at one step. Indexes start at 1, and 0 means none.
#[derive(Debug, Clone, Default)]
pub(crate) struct View {
    pub(crate) id: u64,
    /// The last vote that is on disk.
    pub(crate) vote: Vote,
    pub(crate) leads: bool,
    /// The winner of the vote, if it is known. It may be silent by now.
    pub(crate) leader: Option<u64>,
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) is_learner: bool,
    /// The other members.
    pub(crate) peers: BTreeMap<u64, Peer>,
    /// `false` while this member recovers lost data, and after its removal.
    pub(crate) may_campaign: bool,
    /// Whether this member has never led or followed.
    pub(crate) is_joining: bool,
    /// Whether another member has said that it leads, or has a longer log.
    pub(crate) is_behind: bool,
    /// Whether a member still owes its response to this one's request for a vote.
    pub(crate) awaits_vote: bool,
    pub(crate) priority: u32,
    /// Whether this member knows that another one has a different state.
    pub(crate) has_difference: bool,
    pub(crate) last_index: u64,
    /// Only known while this member leads.
    pub(crate) synced: u64,
    pub(crate) committed: u64,
    pub(crate) applied: u64,
    /// A random number from 0 to 1, which spreads timeouts.
    pub(crate) jitter: f64,
}

impl View {
    pub(crate) fn led_term(&self) -> Option<u64> {
        self.leads.then_some(self.vote.term)
    }

    pub(super) fn is_only_voter(&self) -> bool {
        self.voters.iter().eq([&self.id])
    }

    pub(crate) fn other_voters(&self) -> impl Iterator<Item = (u64, &Peer)> {
        self.peers.iter().filter(|(id, _)| self.voters.contains(id)).map(|(id, peer)| (*id, peer))
    }

    pub(super) fn is_quorum(&self, voters: usize) -> bool {
        voters > self.voters.len() / 2
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Vote {
    pub(crate) term: u64,
    pub(crate) candidate: u64,
    pub(crate) has_won: bool,
}

/// Another member, as this one sees it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Peer {
    /// The last entry that it has synced. Only known while this member leads.
    pub(crate) matched: u64,
    pub(crate) priority: u32,
    pub(crate) has_disk_space: bool,
    /// Since when the members have had a stream, whichever opened it.
    pub(crate) connected_since: Option<Instant>,
    /// Whether this member has opened one, which shows that the other's peer URLs work.
    pub(crate) is_reachable: bool,
}

/// A follower has accepted a request of this leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Response {
    pub(crate) follower: u64,
    pub(crate) term: u64,
    /// When the request was sent.
    pub(crate) sent: Instant,
    pub(crate) kind: ResponseKind,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum ResponseKind {
    Append,
    /// With the follower's applied index.
    Heartbeat {
        applied: u64,
    },
}

/// Why another member asks for a vote or a pre-vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Candidacy {
    Timeout,
    /// The leader has handed over to it.
    Transfer,
    /// It has found that the leader's process has ended. It outranks this member by its log, or else by its id.
    LeaderFailed {
        outranks: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    Started,
    /// Time has passed, or the view has changed.
    Tick,
    /// The result of [`Action::PingPeers`].
    PeersAnswered,
    /// The result of [`Action::SyncVote`].
    VoteSynced(Vote),
    /// The result of [`Action::PingLeader`].
    Pinged {
        leader: u64,
        result: Ping,
    },
    /// The result of [`Action::CompareLinks`].
    LinksCompared {
        follower: u64,
        has_more: bool,
    },
    /// A caller asks for a leadership transfer.
    Transfer {
        target: u64,
        fallback: Fallback,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ping {
    Answered,
    /// No process listens at the URLs.
    Refused,
    Failed,
}

/// What the leader does if the target of a transfer has responded, but does not take over in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fallback {
    Campaign,
    /// For a leader that leaves, or cannot serve.
    TransferToAnother,
}

/// The driver drops an action while an equal one is in progress, so that none pile up behind a disk that hangs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    /// Connect to the other members. Their handshakes may show that this one was removed, or has lost data.
    PingPeers,
    /// Wait until no vote of this member is being written.
    SyncVote,
    /// Ask for pre-votes, and campaign if a quorum grants them.
    PreVote,
    Campaign,
    /// Campaign as the only voter. The member cannot lose, so its data count as its own from here on.
    CampaignAlone,
    PingLeader(u64),
    /// Find out whether this follower has links to all voters that this member has, and to a further one.
    CompareLinks(u64),
    /// Campaign without waiting for an election timeout, if a quorum also misses this leader.
    ReplaceLeader(u64),
    /// Tell the callers that there has been no leader for long.
    ReportLeaderLost,
    Heartbeat,
    /// Warn that this much time has passed between two heartbeats.
    WarnOfLateHeartbeat(Duration),
    /// Become a follower in the term after this one. If the followers' processes have ended, they have elected nobody.
    StepDown {
        term: u64,
        have_followers_ended: bool,
    },
    /// Log why this member prepares a transfer by itself.
    ExplainHandOver {
        target: u64,
        reason: Reason,
    },
    /// Tell the callers that the target was not ready in time, or the reason has gone. This member goes on leading.
    AbandonTransfer,
    /// Stop taking writes, and tell the target to campaign.
    Transfer(u64),
    /// See [`Fallback`].
    TransferToAnother {
        failed: u64,
        target: u64,
    },
    CampaignAgain {
        failed: u64,
        term: u64,
    },
}

/// Why a leader hands over by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    DiskHangs(Duration),
    ApplyLags(Duration),
    Priority { own: u32, target: u32 },
    MoreLinks,
}

impl Reason {
    /// Whether the leader can serve, so that only this one successor is worth a transfer.
    pub(super) fn is_preference(self) -> bool {
        matches!(self, Reason::Priority { .. } | Reason::MoreLinks)
    }
}
