//! Checks the recorded history against the invariants of locks and leases.
//!
//! The checks do not depend on the machine's load. The probe puts around a deletion bound its time,
//! and a leader gets extra time according to the latency of commands in that period.

use super::history::{Hold, Lease, Record};
use super::probes::Timeline;
use etcd_tests::lease_expiry::{EXTENSION, expiry_deadline};
use etcd_tests::watch_recorder::RecordedEvent;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A lease is revoked within two election timeouts of its expiry. One is a new leader's extension;
/// within the other the leader must find and revoke the lease.
const REVOKE_DELAY: Duration = EXTENSION;

/// The upper bound on TCP's first retransmission timeout.
const FIRST_RETRANSMISSION: Duration = Duration::from_secs(1);

/// What the watcher and the probes observed until `at`.
pub(crate) struct Observations {
    pub(crate) at: Instant,
    pub(crate) events: Vec<RecordedEvent>,
    pub(crate) timeline: Timeline,
}

/// The statistics and violations of a run.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// The number of locks acquired and elections won.
    pub(crate) acquisitions: usize,
    /// How many of those were held until their lease expired.
    pub(crate) abandoned: usize,
    pub(crate) leases: usize,
    pub(crate) renewals: u64,
    /// The longest time by which a lease outlived its TTL, counted from its last renewal or from
    /// the start of a new leader.
    pub(crate) max_expiry_delay: Duration,
    pub(crate) violations: Vec<String>,
}

/// A key from its creation to its deletion.
#[derive(Debug, Clone)]
struct Generation {
    lease: i64,
    created: i64,
    deleted: Option<Deletion>,
}

#[derive(Debug, Clone, Copy)]
struct Deletion {
    revision: i64,
    /// When the watcher received the event.
    at: Instant,
}

/// Checks everything that had completed when the observations were taken.
pub(crate) fn check(record: &Record, observations: &Observations) -> Outcome {
    let Observations { at, events, timeline } = observations;
    let mut outcome = Outcome {
        acquisitions: record.holds.iter().filter(|hold| hold.is_contended()).count(),
        leases: record.leases.len(),
        renewals: record.leases.values().map(|lease| lease.renewals).sum(),
        ..Outcome::default()
    };
    check_no_gap(events, &mut outcome);
    check_mutual_exclusion(record, *at, &mut outcome);
    let generations = generations(events);
    let newest = events.last().map_or(0, |event| event.revision);
    for hold in record.holds.iter().filter(|hold| hold.revision <= newest) {
        check_hold(record, hold, &generations, timeline, &mut outcome);
    }
    for (key, generation) in generations
        .iter()
        .flat_map(|(key, generations)| generations.iter().map(move |generation| (key, generation)))
    {
        if generation.lease == 0 {
            continue;
        }
        match record.leases.get(&generation.lease) {
            Some(lease) => check_expiry(key, lease, generation, timeline, &mut outcome),
            None => outcome.violations.push(format!("{key} has an unknown lease: {generation:?}")),
        }
    }
    outcome.violations.extend_from_slice(&record.violations);
    outcome
}

/// Checks that the events cover every revision in order.
fn check_no_gap(events: &[RecordedEvent], outcome: &mut Outcome) {
    let mut last = 1;
    for event in events {
        if event.revision != last && event.revision != last + 1 {
            outcome.violations.push(format!("after revision {last} came {event:?}"));
        }
        last = event.revision;
    }
}

/// Checks that no two clients hold the same lock at the same time.
fn check_mutual_exclusion(record: &Record, at: Instant, outcome: &mut Outcome) {
    let mut queues: BTreeMap<&str, Vec<(&Hold, Instant)>> = BTreeMap::new();
    for hold in &record.holds {
        let until = hold.until(record);
        if hold.from < until && hold.from < at {
            queues.entry(&hold.queue).or_default().push((hold, until));
        }
    }
    for holds in queues.values_mut() {
        holds.sort_unstable_by_key(|(hold, _)| hold.from);
        let mut last: Option<(&Hold, Instant)> = None;
        for &(hold, until) in &*holds {
            if let Some((other, end)) = last.filter(|(_, end)| *end > hold.from) {
                let time = end.min(until) - hold.from;
                let both = format!("{} and {}", other.by, hold.by);
                outcome
                    .violations
                    .push(format!("two holders for {time:?}, {both}: {other:?} and {hold:?}"));
            }
            if last.is_none_or(|(_, end)| end < until) {
                last = Some((hold, until));
            }
        }
    }
}

/// Checks that a holder's key exists for as long as the holder may rely on it.
fn check_hold(
    record: &Record,
    hold: &Hold,
    generations: &BTreeMap<&str, Vec<Generation>>,
    timeline: &Timeline,
    outcome: &mut Outcome,
) {
    let until = hold.until(record);
    outcome.abandoned +=
        usize::from(hold.is_contended() && until == record.leases[&hold.lease].valid_until);
    let generations =
        generations.get(&hold.key[..]).map_or(&[][..], |generations| &generations[..]);
    let existed = |generation: &&Generation| {
        generation.created <= hold.revision
            && generation.deleted.is_none_or(|end| end.revision > hold.revision)
    };
    let Some(generation) = generations.iter().find(existed) else {
        return outcome
            .violations
            .push(format!("held without a key: {hold:?}, but {generations:?}"));
    };
    let Some(end) = generation.deleted else { return };
    let gone = timeline.not_after(end.revision).map_or(end.at, |known| known.min(end.at));
    if gone < until {
        let early = until - gone;
        let lease = &record.leases[&hold.lease];
        outcome.violations.push(format!(
            "gone {early:?} early, {}: {hold:?}, {generation:?}, {lease:?}",
            hold.by
        ));
    }
}

/// Checks that a key does not outlive its lease, and that the lease does not outlive its TTL.
fn check_expiry(
    key: &str,
    lease: &Lease,
    generation: &Generation,
    timeline: &Timeline,
    outcome: &mut Outcome,
) {
    let mut last_acknowledged = lease.last_acknowledged;
    for renewal in &lease.unacknowledged {
        // Until the member responds again, it may still apply the renewal.
        let Some(settled) = timeline.settled(renewal.member, renewal.given_up) else { return };
        // TCP retransmits what a partition delayed, even for a client that is gone, and doubles its
        // timeout each time.
        last_acknowledged =
            last_acknowledged.max(settled + (settled - renewal.sent) + FIRST_RETRANSMISSION);
    }
    let end = generation.deleted.map_or(i64::MAX, |end| end.revision);
    let Some(last_alive) = timeline.not_before(end) else { return };
    let slow = timeline.longest(last_acknowledged + lease.ttl, last_alive);
    // The leader confirms its quorum before it proposes the revoke, so allow for two commands.
    let revoke_delay = REVOKE_DELAY + slow * 2;
    let last = expiry_deadline(
        last_acknowledged,
        lease.ttl,
        revoke_delay,
        timeline.leaderships(last_acknowledged),
    );
    let due = match last - revoke_delay {
        own if own == last_acknowledged + lease.ttl => own,
        extended => extended - EXTENSION,
    };
    outcome.max_expiry_delay =
        outcome.max_expiry_delay.max(last_alive.saturating_duration_since(due));
    if last_alive > last {
        let late = last_alive - last;
        outcome
            .violations
            .push(format!("{key} was still there {late:?} too late: {generation:?}, {lease:?}"));
    }
}

impl Hold {
    /// Returns the time until which the client may rely on the hold.
    fn until(&self, record: &Record) -> Instant {
        let lease = &record.leases[&self.lease];
        let end_requests = [self.released, lease.revoked];
        end_requests.into_iter().flatten().fold(lease.valid_until, Instant::min)
    }

    /// Whether this is a lock or an election, as opposed to a service key.
    fn is_contended(&self) -> bool {
        self.queue != self.key
    }
}

fn generations(events: &[RecordedEvent]) -> BTreeMap<&str, Vec<Generation>> {
    let mut by_key: BTreeMap<&str, Vec<Generation>> = BTreeMap::new();
    for event in events {
        let generations = by_key.entry(&event.key).or_default();
        let current = generations.last_mut().filter(|generation| generation.deleted.is_none());
        match (current, event.is_delete) {
            (Some(generation), true) => {
                generation.deleted = Some(Deletion { revision: event.revision, at: event.at });
            }
            // The key is overwritten.
            (Some(generation), false) => generation.lease = event.lease,
            (None, _) => {
                generations.push(Generation {
                    lease: event.lease,
                    created: event.revision,
                    deleted: None,
                });
            }
        }
    }
    by_key
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lock_safety::history::History;
    use crate::lock_safety::probes::Probe;

    const TTL: Duration = Duration::from_secs(5);

    /// Two clients that contend for the lock `q`. Their leases 1 and 2 are granted at the start.
    struct Scenario {
        start: Instant,
        history: History,
        events: Vec<RecordedEvent>,
    }

    impl Scenario {
        fn new() -> Scenario {
            let (start, history) = (Instant::now(), History::default());
            history.granted(1, TTL, start, start);
            history.granted(2, TTL, start, start);
            Scenario { start, history, events: Vec::new() }
        }

        fn at(&self, seconds: u64) -> Instant {
            self.start + Duration::from_secs(seconds)
        }

        /// Adds a put or a delete of the lease's key at the next revision.
        fn event(mut self, lease: i64, is_delete: bool, second: u64) -> Scenario {
            let revision = self.events.last().map_or(2, |event| event.revision + 1);
            let at = self.at(second);
            self.events.push(RecordedEvent {
                key: format!("q/{lease}"),
                is_delete,
                lease,
                revision,
                at,
            });
            self
        }

        /// Records that a client holds the lock from second `from`, and optionally releases it.
        fn hold(self, lease: i64, revision: i64, from: u64, released: Option<u64>) -> Scenario {
            let (by, queue, key) = (String::new(), "q".to_owned(), format!("q/{lease}"));
            let from = self.at(from);
            self.history.acquired(Hold { by, queue, key, lease, revision, from, released: None });
            if let Some(second) = released {
                self.history.releasing(lease, self.at(second));
            }
            self
        }

        /// Returns the violations after `seconds`, given that one leader acknowledged a probe every
        /// half second. These probes create no revisions.
        fn violations(&self, seconds: u64) -> String {
            let probe = |number: u64| {
                let sent = self.start + Duration::from_millis(number * 500);
                let before = self.events.iter().filter(|event| event.at <= sent);
                let revision = before.map(|event| event.revision).max().unwrap_or(1);
                Probe { member: 0, sent, acknowledged: sent, revision, term: 2 }
            };
            let timeline = Timeline::new((0..seconds * 2).map(probe).collect());
            let observations =
                Observations { at: self.at(seconds), events: self.events.clone(), timeline };
            check(&self.history.record(), &observations).violations.join("; ")
        }
    }

    #[test]
    fn consecutive_holders_pass() {
        let scenario = Scenario::new()
            .event(1, false, 0)
            .event(2, false, 0)
            .event(1, true, 2)
            .event(2, true, 6);
        let scenario = scenario.hold(1, 2, 0, Some(1)).hold(2, 4, 2, None);
        assert_eq!(scenario.violations(8), "");
    }

    #[test]
    fn two_holders_of_one_lock_are_detected() {
        let scenario = Scenario::new()
            .event(1, false, 0)
            .event(2, false, 0)
            .event(1, true, 6)
            .event(2, true, 6);
        let violations = scenario.hold(1, 2, 0, None).hold(2, 3, 3, None).violations(8);
        assert!(violations.starts_with("two holders for 2s, "), "{violations}");
    }

    #[test]
    fn a_lock_that_is_deleted_early_is_detected() {
        let scenario = Scenario::new().event(1, false, 0).event(1, true, 3).hold(1, 2, 0, None);
        let violations = scenario.violations(8);
        assert!(violations.starts_with("gone 2s early, "), "{violations}");
    }

    #[test]
    fn a_lock_without_a_key_is_detected() {
        let scenario = Scenario::new().event(1, false, 0).event(1, true, 1).hold(1, 3, 2, None);
        let violations = scenario.violations(8);
        assert!(violations.starts_with("held without a key: "), "{violations}");
    }

    #[test]
    fn a_key_that_outlives_its_lease_is_detected() {
        assert_eq!(
            Scenario::new().event(1, false, 0).event(1, true, 7).violations(6),
            "",
            "not overdue yet"
        );
        let violations = Scenario::new().event(1, false, 0).violations(8);
        assert!(violations.starts_with("q/1 was still there 1.5s too late: "), "{violations}");
    }

    #[test]
    fn a_revision_gap_is_detected() {
        let mut scenario = Scenario::new().event(1, false, 0).event(1, true, 6);
        scenario.events[1].revision += 1;
        assert!(scenario.violations(7).starts_with("after revision 2 came "));
    }
}
