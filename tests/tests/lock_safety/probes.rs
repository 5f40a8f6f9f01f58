//! Sequential puts on every member. They show when there was a leader, how long commands took, and
//! in which interval each revision was created.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::lease_expiry::{EXTENSION, Leadership};
use pb::kv_client::KvClient;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tonic::transport::{Channel, Endpoint};

const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// After a timeout the probe reconnects: the connection may have broken silently, or the request
/// may be waiting for a dead leader. The timeout doubles with each retry, for slow members.
const INITIAL_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_TIMEOUT: Duration = Duration::from_secs(16);

/// The acknowledged puts. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Probes {
    probes: Arc<Mutex<Vec<Probe>>>,
}

/// One acknowledged put.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Probe {
    pub(crate) member: usize,
    pub(crate) sent: Instant,
    pub(crate) acknowledged: Instant,
    pub(crate) revision: i64,
    pub(crate) term: u64,
}

impl Probes {
    /// Probes one member until the runtime stops.
    pub(crate) async fn probe_member(self, url: String, member: usize) {
        let mut timeout = INITIAL_TIMEOUT;
        loop {
            let endpoint = Endpoint::from_shared(url.clone()).expect("a URL");
            let mut client = KvClient::new(endpoint.connect_lazy());
            while let Some(probe) = probe(&mut client, member, timeout).await {
                self.probes.lock().unwrap_or_else(PoisonError::into_inner).push(probe);
                timeout = INITIAL_TIMEOUT;
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
            timeout = (timeout * 2).min(MAX_TIMEOUT);
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    /// Whether every member has acknowledged a probe that was sent after `after`.
    pub(crate) fn all_responded(&self, members: usize, after: Instant) -> bool {
        let probes = self.probes.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = probes.iter().rev().take_while(|probe| probe.acknowledged > after);
        let mut responded = vec![false; members];
        recent.filter(|probe| probe.sent > after).for_each(|probe| responded[probe.member] = true);
        responded.iter().all(|responded| *responded)
    }

    /// Builds the timeline of the probes so far.
    pub(crate) fn timeline(&self) -> Timeline {
        Timeline::new(self.probes.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }
}

/// Puts a key. Returns `None` on an error or a timeout.
async fn probe(client: &mut KvClient<Channel>, member: usize, timeout: Duration) -> Option<Probe> {
    let sent = Instant::now();
    let key = format!("probe/{member}").into();
    let put = client.put(pb::PutRequest { key, ..pb::PutRequest::default() });
    let response = tokio::time::timeout(timeout, put).await.ok()?.ok()?;
    let acknowledged = Instant::now();
    let header = response.into_inner().header?;
    Some(Probe { member, sent, acknowledged, revision: header.revision, term: header.raft_term })
}

/// The acknowledged puts in revision order.
pub(crate) struct Timeline {
    revisions: Vec<i64>,
    /// For each probe, the latest send time of it and all earlier probes.
    sent: Vec<Instant>,
    /// For each probe, the earliest response time of it and all later probes.
    acknowledged: Vec<Instant>,
    /// Each member's probes, which do not overlap.
    by_member: BTreeMap<usize, Vec<Probe>>,
    leaderships: Vec<Leadership>,
}

impl Timeline {
    pub(crate) fn new(mut probes: Vec<Probe>) -> Timeline {
        probes.sort_unstable_by_key(|probe| probe.revision);
        let mut sent: Vec<Instant> = probes.iter().map(|probe| probe.sent).collect();
        for index in 1..sent.len() {
            sent[index] = sent[index].max(sent[index - 1]);
        }
        let mut acknowledged: Vec<Instant> =
            probes.iter().map(|probe| probe.acknowledged).collect();
        for index in (1..acknowledged.len()).rev() {
            acknowledged[index - 1] = acknowledged[index - 1].min(acknowledged[index]);
        }
        let mut by_member: BTreeMap<usize, Vec<Probe>> = BTreeMap::new();
        for probe in &probes {
            by_member.entry(probe.member).or_default().push(*probe);
        }
        let revisions = probes.iter().map(|probe| probe.revision).collect();
        Timeline { revisions, sent, acknowledged, by_member, leaderships: leaderships(&probes) }
    }

    /// Returns a lower bound on the time at which `revision` was created, if one is known.
    pub(crate) fn not_before(&self, revision: i64) -> Option<Instant> {
        let index = self.revisions.partition_point(|known| *known < revision);
        index.checked_sub(1).map(|index| self.sent[index])
    }

    /// Returns an upper bound on the time at which `revision` was created, if one is known.
    pub(crate) fn not_after(&self, revision: i64) -> Option<Instant> {
        let index = self.revisions.partition_point(|known| *known <= revision);
        self.acknowledged.get(index).copied()
    }

    /// Returns a time by which the member had processed all requests sent until `after`: the time
    /// at which it acknowledged a later probe.
    pub(crate) fn settled(&self, member: usize, after: Instant) -> Option<Instant> {
        let probes = self.by_member.get(&member)?;
        probes
            .get(probes.partition_point(|probe| probe.sent <= after))
            .map(|probe| probe.acknowledged)
    }

    /// Returns the highest latency of the probes in flight between `from` and `to`.
    pub(crate) fn longest(&self, from: Instant, to: Instant) -> Duration {
        let overlapping = self.by_member.values().flat_map(|probes| {
            let first = probes.partition_point(|probe| probe.acknowledged <= from);
            probes[first..].iter().take_while(|probe| probe.sent < to)
        });
        overlapping.map(|probe| probe.acknowledged - probe.sent).max().unwrap_or_default()
    }

    /// Returns the leaderships since `from`, and the one before them.
    pub(crate) fn leaderships(&self, from: Instant) -> &[Leadership] {
        let first = self.leaderships.partition_point(|leadership| leadership.last_seen < from);
        &self.leaderships[first.saturating_sub(1)..]
    }
}

/// Derives the leaderships. An election timeout without a quorum starts a new one, even within a
/// term.
fn leaderships(probes: &[Probe]) -> Vec<Leadership> {
    let mut leaderships: Vec<(u64, Leadership)> = Vec::new();
    for probe in probes {
        match leaderships.last_mut() {
            Some((term, leadership))
                if *term == probe.term && probe.acknowledged < leadership.last_seen + EXTENSION =>
            {
                leadership.first_seen = leadership.first_seen.min(probe.acknowledged);
                leadership.last_seen = leadership.last_seen.max(probe.sent);
            }
            _ => {
                let leadership =
                    Leadership { first_seen: probe.acknowledged, last_seen: probe.sent };
                leaderships.push((probe.term, leadership));
            }
        }
    }
    leaderships.into_iter().map(|(_, leadership)| leadership).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds probes that alternate between two members, with revisions 10, 20 and so on. Each
    /// tuple has the send and response times in tenths of a second, and the term.
    fn timeline(start: Instant, probes: &[(u64, u64, u64)]) -> Timeline {
        let at = |tenths: u64| start + Duration::from_millis(tenths * 100);
        let probes = (0..).zip(probes).map(|(number, &(sent, acknowledged, term))| Probe {
            member: number % 2,
            sent: at(sent),
            acknowledged: at(acknowledged),
            revision: 10 * (i64::try_from(number).expect("a few") + 1),
            term,
        });
        Timeline::new(probes.collect())
    }

    #[test]
    fn the_probes_around_a_revision_bound_its_time() {
        let start = Instant::now();
        let at = |tenths: u64| start + Duration::from_millis(tenths * 100);
        let timeline = timeline(start, &[(1, 4, 2), (0, 3, 2), (5, 9, 2), (6, 7, 2)]);
        assert_eq!((timeline.not_before(5), timeline.not_after(5)), (None, Some(at(3))));
        assert_eq!((timeline.not_before(25), timeline.not_after(25)), (Some(at(1)), Some(at(7))));
        assert_eq!((timeline.not_before(41), timeline.not_after(41)), (Some(at(6)), None));
        assert_eq!((timeline.settled(0, at(1)), timeline.settled(1, at(6))), (Some(at(9)), None));
        assert_eq!(timeline.longest(at(4), at(9)), Duration::from_millis(400));
    }

    #[test]
    fn a_leadership_ends_with_its_term_or_after_an_election_timeout_without_a_response() {
        let start = Instant::now();
        let probes = [(0, 1, 2), (5, 6, 2), (20, 21, 2), (22, 23, 3), (30, 31, 3)];
        let timeline = timeline(start, &probes);
        let tenths = |moment: Instant| (moment - start).as_millis() / 100;
        let leaderships: Vec<_> = timeline
            .leaderships(start)
            .iter()
            .map(|leadership| (tenths(leadership.first_seen), tenths(leadership.last_seen)))
            .collect();
        assert_eq!(leaderships, [(1, 5), (21, 20), (23, 30)]);
    }
}
