//! The status of a member: what it may do in the consensus, and what changes that.

use serde::{Deserialize, Serialize};

use crate::Position;

/// The status of a member. It is stored in the raft log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum MemberStatus {
    /// The member's data directory is new, and it has neither led nor followed a leader. Only a founder or a restored
    /// member runs with this status.
    Joining,
    /// The member has or may have lost data, and with it votes and acknowledgements that other members may still count.
    Rejoining {
        /// The leader that found entries missing, and has them.
        witness: Option<u64>,
    },
    /// The member follows a leader again, but may lack entries that it had acknowledged.
    CatchingUp {
        /// A log that ends here or later has every such entry that was committed, or still can be.
        floor: Position,
    },
    /// The member has all that it has acknowledged, as far as it knows.
    Active,
    /// The member was removed from its cluster.
    Removed,
}

/// What a member learns about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Event {
    /// The member leads, or follows a leader.
    TookPart,
    /// Another member knows that this one has run before.
    RanBefore,
    /// The member starts without data, and founds no cluster. The peers that know of an earlier run may all be down.
    StartedEmpty,
    /// The member's log lacks an entry that it has acknowledged to this leader.
    LostEntry { leader: u64, entry: Position },
    /// The other members have supplied a floor, and this member has moved to their term.
    GotRejoinPoint { floor: Position },
    /// The member's log ends here.
    LogReached(Position),
    /// The member has applied its removal, or another member reports it.
    Removed,
}

impl MemberStatus {
    /// The status after an event.
    #[must_use]
    pub(crate) fn after(self, event: Event) -> MemberStatus {
        use MemberStatus::{Active, CatchingUp, Joining, Rejoining, Removed};
        match (self, event) {
            (_, Event::Removed) => Removed,
            (Joining, Event::TookPart) => Active,
            (Joining, Event::RanBefore | Event::StartedEmpty) => Rejoining { witness: None },
            // The member knows of that loss already.
            (CatchingUp { floor }, Event::LostEntry { entry, .. }) if entry <= floor => self,
            (Joining | CatchingUp { .. } | Active, Event::LostEntry { leader, .. }) => {
                Rejoining { witness: Some(leader) }
            }
            (Rejoining { .. }, Event::GotRejoinPoint { floor }) => CatchingUp { floor },
            (CatchingUp { floor }, Event::LogReached(last)) if last >= floor => Active,
            _ => self,
        }
    }

    /// Whether the member may campaign and lead.
    pub(crate) fn may_campaign(self) -> bool {
        matches!(self, MemberStatus::Joining | MemberStatus::Active)
    }

    /// Whether the member may vote for a candidate whose log ends at `last`, if the rules of Raft allow it.
    pub(crate) fn may_vote_for(self, last: Position) -> bool {
        match self {
            MemberStatus::CatchingUp { floor } => last >= floor,
            _ => self.may_campaign(),
        }
    }

    /// Whether the member may acknowledge the entries and heartbeats of a leader.
    pub(crate) fn may_follow(self) -> bool {
        !matches!(self, MemberStatus::Rejoining { .. } | MemberStatus::Removed)
    }
}
