//! Describes a copy of the data, and decides which copies share a *past*: one history of writes. Revisions are
//! comparable only within one past. A bootstrap, a restore and a forced cluster each begin another one.

use std::collections::BTreeSet;

use etcd_membership::{ClusterId, Member, MemberId, cluster_id};

/// Far more than the commands of one entry, and less than a bump by the clock adds in a second.
const MAX_REVISIONS_PER_ENTRY: u64 = 4096;
/// The most members among which the initial ones are searched. Each further one doubles the work.
const MAX_SEARCHED_MEMBERS: usize = 16;

/// A data directory, a snapshot, a state of a timeline, or a running cluster. Whatever it does not show is empty.
#[derive(Debug, Clone, Default)]
pub struct DataCopy {
    /// What messages call it.
    pub name: String,
    /// Its last revision.
    pub revision: i64,
    /// The index of its last entry.
    pub index: Option<u64>,
    /// The entry after which its users were taken. The restore of a timeline may take later ones than the state's.
    pub users_index: u64,
    /// Its cluster.
    pub cluster: Option<ClusterId>,
    /// Tells apart the pasts of clusters with that id.
    pub history: Option<u64>,
    /// The id of its timeline.
    pub timeline: Option<String>,
    /// The members of its cluster.
    pub members: Vec<Member>,
    /// Their ids, and those of the removed ones.
    pub member_ids: BTreeSet<MemberId>,
    /// How far it restricts access.
    pub auth: AuthState,
    /// The Unix time up to which it has all writes.
    pub written_micros: Option<i64>,
}

/// How far a state restricts access.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AuthState {
    /// Whether authentication is on.
    pub is_enabled: bool,
    /// Each change of a user or a role raises it. It is comparable only within one past.
    pub revision: u64,
    /// Stands for the users and roles themselves, if they are known.
    pub users: Option<UsersHash>,
}

/// A checksum of the rows of all users and then of all roles, each in the order of their names. Archives store it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UsersHash(pub u32);

impl UsersHash {
    /// The checksum with one more row.
    #[must_use]
    pub fn with(self, row: &[u8]) -> UsersHash {
        UsersHash(crc32c::crc32c_append(self.0, row))
    }
}

impl DataCopy {
    /// Whether nothing shows that the two have different pasts.
    pub fn may_share_past(&self, other: &DataCopy) -> bool {
        fn agree<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
            one.zip(other).is_none_or(|(one, other)| one == other)
        }
        let is_same_cluster = match (self.cluster, other.cluster) {
            (Some(one), Some(other)) => one == other,
            _ if !self.member_ids.is_empty() && !other.member_ids.is_empty() => {
                !self.member_ids.is_disjoint(&other.member_ids)
            }
            (Some(cluster), None) => other.may_have_bootstrapped(cluster),
            (None, Some(cluster)) => self.may_have_bootstrapped(cluster),
            (None, None) => true,
        };
        is_same_cluster
            && agree(self.history, other.history)
            && agree(self.timeline.as_ref(), other.timeline.as_ref())
            && self.point().zip(other.point()).is_none_or(|(one, other)| fits(one, other))
    }

    /// Whether their ids prove that the two have one past. Member ids do not, since a bootstrap repeats them.
    pub(crate) fn shares_past(&self, other: &DataCopy) -> bool {
        let has_same_history = self.history.is_some() && self.history == other.history;
        let has_same_timeline = self.timeline.is_some() && self.timeline == other.timeline;
        (has_same_history || has_same_timeline) && self.may_share_past(other)
    }

    /// A timeline that no member has written has no history id, and counts the entries by itself.
    fn point(&self) -> Option<(u64, i64)> {
        let is_raft_index = self.timeline.is_none() || self.history.is_some();
        self.index.filter(|_| is_raft_index).map(|index| (index, self.revision))
    }

    /// A guess for snapshots of etcd and of release 0.2.0, which have no cluster id. They list the initial members among
    /// others, and the id is the hash of those.
    fn may_have_bootstrapped(&self, cluster: ClusterId) -> bool {
        let subset = |bits: u32| {
            let members = self.member_ids.iter().enumerate();
            members.filter(move |(at, _)| bits >> at & 1 == 1).map(|(_, id)| *id)
        };
        !(1..=MAX_SEARCHED_MEMBERS).contains(&self.member_ids.len())
            || (1..1 << self.member_ids.len()).any(|bits| cluster_id(subset(bits)) == cluster)
    }
}

/// Whether the state `other` of a cluster has writes that its state `own` lacks. Each is the index of an entry and the
/// revision after it. A bumped state proves that only of an empty one.
pub fn has_later_writes(other: (u64, i64), own: (u64, i64)) -> bool {
    other.1 > own.1 && (own.1 <= 1 || fits(own, other))
}

/// Whether two such states can lie on one past. A bump raises the revision by more than its log can explain.
fn fits(one: (u64, i64), other: (u64, i64)) -> bool {
    let (earlier, later) = (one.min(other), one.max(other));
    let most = (later.0 - earlier.0).saturating_add(1).saturating_mul(MAX_REVISIONS_PER_ENTRY);
    earlier.1 <= later.1 && earlier.1.abs_diff(later.1) <= most
}
