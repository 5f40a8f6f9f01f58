//! The entries that a member has acknowledged to this leader.
//!
//! Openraft would send lost entries again to any member. A member must first learn of its loss, from a heartbeat,
//! and rejoin.

use std::sync::Arc;

use etcd_membership::MemberId;
use openraft::raft::AppendError;
use parking_lot::Mutex;

use crate::types::openraft_types::{AppendResult, LogId, Vote};

/// The last entry that one member has acknowledged. Cheap to clone; clones share it.
#[derive(Clone, Default)]
pub(crate) struct AcknowledgedLog {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The vote of this member as the leader. Acknowledgements to an earlier one do not count.
    vote: Option<Vote>,
    last: Option<LogId>,
    has_lost_entries: bool,
}

/// A conflict at an acknowledged entry, which openraft must not see.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Reverted {
    #[error("the member has lost entries that it had acknowledged")]
    LostEntries,
    /// Requests may overtake each other when calls move to another stream.
    #[error("an append has overtaken an earlier one")]
    Reordered,
}

impl AcknowledgedLog {
    /// Forgets the acknowledgements of a member that has rejoined, if `result` contradicts one up to `before`.
    pub(crate) fn revert(&self, result: &AppendResult, before: Option<LogId>) {
        if matches!(result, Err(AppendError::Conflict { log_id: conflict, .. }) if Some(*conflict) <= before)
        {
            self.state.lock().last = None;
        }
    }

    /// The last acknowledged entry.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.state.lock().last
    }

    /// Checks the response to an append message, and notes what it acknowledges. `before` is
    /// [`AcknowledgedLog::last`] when it was sent. Must be called in the order of the requests.
    pub(crate) fn check(
        &self,
        member: MemberId,
        vote: &Vote,
        before: Option<LogId>,
        result: AppendResult,
    ) -> Result<AppendResult, Reverted> {
        let mut state = self.state.lock();
        if state.vote.as_ref() != Some(vote) {
            *state = State { vote: Some(*vote), ..State::default() };
        }
        match &result {
            Ok(matching) => {
                state.last = state.last.max(*matching);
                state.has_lost_entries = false;
            }
            Err(AppendError::Conflict { log_id: conflict, .. })
                if Some(*conflict) <= state.last =>
            {
                if Some(*conflict) > before {
                    return Err(Reverted::Reordered);
                }
                if !std::mem::replace(&mut state.has_lost_entries, true) {
                    tracing::warn!(%member, "the member has lost entries that it had acknowledged");
                }
                return Err(Reverted::LostEntries);
            }
            Err(_) => {}
        }
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Position;

    #[test]
    fn a_member_may_lack_only_what_it_has_not_acknowledged() {
        let log = AcknowledgedLog::default();
        let id = |index| Position { term: 1, index }.log_id().expect("not the first position");
        let conflict = |index| Err(AppendError::Conflict { log_id: id(index), hint: None });
        let check =
            |term, result| log.check(MemberId(7), &Vote::new(term, 1), log.last(), result).is_ok();
        assert!(check(1, conflict(9)), "the leader looks for the end of the member's log");
        assert!(check(1, Ok(Some(id(5)))));
        assert!(check(1, conflict(6)));
        assert!(!check(1, conflict(5)));
        assert!(check(2, conflict(5)), "another term");
        assert!(check(2, Ok(Some(id(5)))));
        log.revert(&conflict(4), log.last());
        assert!(check(2, conflict(4)), "it starts again");
        assert!(check(2, Ok(Some(id(2)))));
        assert!(!check(2, conflict(2)));
        let overtaking = log.check(MemberId(7), &Vote::new(2, 1), Some(id(1)), conflict(2));
        assert_eq!(overtaking.err(), Some(Reverted::Reordered));
    }
}
