//! Thins out lines that every retry or probe causes while a failure lasts, and those of slow requests in an overload.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, Instant};

use indexmap::IndexMap;
use serde_json::Value;

/// A failure that lasts is logged again after this time.
pub const REMINDER_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// A failure has ended when its line has not come for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(90);
/// The most failures that are told apart. Further ones count as one for each message.
const MAX_FAILURES: usize = 1024;
/// The most lines about slow requests, and of each of [`REFUSALS`]. In an overload every request is slow.
const MAX_LINES_PER_SECOND: u64 = 100;
/// The lines that anyone can cause. Each has its own limit, so that one cannot hide another.
const REFUSALS: [&str; 3] = [
    "failed to serve an auth change",
    "invalid auth token",
    "invalid authentication was requested",
];

/// The start of each message that is thinned out, the field that tells its failures apart, and how
/// many lines are written when one begins.
const RECURRING: &[(&str, Option<&str>, u64)] = &[
    ("Auto sync endpoints failed", None, 1),
    ("Health check error", Some("reason"), 1),
    ("a read failed", Some("error"), 1),
    ("a request to the discovery service failed", Some("error"), 1),
    ("cannot accept a connection", Some("error"), 1),
    ("cannot downgrade to the target version", Some("target"), 1),
    ("cannot exclude a health check", Some("check"), 1),
    ("cannot get metrics", None, 1),
    ("compaction hash mismatch", Some("member"), 1),
    ("could not maintain a file", Some("error"), 1),
    ("could not mark purged segments", Some("error"), 1),
    ("could not record the newest frame", Some("error"), 1),
    ("could not remove", Some("error"), 1),
    ("creating a new session to rejoin", None, 1),
    ("established TCP streaming connection", Some("remote-peer-id"), 10),
    ("failed auto ", Some("error"), 1),
    ("failed to cancel downgrade", Some("error"), 1),
    ("failed to check for corruption", Some("error"), 1),
    ("failed to checkpoint leases", Some("error"), 1),
    ("failed to publish local member", Some("error"), 1),
    ("failed to raise an alarm", Some("error"), 1),
    ("failed to receive database snapshot", Some("peer"), 10),
    ("failed to revoke expired leases", Some("reason"), 1),
    ("failed to send database snapshot", Some("peer"), 10),
    ("failed to update cluster version", Some("error"), 1),
    ("found corruption; raising an alarm", Some("corrupted-peer-id"), 1),
    ("leader failed to send out heartbeat on time", None, 1),
    ("lost TCP streaming connection", Some("remote-peer-id"), 1),
    ("no quorum can connect to this leader", None, 3),
    ("no space to rewrite files", None, 1),
    ("rejected an HTTP request of a host", Some("host"), 1),
    ("rejected connection on peer endpoint", Some("error"), 100),
    ("request cluster ID mismatch", Some("remote-peer-id"), 1),
    ("request meant for another member", Some("remote-peer-id"), 1),
    ("request sent was ignored due to cluster ID mismatch", Some("remote-peer-id"), 1),
    ("request stats", Some("response type"), 10),
    ("sending database snapshot", Some("peer"), 10),
    ("serving /health false", Some("alarm"), 1),
    ("this leader has not applied entries", None, 3),
    ("this leader's disk hangs", None, 3),
    ("waiting for ReadIndex response took too long", None, 1),
];

#[derive(Default)]
pub(crate) struct Repeats {
    /// The recent failures, by a hash of their message and field.
    failures: HashMap<u64, Failure>,
    slow_requests: LineRate,
    refusals: [LineRate; REFUSALS.len()],
}

/// The lines of one kind in the current second.
#[derive(Default)]
struct LineRate {
    since: Option<Instant>,
    written: u64,
    suppressed: u64,
}

impl LineRate {
    fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.since.is_none_or(|since| now - since >= Duration::from_secs(1)) {
            (self.since, self.written) = (Some(now), 0);
        }
        if self.written == MAX_LINES_PER_SECOND {
            self.suppressed += 1;
            return None;
        }
        self.written += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

struct Failure {
    seen_at: Instant,
    written_at: Instant,
    written: u64,
    suppressed: u64,
}

impl Repeats {
    /// Returns `None` for a line to leave out, or else how many like it were left out before it.
    pub(crate) fn admit(
        &mut self,
        message: &str,
        fields: &IndexMap<String, Value>,
        now: Instant,
    ) -> Option<u64> {
        // A slow request with its keys is an event of its own.
        let has_keys = fields.get("request content").is_some_and(|content| content != "");
        if has_keys || message == "apply request took too long" {
            return self.slow_requests.admit(now);
        }
        if let Some(at) = REFUSALS.iter().position(|refusal| *refusal == message) {
            return self.refusals[at].admit(now);
        }
        let rule = RECURRING.iter().find(|(start, ..)| message.starts_with(start));
        let Some(&(_, field, burst)) = rule else { return Some(0) };
        let mut key = hash(message, field.and_then(|field| fields.get(field)?.as_str()));
        if self.failures.len() >= MAX_FAILURES && !self.failures.contains_key(&key) {
            self.failures.retain(|_, failure| now - failure.seen_at < QUIET_PERIOD);
            if self.failures.len() >= MAX_FAILURES {
                key = hash(message, None);
            }
        }
        let new = Failure { seen_at: now, written_at: now, written: 0, suppressed: 0 };
        let failure = self.failures.entry(key).or_insert(new);
        if now - std::mem::replace(&mut failure.seen_at, now) >= QUIET_PERIOD {
            failure.written = 0;
        }
        if failure.written >= burst && now - failure.written_at < REMINDER_INTERVAL {
            failure.suppressed += 1;
            return None;
        }
        failure.written += 1;
        failure.written_at = now;
        Some(std::mem::take(&mut failure.suppressed))
    }
}

fn hash(message: &str, value: Option<&str>) -> u64 {
    let mut hasher = DefaultHasher::new();
    (message, value).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(text: &str) -> IndexMap<String, Value> {
        IndexMap::from_iter([("reason".to_owned(), text.into())])
    }

    #[test]
    fn a_failure_is_logged_when_it_begins_and_rarely_while_it_lasts() {
        let (mut repeats, start) = (Repeats::default(), Instant::now());
        let written = (0..=610).chain(700..710).filter_map(|second| {
            let now = start + Duration::from_secs(second);
            assert_eq!(repeats.admit("added member", &reason("a"), now), Some(0));
            Some((second, repeats.admit("Health check error", &reason("a"), now)?))
        });
        assert_eq!(written.collect::<Vec<_>>(), [(0, 0), (300, 299), (600, 299), (700, 10)]);
    }

    #[test]
    fn slow_requests_are_logged_up_to_a_rate() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        let content = IndexMap::from_iter([("request content".to_owned(), "key:\"a\"".into())]);
        let written = (0..1000).filter_map(|_| repeats.admit("request stats", &content, now));
        assert_eq!(written.collect::<Vec<_>>(), [0; 100]);
        assert_eq!(repeats.admit("apply request took too long", &IndexMap::new(), now), None);
        let later = now + Duration::from_secs(1);
        assert_eq!(repeats.admit("request stats", &content, later), Some(901));
    }

    #[test]
    fn different_failures_are_logged_up_to_a_bound() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        let written = (0..MAX_FAILURES * 2).filter_map(|number| {
            repeats.admit("Health check error", &reason(&number.to_string()), now)
        });
        assert_eq!(written.count(), MAX_FAILURES + 1);
        assert_eq!(repeats.admit("Health check error", &reason("a"), now + QUIET_PERIOD), Some(0));
        assert_eq!(repeats.failures.len(), 1);
    }

    #[test]
    fn a_flood_of_one_refusal_is_counted_and_hides_no_other() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        for message in REFUSALS {
            let mut admit = |now| repeats.admit(message, &IndexMap::new(), now);
            assert_eq!((0..150).filter_map(|_| admit(now)).count(), 100);
            assert_eq!(admit(now + Duration::from_secs(1)), Some(50));
        }
    }
}
