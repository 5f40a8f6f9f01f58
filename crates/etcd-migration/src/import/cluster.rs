//! Tracks the members and the version of a cluster while log entries are replayed.

use bytes::Bytes;
use etcd_membership::Members;
use etcd_raft::{Membership, Payload, Position, Proposal, RaftMember};

use crate::import::entry::{ClusterRequest, EtcdEntry};

/// The id of all proposals that come from the log of an etcd.
pub(crate) const IMPORTED: u64 = 0;

/// The members and the version of a cluster at one log position.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cluster {
    pub(crate) members: Members,
    /// For example "3.5.0"; `None` until the members have agreed on a version.
    pub(crate) version: Option<String>,
    /// `--max-learners`. A change that exceeds it is rejected, as it was by etcd.
    pub(crate) max_learners: usize,
}

impl Cluster {
    /// Applies an entry to the members and the version.
    pub(crate) fn apply(&mut self, entry: &EtcdEntry) -> Result<(), String> {
        match entry {
            EtcdEntry::Blank => {}
            EtcdEntry::Change(change) => {
                // A rejected change stays in the log without any effect.
                let _ = self.members.change(change, self.max_learners);
            }
            EtcdEntry::Request(request) => self.apply_request(request)?,
        }
        Ok(())
    }

    /// Converts an entry for this server's log. A membership change is applied, and becomes the
    /// resulting membership.
    pub(crate) fn convert(&mut self, position: Position, entry: EtcdEntry) -> Payload {
        match entry {
            EtcdEntry::Blank => Payload::Blank,
            EtcdEntry::Request(command) => {
                // No client waits for the response.
                Payload::Commands(vec![Proposal { id: IMPORTED, command, awaited: false }])
            }
            EtcdEntry::Change(change) => match self.members.change(&change, self.max_learners) {
                Ok(()) => Payload::Membership(self.membership(position)),
                Err(_) => Payload::Blank,
            },
        }
    }

    /// Returns the raft membership, in effect since the entry at `position`.
    pub(crate) fn membership(&self, position: Position) -> Membership {
        let member = |member: &etcd_membership::Member| RaftMember {
            peer_urls: member.peer_urls.clone(),
            is_learner: member.is_learner,
            awaits_vote: false,
        };
        let members = self.members.iter().map(|m| (m.id, member(m))).collect();
        Membership { position, members }
    }

    fn apply_request(&mut self, request: &Bytes) -> Result<(), String> {
        let ClusterRequest { version, attributes, .. } = ClusterRequest::of(request)?;
        if let Some(version) = version {
            self.version = Some(version.ver);
        }
        if let Some(set) = attributes {
            let attributes = set.member_attributes.unwrap_or_default();
            // The member may have been removed in the meantime.
            let _ = self.members.set_attributes(
                etcd_membership::MemberId(set.member_id),
                attributes.name,
                attributes.client_urls,
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use etcd_membership::{Change, Member, MemberId};

    use super::*;

    #[test]
    fn a_rejected_change_becomes_a_blank_entry() {
        let mut cluster = Cluster { max_learners: 1, ..Cluster::default() };
        let urls = |id: u64| vec![format!("http://{id}:1")];
        let add = |id, is_learner| {
            let member = Member { is_learner, ..Member::unstarted(MemberId(id), urls(id)) };
            EtcdEntry::Change(Change::Add(member))
        };
        let at = |index| Position { term: 2, index };
        let mut convert = |index, entry| cluster.convert(at(index), entry);
        let Payload::Membership(first) = convert(1, add(1, false)) else { panic!("accepted") };
        assert_eq!((first.position, first.members.len()), (at(1), 1));
        let Payload::Membership(second) = convert(2, add(2, true)) else { panic!("accepted") };
        assert_eq!(second.voters().collect::<Vec<_>>(), [MemberId(1)]);
        for rejected in
            [add(3, true), add(1, false), EtcdEntry::Change(Change::Remove(MemberId(9)))]
        {
            assert!(matches!(convert(3, rejected), Payload::Blank));
        }
    }
}
