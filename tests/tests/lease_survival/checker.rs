//! Checks the observed events against what must have happened to each lease and its keys.

use super::history::{History, Lease};
use super::leader_tracker::Leadership;
use etcd_tests::lease_expiry;
use etcd_tests::watch_recorder::RecordedEvent;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// An expired lease is revoked, and its watchers are notified, within this time. Leaders check for
/// expiry twice a second, and after a leader change expire at most 750 leases per second.
const REVOKE_DELAY: Duration = Duration::from_secs(2);

/// The tolerated drift between the clocks of a client and a leader.
const CLOCK_DRIFT: Duration = Duration::from_millis(100);

/// The statistics of a run.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The number of leases that are still alive.
    pub(crate) kept: usize,
    /// When each of the other leases expired.
    pub(crate) expired: Vec<Instant>,
    pub(crate) renewals: u64,
    /// The number of leases whose clients got no response in time.
    pub(crate) starved: usize,
    /// The longest time between two keep-alive responses for one lease.
    pub(crate) longest_gap: Duration,
    /// The largest ratio of such a gap to the lease's TTL.
    pub(crate) longest_gap_ratio: f64,
    /// The longest time by which a lease outlived its TTL.
    pub(crate) longest_expiry_delay: Duration,
}

/// Returns the time by which an abandoned lease must be revoked, on a machine with this slowdown.
pub(crate) fn expiry_deadline(lease: &Lease, leaderships: &[Leadership], slowdown: u32) -> Instant {
    let times: Vec<lease_expiry::Leadership> = leaderships.iter().map(Leadership::time).collect();
    lease_expiry::expiry_deadline(
        lease.last_possible_renewal,
        lease.ttl,
        REVOKE_DELAY * slowdown,
        &times,
    )
}

/// Checks every lease, and panics on a violation.
#[track_caller]
pub(crate) fn check(
    history: &History,
    leaderships: &[Leadership],
    events: &[RecordedEvent],
    slowdown: u32,
) -> Outcome {
    check_no_gap(events);
    let mut events_by_key: BTreeMap<&str, Vec<&RecordedEvent>> = BTreeMap::new();
    for event in events {
        events_by_key.entry(&event.key).or_default().push(event);
    }
    let mut outcome = Outcome {
        kept: 0,
        expired: Vec::new(),
        renewals: 0,
        starved: 0,
        longest_gap: Duration::ZERO,
        longest_gap_ratio: 0.0,
        longest_expiry_delay: Duration::ZERO,
    };
    let mut delete_revisions = BTreeSet::new();
    let mut violations = Vec::new();
    for (id, lease) in &history.leases() {
        outcome.renewals += lease.renewals;
        outcome.starved += usize::from(lease.starved);
        outcome.longest_gap = outcome.longest_gap.max(lease.longest_gap);
        let ratio = lease.longest_gap.as_secs_f64() / lease.ttl.as_secs_f64();
        outcome.longest_gap_ratio = outcome.longest_gap_ratio.max(ratio);
        let deletes = deletes(lease, &events_by_key);
        let result = match (history.is_abandoned_at(lease, Instant::now()), &deletes[..]) {
            (false, []) => {
                outcome.kept += 1;
                Ok(())
            }
            (false, _) => Err("expired although its client renews it"),
            (true, deletes) => check_expiry(lease, deletes, leaderships, slowdown),
        };
        if let Err(message) = result {
            violations
                .push(format!("lease {id}: {message}: {}", describe(lease, &deletes, leaderships)));
        } else if let Some(delete) = deletes.first() {
            let is_first = delete_revisions.insert(delete.revision);
            assert!(is_first, "lease {id} expired in the same revision as another: {delete:?}");
            outcome.expired.push(delete.at);
            let due = expiry_deadline(lease, leaderships, slowdown) - REVOKE_DELAY * slowdown;
            outcome.longest_expiry_delay =
                outcome.longest_expiry_delay.max(delete.at.saturating_duration_since(due));
        }
    }
    assert!(
        violations.is_empty(),
        "{} leases: {:#?}",
        violations.len(),
        &violations[..violations.len().min(20)]
    );
    outcome
}

/// Describes what happened to a lease, with times in seconds since its last renewal.
fn describe(lease: &Lease, deletes: &[&RecordedEvent], leaderships: &[Leadership]) -> String {
    let start = lease.renewed;
    let at = |moment: Instant| match moment.checked_duration_since(start) {
        Some(after) => format!("{:.2}", after.as_secs_f64()),
        None => format!("-{:.2}", (start - moment).as_secs_f64()),
    };
    let deletes: Vec<_> = deletes.iter().map(|delete| (at(delete.at), delete.revision)).collect();
    let leaderships = leaderships.iter().filter(|leadership| leadership.last_seen >= start);
    let leaderships: Vec<_> = leaderships
        .map(|leadership| {
            format!(
                "{}: {} to {}",
                leadership.term,
                at(leadership.first_seen),
                at(leadership.last_seen)
            )
        })
        .collect();
    let last_possible_renewal = at(lease.last_possible_renewal);
    format!(
        "{:?}, renewed until {last_possible_renewal}; deleted {deletes:?}; \
         terms {leaderships:?}; {lease:?}",
        lease.ttl
    )
}

/// Checks that an abandoned lease expired on time, and that one revision deleted all its keys.
fn check_expiry(
    lease: &Lease,
    deletes: &[&RecordedEvent],
    leaderships: &[Leadership],
    slowdown: u32,
) -> Result<(), &'static str> {
    let Some(delete) = deletes.first() else { return Err("never expired") };
    if deletes.len() != lease.keys.len()
        || deletes.iter().any(|other| other.revision != delete.revision)
    {
        return Err("its keys were not all deleted in one revision");
    }
    if delete.at + CLOCK_DRIFT < lease.renewed + lease.ttl {
        return Err("expired too early");
    }
    if delete.at > expiry_deadline(lease, leaderships, slowdown) {
        return Err("expired too late");
    }
    Ok(())
}

/// Returns the delete events of a lease's keys. Each key must have one put and at most one delete.
#[track_caller]
fn deletes<'a>(
    lease: &Lease,
    events_by_key: &BTreeMap<&str, Vec<&'a RecordedEvent>>,
) -> Vec<&'a RecordedEvent> {
    let mut deletes = Vec::new();
    for key in &lease.keys {
        match events_by_key.get(key.as_str()).map(|events| &events[..]) {
            Some([put]) if !put.is_delete => {}
            Some([put, delete]) if !put.is_delete && delete.is_delete => deletes.push(*delete),
            other => panic!("{key} was not put once and deleted at most once: {other:?}"),
        }
    }
    deletes
}

/// Checks that the events cover every revision in order, so nothing else changed in the cluster.
#[track_caller]
fn check_no_gap(events: &[RecordedEvent]) {
    let mut last = 1;
    for event in events {
        let is_next = event.revision == last + 1;
        assert!(is_next || event.revision == last, "after revision {last} came {event:?}");
        last = event.revision;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(5);

    /// A history with one abandoned lease of two keys, and one lease that is still renewed.
    fn history(start: Instant) -> History {
        let history = History::default();
        history.begin();
        for (id, abandon_after, keys) in [(7, Some(Duration::ZERO), "ab"), (8, None, "c")] {
            let keys = keys.chars().map(String::from).collect();
            let lease = Lease {
                ttl: TTL,
                keys,
                abandon_after,
                renewed: start,
                last_possible_renewal: start,
                renewals: 1,
                starved: false,
                longest_gap: Duration::ZERO,
            };
            history.add(id, lease);
        }
        history
    }

    /// Checks a run that puts all keys and then has `deletes`: key, revision, seconds since the
    /// start.
    fn check_deletes(deletes: &[(&str, i64, u64)], leaderships: &[(u64, u64)]) -> Outcome {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let seen = |key: &str, is_delete, revision, at| {
            let key = key.to_owned();
            RecordedEvent { key, is_delete, lease: 0, revision, at }
        };
        let puts = [("a", 2), ("b", 3), ("c", 4)];
        let puts = puts.iter().map(|(key, revision)| seen(key, false, *revision, start));
        let deletes =
            deletes.iter().map(|(key, revision, after)| seen(key, true, *revision, at(*after)));
        let events: Vec<RecordedEvent> = puts.chain(deletes).collect();
        let leaderships = (1..).zip(leaderships).map(|(term, (first, last))| Leadership {
            member: term,
            term,
            first_seen: at(*first),
            last_seen: at(*last),
            is_over: false,
        });
        check(&history(start), &leaderships.collect::<Vec<_>>(), &events, 1)
    }

    #[test]
    fn a_timely_expiry_passes() {
        let outcome = check_deletes(&[("a", 5, 6), ("b", 5, 6)], &[(0, 60)]);
        assert_eq!((outcome.kept, outcome.expired.len(), outcome.renewals), (1, 1, 2));
        assert_eq!(outcome.longest_expiry_delay, Duration::from_secs(1));
    }

    #[test]
    fn a_leader_change_restarts_the_ttl() {
        check_deletes(&[("a", 5, 15), ("b", 5, 15)], &[(0, 6), (7, 60)]);
    }

    #[test]
    #[should_panic(expected = "expired too late")]
    fn a_leader_change_after_the_deadline_does_not_extend_it() {
        check_deletes(&[("a", 5, 15), ("b", 5, 15)], &[(0, 8), (9, 60)]);
    }

    #[test]
    #[should_panic(expected = "expired too early")]
    fn an_early_expiry_is_detected() {
        check_deletes(&[("a", 5, 4), ("b", 5, 4)], &[(0, 60)]);
    }

    #[test]
    #[should_panic(expected = "never expired")]
    fn a_missing_expiry_is_detected() {
        check_deletes(&[], &[(0, 60)]);
    }

    #[test]
    #[should_panic(expected = "expired although its client renews it")]
    fn a_lost_lease_is_detected() {
        check_deletes(&[("a", 5, 6), ("b", 5, 6), ("c", 6, 6)], &[(0, 60)]);
    }

    #[test]
    #[should_panic(expected = "were not all deleted in one revision")]
    fn deletes_in_different_revisions_are_detected() {
        check_deletes(&[("a", 5, 6), ("b", 6, 6)], &[(0, 60)]);
    }

    #[test]
    #[should_panic(expected = "b was not put once and deleted at most once")]
    fn a_double_delete_is_detected() {
        check_deletes(&[("a", 5, 6), ("b", 5, 6), ("b", 6, 7)], &[(0, 60)]);
    }

    #[test]
    #[should_panic(expected = "after revision 4 came")]
    fn a_revision_gap_is_detected() {
        check_deletes(&[("a", 6, 6), ("b", 6, 6)], &[(0, 60)]);
    }
}
