//! The members of the consensus.

use std::collections::{BTreeMap, BTreeSet};

use etcd_membership::{Member, MemberId, Members};
use etcd_proto::raftpb::{MemberRecord, MembershipRecord};

use crate::Position;
use crate::types::openraft_types as types;

/// The members that get the log, as an entry of the log sets them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Membership {
    /// The position of that entry.
    pub position: Position,
    /// The members by id.
    pub members: BTreeMap<MemberId, RaftMember>,
}

/// The properties of a member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RaftMember {
    /// The member's advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// Whether it is a learner: it gets the log and has no vote.
    pub is_learner: bool,
    /// Whether it gets a vote when it has caught up. So a new voter that does not start cannot cost the cluster its
    /// quorum. A learner with this mark is promoted once it has kept up for a while.
    pub awaits_vote: bool,
}

impl RaftMember {
    /// Whether it has a vote.
    pub fn votes(&self) -> bool {
        !self.is_learner && !self.awaits_vote
    }
}

impl Membership {
    /// Voters with one peer URL each, as for [`Options::bootstrap`](crate::Options::bootstrap).
    pub fn of_voters(voters: impl IntoIterator<Item = (MemberId, String)>) -> Membership {
        let voter = |url| RaftMember { peer_urls: vec![url], ..RaftMember::default() };
        let members = voters.into_iter().map(|(id, url)| (id, voter(url))).collect();
        Membership { members, ..Membership::default() }
    }

    /// The members that have a vote.
    pub fn voters(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.members.iter().filter(|(_, member)| member.votes()).map(|(id, _)| *id)
    }

    /// The same members, without names and client URLs.
    pub(crate) fn to_members(&self) -> Members {
        let members = self.members.iter().map(|(id, member)| {
            let is_learner = member.is_learner;
            Member { is_learner, ..Member::unstarted(*id, member.peer_urls.clone()) }
        });
        Members::new(members.collect::<Vec<_>>()).expect("each member has its own id")
    }

    pub(crate) fn record(&self) -> MembershipRecord {
        let members = self.members.iter().map(|(id, member)| MemberRecord {
            id: id.0,
            peer_urls: member.peer_urls.clone(),
            is_learner: member.is_learner,
            awaits_vote: member.awaits_vote,
        });
        MembershipRecord {
            members: members.collect(),
            term: self.position.term,
            index: self.position.index,
        }
    }

    pub(crate) fn from_record(record: MembershipRecord) -> Membership {
        let members = record.members.into_iter().map(|member| {
            let MemberRecord { id, peer_urls, is_learner, awaits_vote } = member;
            (MemberId(id), RaftMember { peer_urls, is_learner, awaits_vote })
        });
        Membership {
            position: Position { term: record.term, index: record.index },
            members: members.collect(),
        }
    }

    pub(crate) fn from_openraft(position: Position, membership: &types::Membership) -> Membership {
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(id, node)| {
            let (votes, peer_urls) = (voters.contains(id), node.peer_urls.clone());
            let is_learner = node.is_learner && !votes;
            let awaits_vote = (!node.is_learner || node.auto_promote) && !votes;
            (MemberId(*id), RaftMember { peer_urls, is_learner, awaits_vote })
        });
        Membership { position, members: members.collect() }
    }

    pub(crate) fn to_openraft(&self) -> types::Membership {
        if self.members.is_empty() {
            return types::Membership::default();
        }
        let voters: BTreeSet<u64> = self.voters().map(|id| id.0).collect();
        types::Membership::new(vec![voters], self.nodes()).expect("every voter is among the nodes")
    }

    pub(crate) fn to_stored(&self) -> types::StoredMembership {
        types::StoredMembership::new(self.position.log_id(), self.to_openraft())
    }

    pub(crate) fn nodes(&self) -> BTreeMap<u64, types::Node> {
        let node = |member: &RaftMember| types::Node {
            peer_urls: member.peer_urls.clone(),
            is_learner: member.is_learner,
            auto_promote: member.is_learner && member.awaits_vote,
        };
        self.members.iter().map(|(id, member)| (id.0, node(member))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn votes_and_learners_survive_all_conversions() {
        let member = |is_learner, awaits_vote| {
            let peer_urls = vec![format!("http://{is_learner}-{awaits_vote}:1")];
            RaftMember { peer_urls, is_learner, awaits_vote }
        };
        let members =
            [member(false, false), member(false, true), member(true, false), member(true, true)];
        let members = (1..).map(MemberId).zip(members).collect();
        let position = Position { term: 2, index: 7 };
        let membership = Membership { position, members };
        assert_eq!(membership.voters().collect::<Vec<_>>(), [MemberId(1)]);
        assert_eq!(Membership::from_record(membership.record()), membership);
        let there = membership.to_openraft();
        assert_eq!(there.voter_ids().collect::<Vec<_>>(), [1]);
        assert_eq!(Membership::from_openraft(position, &there), membership);
    }
}
