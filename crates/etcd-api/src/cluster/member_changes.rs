//! Membership changes, and the checks that protect the quorum.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcd_apply::{Reply, Views};
use etcd_grpc::deadline::Deadline;
use etcd_membership::{Change, Member, MemberId, Members, PeerUrls, member_id};
use etcd_raft::{ChangeError, RaftInternals};
use tokio::time::Instant;

use crate::{Error, Reconfiguration, Strictness};

/// How long a member must have been connected to count as healthy (etcd: 5 s).
const HEALTH_INTERVAL: Duration = Duration::from_secs(5);

/// A new member with these URLs. Its id depends on the current time, so it is made here, before the
/// change is replicated.
pub(crate) fn new_member(urls: &[String], is_learner: bool) -> Result<Member, Error> {
    let urls = PeerUrls::parse(urls).map_err(|_| Error::MemberBadUrls)?;
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let id = member_id(&urls, "", Some(since.as_secs()));
    Ok(Member { is_learner, ..Member::unstarted(id, urls.into_vec()) })
}

/// Checks and makes membership changes.
pub(crate) struct MemberChanges {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) member_id: MemberId,
    pub(super) reconfiguration: Reconfiguration,
}

impl MemberChanges {
    /// Changes the members, and waits until this member has applied the change.
    pub(crate) async fn change_members(
        &self,
        change: Change,
        deadline: Deadline,
    ) -> Result<(), Error> {
        Ok(self.raft.change_members(change, deadline.at).await?)
    }

    /// Checks that adding a member does not endanger the quorum.
    pub(crate) fn check_add(&self, member: &Member) -> Result<(), Error> {
        if self.reconfiguration.strictness == Strictness::Lax {
            return Ok(());
        }
        let cluster = self.views.cluster();
        let members = &cluster.members;
        if !member.is_learner && !members.is_ready_to_add_voter() {
            tracing::warn!(local_member_id = %self.member_id, "rejecting member add request; not enough healthy members");

            return Err(Error::NotEnoughStartedMembers);
        }
        let voters = members.voters().count();
        // With one voter only that one has to be healthy.
        if voters > 1 && self.connected_voters(members) <= voters.div_ceil(2) {
            tracing::warn!(local_member_id = %self.member_id,
                "rejecting member add request; local member has not been connected to majority peers, \
                 reconfigure breaks active quorum");

            return Err(Error::Unhealthy);
        }
        Ok(())
    }

    /// Checks the new peer URLs of a member. An unknown member is reported first, as in etcd.
    pub(crate) fn check_update(&self, id: MemberId, urls: &[String]) -> Result<(), Error> {
        match PeerUrls::parse(urls) {
            Ok(_) => Ok(()),
            Err(_) if self.views.cluster().members.get(id).is_none() => Err(Error::MemberNotFound),
            Err(_) => Err(Error::MemberBadUrls),
        }
    }

    /// Checks that removing a member does not endanger the quorum.
    pub(crate) fn check_remove(&self, id: MemberId) -> Result<(), Error> {
        if self.reconfiguration.strictness == Strictness::Lax {
            return Ok(());
        }
        let cluster = self.views.cluster();
        let members = &cluster.members;
        if members.get(id).is_some_and(|member| member.is_learner) {
            return Ok(());
        }
        if !members.is_ready_to_remove_voter(id) {
            tracing::warn!(local_member_id = %self.member_id, "rejecting member remove request; not enough healthy members");

            return Err(Error::NotEnoughStartedMembers);
        }
        // A member that is down is not part of the current quorum.
        if id != self.member_id && !self.raft.is_active_since(id, Instant::now()) {
            return Ok(());
        }
        let voters = members.voters().count();
        let remaining = self.connected_voters(members).saturating_sub(1);
        if remaining < 1 + voters.saturating_sub(1) / 2 {
            tracing::warn!(local_member_id = %self.member_id,
                "rejecting member remove request; local member has not been connected to all peers, \
                 reconfigure breaks active quorum");
            return Err(Error::Unhealthy);
        }
        Ok(())
    }

    /// The number of voters that have been connected for [`HEALTH_INTERVAL`], this member included.
    fn connected_voters(&self, members: &Members) -> usize {
        let now = Instant::now();
        let since = now.checked_sub(HEALTH_INTERVAL).unwrap_or(now);
        let is_connected = |member: &&Member| {
            member.id == self.member_id || self.raft.is_active_since(member.id, since)
        };
        members.voters().filter(is_connected).count()
    }
}

impl From<ChangeError> for Error {
    fn from(error: ChangeError) -> Error {
        match error {
            ChangeError::Refused(error) => error.into(),
            // Only the client's deadline limits a membership change.
            ChangeError::TimedOut => Error::DeadlineExceeded,
            ChangeError::Stopped => Error::Stopped,
        }
    }
}

impl From<etcd_membership::Error> for Error {
    fn from(error: etcd_membership::Error) -> Error {
        use etcd_membership::Error as E;
        match error {
            E::IdRemoved | E::IdNotFound => Error::MemberNotFound,
            E::IdExists => Error::MemberExists,
            E::PeerUrlExists => Error::PeerUrlExists,
            E::NotLearner => Error::MemberNotLearner,
            E::TooManyLearners => Error::TooManyLearners,
            E::LastVoter => Error::NotEnoughStartedMembers,
            error => Error::other(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_member_has_sorted_urls_and_an_id_from_the_time() {
        let urls = ["http://b:1".to_owned(), " http://a:1".to_owned()];
        let before = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
        let member = new_member(&urls, true).expect("good URLs");
        assert_eq!(member.peer_urls, ["http://a:1", "http://b:1"]);
        assert!(member.is_learner && !member.is_started());
        let parsed = PeerUrls::parse(&urls).expect("good URLs");
        let mut ids = (before..before + 60).map(|now| member_id(&parsed, "", Some(now)));
        assert!(ids.any(|id| id == member.id));
        assert_eq!(super::new_member(&[], false), Err(Error::MemberBadUrls));
        assert_eq!(super::new_member(&["a:1".to_owned()], false), Err(Error::MemberBadUrls));
    }
}
