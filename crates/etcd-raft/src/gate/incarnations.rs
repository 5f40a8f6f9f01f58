//! Which process is a member. A copy of a data directory has all ids of its original, so a member is the process that
//! answers at its peer URLs (`SAFETY.md#copies`).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use etcd_membership::MemberId;
use etcd_storage::LogOperation;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::log::status_record::encode;
use crate::log::store::LogView;

/// The mark of the log with the found processes. It is only a cache, so it may be missing or old.
const FOUND: &str = "incarnations";
/// The most members whose incarnation is remembered. Beyond that, the one that was found first is probed again.
const MAX_MEMBERS: usize = 256;
/// The most refused processes that are remembered.
const MAX_REFUSED: usize = 64;

/// Tells a process from all others. It is drawn anew at each start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Incarnation(u64);

impl Incarnation {
    /// Stands for any process of a release up to 0.1.4, since those name no incarnation.
    pub(crate) const EARLIER_RELEASE: Incarnation = Incarnation(0);

    fn draw() -> Incarnation {
        Incarnation(rand::random_range(1..=u64::MAX))
    }
}

/// A process, with the member that it claims to be.
pub(crate) type Claim = (MemberId, Incarnation);

/// This process, and those that it has found at the peer URLs of the other members.
pub(crate) struct Incarnations {
    pub(crate) own: Incarnation,
    was_reached: AtomicBool,
    /// The latest of each member, with the time at which it was first found.
    found: watch::Sender<BTreeMap<MemberId, (Incarnation, Instant)>>,
    /// The times of the first and the latest refusal.
    refused: Mutex<BTreeMap<Claim, (Instant, Instant)>>,
    log: LogView,
}

impl Incarnations {
    /// Remembers the processes that were found before this start, since a wrong URL or a firewall may hide them by now.
    pub(crate) fn load(log: LogView) -> Incarnations {
        let stored: Option<Vec<(u64, Incarnation)>> =
            log.mark(FOUND).and_then(|value| serde_json::from_slice(&value).ok());
        let found =
            stored.into_iter().flatten().map(|(id, it)| (MemberId(id), (it, Instant::now())));
        Incarnations {
            own: Incarnation::draw(),
            was_reached: AtomicBool::default(),
            found: watch::Sender::new(found.collect()),
            refused: Mutex::default(),
            log,
        }
    }

    /// Whether another member has dialed this process, or could not have yet. None ever dials a copy.
    pub(crate) fn was_reached(&self) -> bool {
        self.was_reached.load(Relaxed)
    }

    pub(crate) fn record_reached(&self) {
        self.was_reached.store(true, Relaxed);
    }

    /// Notes the process that has answered at the peer URLs of a member.
    pub(crate) fn record_found(&self, (member, incarnation): Claim) {
        self.refused.lock().remove(&(member, incarnation));
        if self.found(member) == Some(incarnation) {
            return;
        }
        self.found.send_modify(|found| {
            found.insert(member, (incarnation, Instant::now()));
            if found.len() > MAX_MEMBERS {
                let oldest = found.iter().min_by_key(|(_, (_, at))| *at).map(|(id, _)| *id);
                found.retain(|id, _| Some(*id) != oldest);
            }
            let value = encode(&Vec::from_iter(found.iter().map(|(id, (it, _))| (id.0, *it))));
            self.log.submit_unsynced(LogOperation::Mark { name: FOUND, value });
        });
    }

    /// Whether a process is the last one that was found at the peer URLs of its member. One of an earlier release cannot
    /// show that, so it passes until another one is found there.
    pub(crate) fn is_verified(&self, (member, incarnation): Claim) -> bool {
        self.found(member).unwrap_or(Incarnation::EARLIER_RELEASE) == incarnation
    }

    /// Completes when [`Incarnations::is_verified`] holds.
    pub(crate) async fn verified(&self, claim: Claim) {
        let mut changes = self.found.subscribe();
        while !self.is_verified(claim) && changes.changed().await.is_ok() {}
    }

    /// Notes a refusal, and forgets the processes that were last refused over `memory` ago. Returns whether this one is new.
    pub(crate) fn record_refused(&self, claim: Claim, memory: Duration) -> bool {
        let (mut refused, now) = (self.refused.lock(), Instant::now());
        refused.retain(|_, (_, latest)| now - *latest <= memory);
        if let Some((_, latest)) = refused.get_mut(&claim) {
            *latest = now;
            return false;
        }
        refused.len() < MAX_REFUSED && refused.insert(claim, (now, now)).is_none()
    }

    /// Whether a process with this member's id has been refused for at least `lasting`, the last time within `memory`.
    pub(crate) fn refuses(&self, member: MemberId, lasting: Duration, memory: Duration) -> bool {
        self.refused.lock().iter().any(|((id, _), (first, latest))| {
            *id == member && *latest - *first >= lasting && latest.elapsed() <= memory
        })
    }

    fn found(&self, member: MemberId) -> Option<Incarnation> {
        self.found.borrow().get(&member).map(|(incarnation, _)| *incarnation)
    }
}
