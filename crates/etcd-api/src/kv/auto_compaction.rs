//! Auto compaction: the leader compacts revisions that are older than the configured retention.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use etcd_proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};
use tokio::time::{Instant, sleep_until};

use crate::Error;
use crate::components::Components;

/// The interval of compactions that retain a number of revisions (etcd: 5 min).
const REVISION_INTERVAL: Duration = Duration::from_secs(300);
/// The longest interval of compactions that retain a period (etcd: 1 h).
const HOUR: Duration = Duration::from_secs(3600);
/// Samples of the revision in an interval (etcd: 10).
const SAMPLES: u32 = 10;

/// The history that is retained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retention {
    /// The revisions of this period, which is not zero.
    Time(Duration),
    /// This number of revisions.
    Revisions(i64),
}

/// Compacts revisions that are older than `retention`, whenever this member leads. Runs until it is
/// dropped.
///
/// The intervals are etcd's. To retain a number of revisions, it compacts every five minutes. To
/// retain a period, it samples the current revision ten times per period, or ten times an hour for
/// longer ones. The first compaction comes one period after the start, the next ones every period,
/// or every hour for longer ones. Each compacts up to the oldest sample.
pub(crate) async fn auto_compact(member: Arc<Components>, retention: Retention) {
    let mut schedule = Schedule::new(retention, Instant::now());
    let mut next = Instant::now();
    let mode = if matches!(retention, Retention::Time(_)) { "periodic" } else { "revision" };
    loop {
        schedule.sample(member.views.mvcc.revision());
        next += schedule.interval();
        sleep_until(next).await;
        if !member.raft.status().is_leader() {
            continue;
        }
        let current = member.views.mvcc.revision();
        let Some(revision) = schedule.due(current, Instant::now()) else { continue };
        tracing::info!(revision, ?retention, "starting auto {mode} compaction");
        let compaction = Some(CompactionRequest { revision, physical: false });
        let command = InternalRaftRequest { compaction, ..Default::default() };
        match member.proposer.propose(&command, member.limits.own_deadline()).await {
            // A client may have compacted up to here already.
            Ok(_) | Err(Error::Compacted) => {
                schedule.done(revision, Instant::now());
                tracing::info!(revision, "completed auto {mode} compaction");
            }
            Err(error) => tracing::warn!(revision, %error, "failed auto {mode} compaction"),
        }
    }
}

/// When to compact, and up to which revision.
struct Schedule {
    retention: Retention,
    /// The current revision at the last samples, oldest first. The first one is as old as the
    /// period that is retained.
    samples: VecDeque<i64>,
    /// The time of the last compaction, or of the start.
    last: Instant,
    /// The time from `last` to the next compaction.
    wait: Duration,
    /// The revision of the last compaction.
    done: i64,
}

impl Schedule {
    fn new(retention: Retention, now: Instant) -> Schedule {
        let wait = match retention {
            Retention::Time(period) => period,
            Retention::Revisions(_) => Duration::ZERO,
        };
        Schedule { retention, samples: VecDeque::new(), last: now, wait, done: 0 }
    }

    /// The time between two samples.
    fn interval(&self) -> Duration {
        match self.retention {
            Retention::Time(period) => period.min(HOUR) / SAMPLES,
            Retention::Revisions(_) => REVISION_INTERVAL,
        }
    }

    fn sample(&mut self, current: i64) {
        let Retention::Time(period) = self.retention else { return };
        let samples = 1 + period.as_nanos() / self.interval().as_nanos().max(1);
        self.samples.push_back(current);
        if self.samples.len() as u128 > samples {
            self.samples.pop_front();
        }
    }

    /// The revision to compact up to, if a compaction is due.
    fn due(&mut self, current: i64, now: Instant) -> Option<i64> {
        let revision = match self.retention {
            Retention::Time(_) => *self.samples.front()?,
            Retention::Revisions(count) => current - count,
        };
        if revision <= 0 || revision == self.done || now < self.last + self.wait {
            return None;
        }
        if let Retention::Time(period) = self.retention {
            self.wait = period.min(HOUR);
        }
        Some(revision)
    }

    fn done(&mut self, revision: i64, now: Instant) {
        self.done = revision;
        self.last = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Simulates a store that gains `growth` revisions between two samples. Returns the minute and
    /// the revision of each compaction.
    fn compactions(retention: Retention, time: Duration, growth: i64) -> Vec<(u64, i64)> {
        let start = Instant::now();
        let mut schedule = Schedule::new(retention, start);
        let mut compactions = Vec::new();
        let (mut now, mut current) = (start, 1);
        while now - start < time {
            schedule.sample(current);
            now += schedule.interval();
            current += growth;
            if let Some(revision) = schedule.due(current, now) {
                schedule.done(revision, now);
                compactions.push(((now - start).as_secs() / 60, revision));
            }
        }
        compactions
    }

    #[test]
    fn a_short_period_is_compacted_once_per_period() {
        let ten = Retention::Time(10 * MINUTE);
        assert_eq!(compactions(ten, 30 * MINUTE, 1), [(10, 1), (20, 10), (30, 20)]);
    }

    #[test]
    fn a_long_period_is_compacted_every_hour_once_it_has_passed() {
        let day = Retention::Time(24 * HOUR);
        let hours = 60 * 24;
        let expected = [(hours, 1), (hours + 60, 10), (hours + 120, 20)];
        assert_eq!(compactions(day, 26 * HOUR, 1), expected);
    }

    #[test]
    fn revisions_are_counted_from_the_newest() {
        let three = Retention::Revisions(3);
        assert_eq!(compactions(three, 20 * MINUTE, 2), [(10, 2), (15, 4), (20, 6)]);
    }

    #[test]
    fn a_store_without_new_revisions_is_not_compacted_again() {
        assert_eq!(compactions(Retention::Time(10 * MINUTE), 60 * MINUTE, 0), [(10, 1)]);
        assert_eq!(compactions(Retention::Revisions(3), 60 * MINUTE, 0), []);
    }

    #[test]
    fn a_compaction_that_failed_is_due_at_the_next_sample() {
        let start = Instant::now();
        let mut schedule = Schedule::new(Retention::Time(10 * MINUTE), start);
        for minute in 1..=10 {
            schedule.sample(minute);
        }
        assert_eq!(schedule.due(10, start + 9 * MINUTE), None);
        assert_eq!(schedule.due(10, start + 10 * MINUTE), Some(1));
        schedule.sample(11);
        assert_eq!(schedule.due(11, start + 11 * MINUTE), Some(1));
        schedule.sample(12);
        assert_eq!(schedule.due(12, start + 12 * MINUTE), Some(2));
    }
}
