//! What a member remembers in each of its roles.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::interface::{Fallback, Ping};

/// The state of a member that may have to campaign.
pub(super) struct Election {
    /// The election timer runs from here.
    pub(super) since: Instant,
    pub(super) timeout: Duration,
    /// Whether the timer has got more time for a pending vote.
    pub(super) is_extended: bool,
    /// Who was the first to ask for pre-votes since this member's last vote.
    pub(super) first_to_ask: Option<u64>,
    /// After its start, or a pause of its process, the member listens to its peers until then.
    pub(super) listens_until: Option<Instant>,
    /// The elections in a row that this member has taken part in without learning of a leader.
    pub(super) rounds: u32,
    pub(super) is_syncing_vote: bool,
    /// Set when the sync of the vote has completed, and cleared in the same step.
    pub(super) is_vote_synced: bool,
    pub(super) has_seen_longer_log: bool,
    pub(super) has_campaigned_alone: bool,
    pub(super) leaderless_samples: u32,
}

impl Election {
    pub(super) fn new(now: Instant) -> Election {
        Election {
            since: now,
            timeout: Duration::ZERO,
            is_extended: false,
            first_to_ask: None,
            listens_until: None,
            rounds: 0,
            is_syncing_vote: false,
            is_vote_synced: false,
            has_seen_longer_log: false,
            has_campaigned_alone: false,
            leaderless_samples: 0,
        }
    }
}

/// What a follower knows of its connection to the leader.
#[derive(Default)]
pub(super) struct Following {
    pub(super) is_pinging: bool,
    pub(super) last_ping: Option<(Instant, Ping)>,
    pub(super) refused_at: Option<Instant>,
    /// When it last tried to replace the leader.
    pub(super) tried_at: Option<Instant>,
}

/// The state of a leader in one term.
#[derive(Default)]
pub(super) struct Leading {
    /// When the last heartbeat was due.
    pub(super) heartbeat_at: Option<Instant>,
    /// The last response of a quorum as the last check found it, and the checks since it has changed.
    pub(super) responded: Option<Instant>,
    pub(super) silent_checks: u32,
    pub(super) have_followers_ended: bool,
    /// In how many comparisons in a row each follower has had more links than this leader.
    pub(super) more_links: BTreeMap<u64, u32>,
    pub(super) transfer: Option<Transfer>,
}

#[derive(Clone, Copy)]
pub(super) struct Transfer {
    pub(super) target: u64,
    pub(super) fallback: Fallback,
    /// Whether no caller has asked for it. Then it begins only if the leader still has a reason.
    pub(super) is_hand_over: bool,
    /// `false` while the leader waits for the target to respond, and to have the entries up to
    /// `committed`.
    pub(super) has_begun: bool,
    pub(super) committed: u64,
    /// The start of the current step, and the time that each step may take.
    pub(super) since: Instant,
    pub(super) timeout: Duration,
}
