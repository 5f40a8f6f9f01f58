//! Which process is a member. A copy of a data directory has all ids of its original (`SAFETY.md#copies`).

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use etcd_membership::MemberId;
use serde::{Deserialize, Serialize};
use tokio::sync::{SetOnce, watch};
use tokio::time::Instant;

/// The most members, and the most copies, that are remembered. Beyond that, the oldest is verified again.
const MAX_PROCESSES: usize = 256;

/// Tells a process from all others. It is drawn anew at each start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Incarnation(u64);

/// A process, with the member that it claims to be.
pub(crate) type Claim = (MemberId, Incarnation);

/// This process, and those of the other members.
pub(crate) struct Incarnations {
    pub(crate) own: Incarnation,
    /// Set when another member has dialed this process, which never happens to a copy.
    pub(crate) dialed: SetOnce<()>,
    /// Whether a member has refused this process as a copy, and none has dialed it since.
    pub(crate) is_refused_as_copy: AtomicBool,
    others: watch::Sender<Others>,
}

/// Invariant: no process is in both maps.
#[derive(Default)]
struct Others {
    /// The process that counts as each member, and when it was last admitted.
    admitted: BTreeMap<MemberId, (Incarnation, Instant)>,
    /// When each was proved to be a copy, and when it last dialed.
    copies: BTreeMap<Claim, (Instant, Instant)>,
}

impl Others {
    fn is_admitted(&self, (member, incarnation): Claim) -> bool {
        self.admitted.get(&member).is_some_and(|it| it.0 == incarnation)
    }
}

impl Incarnations {
    pub(crate) fn new() -> Incarnations {
        let own = Incarnation(rand::random_range(1..=u64::MAX));
        Incarnations {
            own,
            dialed: SetOnce::new(),
            is_refused_as_copy: false.into(),
            others: Default::default(),
        }
    }

    /// Accepts a process as the member that it claims to be, in place of any other process.
    pub(crate) fn admit(&self, claim: Claim) {
        self.others.send_modify(|others| {
            others.copies.remove(&claim);
            insert(&mut others.admitted, claim.0, claim.1);
        });
    }

    /// Whether a process counts as its member.
    pub(crate) fn is_admitted(&self, claim: Claim) -> bool {
        self.others.borrow().is_admitted(claim)
    }

    pub(crate) fn admitted_as(&self, member: MemberId) -> Option<Incarnation> {
        self.others.borrow().admitted.get(&member).map(|it| it.0)
    }

    /// Completes when [`Incarnations::is_admitted`] holds.
    pub(crate) async fn admitted(&self, claim: Claim) {
        drop(self.others.subscribe().wait_for(|others| others.is_admitted(claim)).await);
    }

    /// Notes that a process is a copy, unless it is the admitted one. Returns whether that is news.
    pub(crate) fn record_copy(&self, claim: Claim) -> bool {
        self.others.send_if_modified(|others| {
            let since = others.copies.get(&claim).map(|it| it.0);
            if others.is_admitted(claim) {
                return false;
            }
            insert(&mut others.copies, claim, since.unwrap_or_else(Instant::now));
            since.is_none()
        })
    }

    /// Whether a process was proved to be a copy.
    pub(crate) fn is_copy(&self, claim: Claim) -> bool {
        self.others.borrow().copies.contains_key(&claim)
    }

    /// Whether a copy of this member has been refused for at least `lasting`, the last time within `memory`.
    pub(crate) fn refuses(&self, member: MemberId, lasting: Duration, memory: Duration) -> bool {
        self.others.borrow().copies.iter().any(|((id, _), (first, latest))| {
            *id == member && *latest - *first >= lasting && latest.elapsed() <= memory
        })
    }
}

/// Inserts a value with the current time, and drops the oldest one of a full map.
fn insert<K: Ord + Copy, V>(map: &mut BTreeMap<K, (V, Instant)>, key: K, value: V) {
    map.insert(key, (value, Instant::now()));
    if map.len() > MAX_PROCESSES {
        let oldest = map.iter().min_by_key(|(_, (_, at))| *at).map(|(key, _)| *key);
        map.retain(|key, _| Some(*key) != oldest);
    }
}
