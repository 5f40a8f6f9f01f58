//! Compacts the history, and compares the hashes of the members.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use etcd_proto::etcdserverpb as pb;
use futures_util::future::join_all;
use pb::maintenance_client::MaintenanceClient;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::history::SharedHistory;
use super::pace::log_uniform;
use super::proxy::{Proxy, answer};
use super::rare::Rare;
use super::violation::{Property, Violation};

const HASH_PAUSE: Duration = Duration::from_millis(500);

/// When a client compacts, and how far. It draws both for each compaction.
pub(super) struct Compactor {
    interval_ms: RangeInclusive<u64>,
    /// The number of revisions that stay readable.
    kept: RangeInclusive<u64>,
}

impl Compactor {
    /// Compacts all that it may, every two seconds.
    pub(super) const STEADY: Compactor = Compactor { interval_ms: 2000..=2000, kept: 1..=1 };
    /// Sometimes leaves a long history to watchers, and then gives the members much to remove at once.
    pub(super) const ERRATIC: Compactor = Compactor { interval_ms: 100..=30_000, kept: 1..=1000 };
    /// Keeps a long history, as Kubernetes does. After a restart or a Raft snapshot, watchers must read it from the disk.
    pub(super) const LENIENT: Compactor =
        Compactor { interval_ms: 1000..=30_000, kept: 500..=2000 };

    /// Compacts revisions that are in the event log, until it is cancelled.
    pub(super) async fn run(self, members: Vec<Proxy>, mut random: StdRng, history: SharedHistory) {
        for proxy in members.iter().cycle() {
            let distance = log_uniform(&mut random, self.kept.clone()) as usize - 1;
            let revision = {
                let mut history = history.lock();
                let compactable = history.events.compactable();
                let revision = history.events.before(compactable, distance).min(compactable);
                history.compacted = history.compacted.max(revision);
                revision
            };
            // The member may be down, or the revision compacted.
            let request = pb::CompactionRequest { revision, physical: false };
            let _ = answer(proxy.kv().compact(request)).await;
            sleep(Duration::from_millis(log_uniform(&mut random, self.interval_ms.clone()))).await;
        }
    }
}

/// Asks all members for their hash at a recent revision again and again, until it is cancelled.
pub(super) async fn compare_hashes(members: Vec<Proxy>, history: SharedHistory) {
    loop {
        history.pace.pause(HASH_PAUSE).await;
        let Some(revision) = last_put(&history) else { continue };
        let hashes = join_all(members.iter().map(|proxy| hash(proxy, revision))).await;
        let hashes = Vec::from_iter(hashes.into_iter().flatten());
        let compactions = BTreeSet::from_iter(hashes.iter().map(|hash| hash.compact_revision));
        if compactions.len() < hashes.len() {
            Rare::HashesCompared.reach();
        }
        history.report(check_hashes(revision, &hashes));
    }
}

/// At a put some key is live. Without one, the hash that a compaction has cached differs from a new one, as in etcd.
fn last_put(history: &SharedHistory) -> Option<i64> {
    let history = history.lock();
    let last = history.events.last();
    let mut newest_first = (0..=last).rev().map_while(|number| history.events.get(number));
    let put = newest_first.find_map(|it| it.events.iter().find(|event| event.version > 0))?;
    Some(put.mod_revision)
}

/// A member's hash of its records up to a revision.
#[derive(Debug, Clone, Copy)]
struct Hash {
    member: usize,
    compact_revision: i64,
    value: u32,
}

async fn hash(proxy: &Proxy, revision: i64) -> Option<Hash> {
    let mut client = MaintenanceClient::new(proxy.channel.clone());
    let response = answer(client.hash_kv(pb::HashKvRequest { revision })).await.ok()?;
    let pb::HashKvResponse { hash: value, compact_revision, .. } = response;
    Some(Hash { member: proxy.member, compact_revision, value })
}

/// Members with the same compact revision must have the same hash, however far they have come with the removal.
fn check_hashes(revision: i64, hashes: &[Hash]) -> Result<(), Violation> {
    for one in hashes {
        for other in hashes.iter().filter(|other| other.compact_revision == one.compact_revision) {
            Property::Agreement.require(one.value == other.value, || {
                let names = [one, other].map(|hash| hash.member + 1);
                format!("members {names:?} differ at revision {revision}: {hashes:?}")
            })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hashes_with_the_same_compact_revision_must_be_equal() {
        let agree = |hashes: [(i64, u32); 3]| {
            let hash = |(compact_revision, value)| Hash { member: 0, compact_revision, value };
            check_hashes(9, &hashes.map(hash)).is_ok()
        };
        assert!(agree([(5, 1), (7, 2), (5, 1)]));
        assert!(!agree([(7, 1), (5, 1), (5, 2)]));
    }
}
