//! Counts what a slow cluster serves.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::slow_cluster::{Event, SlowCluster, Slowness};
use crate::Client;
use crate::client::Consistency;

const DURATION: Duration = Duration::from_secs(30);
/// A start and an election take many syncs.
const DURATION_AFTER_EVENT: Duration = Duration::from_secs(60);
const DEADLINE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(300);
/// A failed call takes at least a request timeout. Otherwise a server that fails quickly would seem to fail more.
const FAILED_CALL: Duration = Duration::from_secs(7);
/// On a thin link the values are large enough to fill it.
const THIN_LINK_VALUE_BYTES: usize = 16 << 10;

/// What one server did in one trial.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Acknowledged puts.
    pub puts: usize,
    /// Failed puts and linearizable gets.
    pub failed: usize,
    /// Leaders after the first that any member reported.
    pub elections: usize,
}

impl Counts {
    /// Runs a trial: a client at each member puts and gets in turn, and pauses. Leases expire meanwhile.
    pub fn measure(slowness: Slowness, program: Option<&Path>) -> Counts {
        let slow = SlowCluster::start(slowness, program);
        let start = Instant::now();
        let end =
            start + if slowness.event == Event::None { DURATION } else { DURATION_AFTER_EVENT };
        let value = "v".repeat(slowness.link.bytes_per_second.map_or(1, |_| THIN_LINK_VALUE_BYTES));
        let urls: Vec<_> = slow.members().map(|member| member.client_url.clone()).collect();
        thread::scope(|scope| {
            let calling: Vec<_> =
                urls.iter().map(|url| scope.spawn(|| call(url, &value, end))).collect();
            let watching: Vec<_> =
                urls.iter().map(|url| scope.spawn(|| terms_with_leader(url, end))).collect();
            while Instant::now() < end {
                slow.tick(start.elapsed());
            }
            let calls: Vec<_> =
                calling.into_iter().map(|it| it.join().expect("no panic")).collect();
            let terms: BTreeSet<_> =
                watching.into_iter().flat_map(|it| it.join().expect("no panic")).collect();
            Counts {
                puts: calls.iter().map(|counts| counts.puts).sum(),
                failed: calls.iter().map(|counts| counts.failed).sum(),
                elections: terms.len().saturating_sub(1),
            }
        })
    }

    /// Whether these counts are worse than etcd's by more than chance: one failed call for each client, one election,
    /// and a quarter more.
    pub fn is_worse_than(self, etcd: Counts) -> bool {
        let exceeds = |own: usize, theirs: usize, chance: usize| own > theirs + theirs / 4 + chance;
        etcd.puts > 0
            && (self.puts == 0
                || exceeds(self.failed, etcd.failed, 3)
                || exceeds(self.elections, etcd.elections, 1))
    }
}

fn call(url: &str, value: &str, end: Instant) -> Counts {
    let (client, mut counts) = (Client::new(url).with_deadline(DEADLINE), Counts::default());
    for is_put in [true, false].into_iter().cycle().take_while(|_| Instant::now() < end) {
        let start = Instant::now();
        let has_succeeded = match is_put {
            true => client.put("key", value).is_ok(),
            false => client.get("other", Consistency::Linearizable).is_ok(),
        };
        counts.puts += usize::from(is_put && has_succeeded);
        counts.failed += usize::from(!has_succeeded);
        sleep(if has_succeeded { PAUSE } else { FAILED_CALL.saturating_sub(start.elapsed()) });
    }
    counts
}

fn terms_with_leader(url: &str, end: Instant) -> BTreeSet<u64> {
    let (client, mut terms) = (Client::new(url).with_deadline(DEADLINE), BTreeSet::new());
    while Instant::now() < end {
        terms.extend(client.status().ok().filter(|it| it.leader != 0).map(|it| it.raft_term));
        sleep(PAUSE);
    }
    terms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worse_means_no_puts_or_clearly_more_failures_or_elections_where_etcd_writes() {
        let counts = |puts, failed, elections| Counts { puts, failed, elections };
        let etcd = counts(20, 4, 1);
        assert!(!counts(5, 8, 2).is_worse_than(etcd));
        for worse in [counts(0, 0, 0), counts(20, 9, 1), counts(20, 4, 3)] {
            assert!(worse.is_worse_than(etcd), "{worse:?}");
            assert!(!worse.is_worse_than(counts(0, 0, 0)), "{worse:?}");
        }
    }
}
