//! Decides which copies share a *past*: one history of writes.
//!
//! Revisions are comparable only within one past. A restore adds a billion to the revision, and a
//! forced cluster reuses revisions for other writes.

use std::collections::BTreeSet;

use etcd_backup::{Moment, Timeline, TimelineId, may_share_past};
use etcd_follow::Restored;
use etcd_membership::{ClusterId, MemberId, cluster_id};
use etcd_migration::Provenance;

/// The most members among which the initial ones are searched. Each further one doubles the work.
const MAX_SEARCHED_MEMBERS: usize = 16;

/// What is known about the past of a copy. An unknown field matches any other copy.
#[derive(Clone, Default)]
pub(crate) struct Past {
    members: BTreeSet<MemberId>,
    cluster: Option<ClusterId>,
    history: Option<u64>,
    timeline: Option<TimelineId>,
    /// An index of its log, with the revision after that entry.
    point: Option<(u64, i64)>,
}

impl Past {
    /// The past of a snapshot or a data directory with this last revision.
    pub(crate) fn of_data(data: &Provenance, revision: i64) -> Past {
        let (members, point) = (data.members.clone(), data.index.map(|index| (index, revision)));
        Past { members, cluster: data.cluster, history: data.history, timeline: None, point }
    }

    pub(crate) fn of_timeline(timeline: &Timeline) -> Past {
        Past::of_backup(timeline.id, timeline.cluster_id, timeline.history_id(), timeline.end())
    }

    /// The past of the timeline that a restore has read.
    pub(crate) fn of_restore(done: &Restored) -> Past {
        Past::of_backup(done.timeline, done.cluster_id, done.history_id, Some(done.moment))
    }

    fn of_backup(id: TimelineId, cluster: u64, history: Option<u64>, at: Option<Moment>) -> Past {
        Past {
            members: BTreeSet::new(),
            cluster: Some(ClusterId(cluster)),
            history,
            timeline: Some(id),
            // A backup that no member has made counts the entries by itself.
            point: history.and(at).map(|at| (at.index, at.revision)),
        }
    }

    /// Whether its cluster has ever had this member.
    pub(crate) fn has_had(&self, member: MemberId) -> bool {
        self.members.contains(&member)
    }

    /// Whether nothing shows that the two are different pasts.
    pub(crate) fn may_be(&self, other: &Past) -> bool {
        fn agree<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
            one.zip(other).is_none_or(|(one, other)| one == other)
        }
        let is_same_cluster = match (self.cluster, other.cluster) {
            (Some(one), Some(other)) => one == other,
            _ if !self.members.is_empty() && !other.members.is_empty() => {
                !self.members.is_disjoint(&other.members)
            }
            (Some(cluster), None) => other.may_have_founded(cluster),
            (None, Some(cluster)) => self.may_have_founded(cluster),
            (None, None) => true,
        };
        is_same_cluster
            && agree(self.history, other.history)
            && agree(self.timeline, other.timeline)
            && self.point.zip(other.point).is_none_or(|(one, other)| may_share_past(one, other))
    }

    /// Whether some of the known members may have founded `cluster`. A snapshot has no cluster id,
    /// but it lists the initial members among others, and the id is their hash.
    fn may_have_founded(&self, cluster: ClusterId) -> bool {
        let subset = |bits: u32| {
            let members = self.members.iter().enumerate();
            members.filter(move |(at, _)| bits >> at & 1 == 1).map(|(_, id)| *id)
        };
        !(1..=MAX_SEARCHED_MEMBERS).contains(&self.members.len())
            || (1..1 << self.members.len()).any(|bits| cluster_id(subset(bits)) == cluster)
    }
}
