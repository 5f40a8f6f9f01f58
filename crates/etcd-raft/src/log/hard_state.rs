//! Raft's hard state.

use etcd_membership::MemberId;
use etcd_storage::Log;

use crate::log::records::{COMMITTED, VOTE, decode_vote};
use crate::{Error, Position};

/// The state that raft must save before it responds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    /// The current term.
    pub term: u64,
    /// The member that got this member's vote in that term; 0 for none.
    pub vote: MemberId,
    /// The last entry that is known to be committed.
    pub commit: Position,
}

impl HardState {
    /// Reads it from a log; zeros if the member has never voted.
    ///
    /// # Errors
    /// `Damaged` if it is unreadable.
    pub fn load(log: &Log) -> Result<HardState, Error> {
        let commit = log.mark(COMMITTED).and_then(|bytes| Position::from_bytes(&bytes));
        let state = HardState { commit: commit.unwrap_or_default(), ..HardState::default() };
        let Some(vote) = log.mark(VOTE) else { return Ok(state) };
        let vote = decode_vote(&vote)?.leader_id;
        Ok(HardState { term: vote.term, vote: MemberId(vote.voted_for), ..state })
    }
}
