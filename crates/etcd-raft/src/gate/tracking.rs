//! Who has run and who was removed, for a state machine that does not [track](crate::StateMachine::tracks_members) that.
//!
//! A member on an empty directory learns only from its peers that it has lost data. So each member keeps the
//! *participants*, those that have led or followed, in a mark of its log.

use std::collections::BTreeSet;

use etcd_membership::MemberId;
use etcd_storage::LogOperation;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{Gate, Remote, State};
use crate::Position;
use crate::log::status_record::encode;
use crate::recovery::history::History;

const PARTICIPANTS: &str = "participants";
/// Far more than a cluster has members. Removed ones are forgotten.
const MAX_PARTICIPANTS: usize = 1024;

/// What a leader sends with heartbeats. Releases up to 0.1.6 read only the history.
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
    pub(crate) fn track_members(&mut self, applied: watch::Receiver<Position>) {
        let history = self.record().history;
        let stored = self.log.mark(PARTICIPANTS).and_then(|it| serde_json::from_slice(&it).ok());
        let state = self.state.get_mut();
        state.participants = stored.unwrap_or_default();
        state.encode_history(history);
        self.applied = Some(applied);
    }

    pub(crate) fn tracks_members(&self) -> bool {
        self.applied.is_some()
    }

    /// Notes that a follower has stored an entry of this leader.
    pub(crate) fn record_follower(&self, follower: MemberId) {
        self.record_participants(&[self.member.0, follower.0]);
    }

    /// Notes the participants in a leader's [`Announcement`].
    pub(super) fn record_participants_of(&self, announcement: &[u8]) {
        if self.tracks_members()
            && let Ok(Announcement { participants, .. }) = serde_json::from_slice(announcement)
        {
            self.record_participants(&Vec::from_iter(participants));
        }
    }

    pub(super) fn record_participants(&self, ids: &[u64]) {
        let is_known = |id| self.state.lock().participants.contains(id);
        if !self.tracks_members() || ids.iter().all(is_known) {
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

    /// Whether a member has entries that are not applied here. One of them may undo its removal: releases up to 0.1.6
    /// could add a removed id again, unless the state machine tracked the members.
    pub(super) fn may_be_ahead(&self, remote: &Remote) -> bool {
        self.applied.as_ref().is_some_and(|applied| remote.last > *applied.borrow())
            && remote.record.is_some_and(|it| it.history.fork == self.record().history.fork)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::history::Origin;

    #[test]
    fn earlier_releases_read_the_history_of_an_announcement() {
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
