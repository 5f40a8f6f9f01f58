//! Keeps founders from beginning a cluster before all of them have answered.
//!
//! A founder that has lost its directory looks like one that has never run. Only a member that knows the cluster can tell
//! it otherwise, and that may be any founder.

use std::collections::BTreeSet;

use etcd_membership::MemberId;

use super::Gate;

impl Gate {
    pub(crate) fn wait_for_all_founders(&mut self) {
        if self.log.last().term == 0 {
            self.state.get_mut().answered = Some(BTreeSet::from([self.member.0]));
        }
    }

    /// Notes that this member has learned all that a handshake of that one says.
    pub(super) fn record_answer(&self, id: MemberId) {
        if let Some(answered) = &mut self.state.lock().answered
            && answered.len() < super::MAX_CONTACTS
        {
            answered.insert(id.0);
        }
    }

    /// Whether this member must neither campaign, nor vote for a candidate that has had no leader.
    pub(crate) fn awaits_founders(&self, voters: impl IntoIterator<Item = u64>) -> bool {
        let answered = self.state.lock().answered.clone();
        answered.is_some_and(|answered| {
            self.log.last().term == 0 && !voters.into_iter().all(|id| answered.contains(&id))
        })
    }
}
