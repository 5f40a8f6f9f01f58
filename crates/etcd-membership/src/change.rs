//! A requested change of the member set.

use crate::{Error, Member, MemberId, Members};

/// A change of the member set. It names members by id, so that a repeated request has no further effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Adds an unstarted member, as a voter or a learner.
    Add(Member),
    /// Removes a member. Its id can never be used again.
    Remove(MemberId),
    /// Replaces the peer URLs of a member. They are not normalised.
    UpdatePeerUrls(MemberId, Vec<String>),
    /// Makes a learner a voter.
    Promote(MemberId),
}

impl Change {
    /// The id of the affected member.
    #[must_use]
    pub fn member(&self) -> MemberId {
        match self {
            Change::Add(member) => member.id,
            Change::Remove(id) | Change::UpdatePeerUrls(id, _) | Change::Promote(id) => *id,
        }
    }

    /// Whether `members` show that the change was made, for a caller that has lost the response. A member that
    /// was removed meanwhile counts as added and promoted.
    #[must_use]
    pub fn is_done(&self, members: &Members) -> bool {
        match self {
            Change::Add(member) => {
                members.get(member.id).is_some() || members.is_removed(member.id)
            }
            Change::Remove(id) => members.is_removed(*id),
            Change::UpdatePeerUrls(id, peer_urls) => {
                members.get(*id).is_some_and(|member| member.peer_urls == *peer_urls)
            }
            Change::Promote(id) => {
                members.get(*id).is_some_and(|member| !member.is_learner) || members.is_removed(*id)
            }
        }
    }

    /// Whether `error` is what repeating this change returns after it has been applied.
    #[must_use]
    pub fn is_refused_once_done(&self, error: &Error) -> bool {
        let expected = match self {
            Change::Add(_) => Error::IdExists,
            Change::Remove(_) => Error::IdRemoved,
            Change::Promote(_) => Error::NotLearner,
            Change::UpdatePeerUrls(..) => return false,
        };
        *error == expected
    }
}

impl Members {
    /// Makes a change, after etcd's checks in etcd's order. There can be at most `max_learners` learners.
    ///
    /// # Errors
    ///
    /// The errors of [`Members::add`], [`Members::remove`], [`Members::update_peer_urls`] and
    /// [`Members::promote`].
    pub fn change(&mut self, change: &Change, max_learners: usize) -> Result<(), Error> {
        match change {
            Change::Add(member) => self.add(member.clone(), max_learners).map(drop),
            Change::Remove(id) => self.remove(*id).map(drop),
            Change::UpdatePeerUrls(id, peer_urls) => {
                self.update_peer_urls(*id, peer_urls.clone()).map(drop)
            }
            Change::Promote(id) => self.promote(*id).map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> Member {
        Member::unstarted(MemberId(id), vec![format!("http://10.0.0.{id}:2380")])
    }

    #[test]
    fn a_change_is_done_only_after_it_was_made() {
        let mut members = Members::new([member(1), member(2)]).expect("ids differ");
        let learner = Member { is_learner: true, ..member(3) };
        let moved = vec!["http://there:1".to_owned()];
        for change in [
            Change::Add(learner),
            Change::UpdatePeerUrls(MemberId(1), moved),
            Change::Promote(MemberId(3)),
            Change::Remove(MemberId(2)),
        ] {
            assert!(!change.is_done(&members), "{change:?}");
            members.change(&change, 1).expect("the change is valid");
            assert!(change.is_done(&members), "{change:?}");
            // Only an update of the peer URLs succeeds a second time.
            match members.change(&change, 1) {
                Ok(()) => assert!(matches!(change, Change::UpdatePeerUrls(..))),
                Err(error) => assert!(change.is_refused_once_done(&error), "{error}"),
            }
        }
    }

    /// One snapshot may contain both a change and the later removal of its member.
    #[test]
    fn a_change_stays_done_when_its_member_is_removed() {
        let mut members = Members::new([member(1), member(2)]).expect("ids differ");
        let learner = Member { is_learner: true, ..member(3) };
        let changes = [Change::Add(learner), Change::Promote(MemberId(3))];
        for change in changes.iter().chain([&Change::Remove(MemberId(3))]) {
            members.change(change, 1).expect("the change is valid");
        }
        for change in changes {
            assert!(change.is_done(&members), "{change:?}");
        }
    }

    #[test]
    fn a_refused_change_does_not_change_the_members() {
        let members = Members::new([member(1), member(2)]).expect("ids differ");
        let learner = Member { is_learner: true, ..member(3) };
        let taken = member(1).peer_urls;
        for (change, error) in [
            (Change::Add(member(2)), Error::IdExists),
            (Change::Add(learner), Error::TooManyLearners),
            (Change::Remove(MemberId(9)), Error::IdNotFound),
            (Change::UpdatePeerUrls(MemberId(2), taken), Error::PeerUrlExists),
            (Change::Promote(MemberId(2)), Error::NotLearner),
        ] {
            let mut changed = members.clone();
            assert_eq!(changed.change(&change, 0), Err(error), "{change:?}");
            assert_eq!(changed, members, "{change:?}");
        }
    }
}
