//! Who has run, for a state machine that does not [track](crate::StateMachine::tracks_members) that.
//!
//! A member on an empty directory learns only from its peers that it has lost data. So each member keeps the
//! *participants*, those that have led or followed, in a mark of its log.

use std::collections::BTreeSet;

use etcd_membership::MemberId;
use etcd_storage::LogOperation;
use serde::{Deserialize, Serialize};

use super::{Gate, State};
use crate::log::status_record::encode;
use crate::recovery::history::History;

const PARTICIPANTS: &str = "participants";
/// Far more than a cluster has members. Removed ones are forgotten.
const MAX_PARTICIPANTS: usize = 1024;

/// What a leader sends with heartbeats.
#[derive(Serialize, Deserialize)]
struct Announcement {
    #[serde(flatten)]
    history: History,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    participants: BTreeSet<u64>,
}

impl State {
    pub(super) fn encode_history(&mut self, history: History) {
        let participants = self.participants.clone();
        self.encoded_history = encode(&Announcement { history, participants });
    }
}

impl Gate {
    /// Loads the participants, and records them from now on.
    pub(crate) fn keep_participants(&mut self) {
        let history = self.record().history;
        let stored = self.log.mark(PARTICIPANTS).and_then(|it| serde_json::from_slice(&it).ok());
        let state = self.state.get_mut();
        state.participants = stored.unwrap_or_default();
        state.encode_history(history);
        self.keeps_participants = true;
    }

    /// Notes that a follower has stored an entry of this leader.
    pub(crate) fn record_follower(&self, follower: MemberId) {
        self.record_participants(&[self.member.0, follower.0]);
    }

    /// Notes the participants in a leader's [`Announcement`].
    pub(super) fn record_participants_of(&self, announcement: &[u8]) {
        if self.keeps_participants
            && let Ok(Announcement { participants, .. }) = serde_json::from_slice(announcement)
        {
            self.record_participants(&Vec::from_iter(participants));
        }
    }

    pub(super) fn record_participants(&self, ids: &[u64]) {
        let is_known = |id| self.state.lock().participants.contains(id);
        if !self.keeps_participants || ids.iter().all(is_known) {
            return;
        }
        let members = self.members.borrow().clone();
        // The history must not change until it is encoded.
        let record = self.record.borrow();
        let mut state = self.state.lock();
        let all = state.participants.iter().chain(ids).copied();
        let current = all.filter(|id| !members.is_removed(MemberId(*id)));
        let participants: BTreeSet<u64> = current.take(MAX_PARTICIPANTS).collect();
        // A process that may be an old copy leaves its data as they are.
        if participants != state.participants && record.status.may_follow() {
            let value = encode(&participants);
            self.log.submit(LogOperation::Mark { name: PARTICIPANTS, value });
            state.participants = participants;
            state.encode_history(record.history);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::history::Origin;

    #[test]
    fn an_announcement_can_be_read_as_its_history() {
        let history = History { id: u64::MAX, ..History::of(Origin::Restore(7)) };
        let mut state = State::default();
        state.encode_history(history);
        assert_eq!(state.encoded_history, encode(&history));
        state.participants.insert(u64::MAX);
        state.encode_history(history);
        assert_eq!(serde_json::from_slice(&state.encoded_history).ok(), Some(history));
        let read: Announcement = serde_json::from_slice(&state.encoded_history).unwrap();
        assert_eq!(read.participants, state.participants);
    }
}
