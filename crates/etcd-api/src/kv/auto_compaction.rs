//! Auto compaction: the leader compacts revisions that are older than the configured retention.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use etcd_proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

use crate::Error;
use crate::components::Components;
use crate::kv::revision_samples::{MAX_SAMPLES, RevisionSamples};

/// The interval of compactions that retain a number of revisions (etcd: 5 min).
const REVISION_INTERVAL: Duration = Duration::from_secs(300);
/// The longest interval of compactions that retain a period (etcd: 1 h).
const HOUR: Duration = Duration::from_secs(3600);
/// Samples of the revision in an interval (etcd: 10).
const SAMPLES: u32 = 10;
/// The longest step in which running time is counted and saved. A restart loses less than one step.
const MAX_TICK: Duration = Duration::from_secs(10);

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
/// longer ones. The first compaction comes after one period, the next ones every period, or every
/// hour for longer ones. Each compacts up to the oldest sample.
///
/// Only *running time* counts, in which this member knows a leader. So an outage compacts nothing that an undo
/// may need. The samples survive a restart in `file`.
pub(crate) async fn auto_compact(
    member: Arc<Components>,
    retention: Retention,
    file: Option<PathBuf>,
) {
    let mut file = file.map(|path| SamplesFile { path: path.into(), has_failed: false });
    let samples = match &file {
        Some(file) => file.load().await,
        None => RevisionSamples::default(),
    };
    let mut schedule = Schedule::new(retention, samples, member.views.mvcc.revision());
    let mut ticks = interval(schedule.tick());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks.reset();
    loop {
        ticks.tick().await;
        if member.raft.leader().is_none() {
            continue;
        }
        let due = schedule.advance(member.views.mvcc.revision());
        if let Some(revision) = due.filter(|_| member.raft.status().is_leader())
            && compact(&member, retention, revision).await
        {
            schedule.done(revision);
        }
        if let Some(file) = &mut file {
            file.save(schedule.samples.clone()).await;
        }
    }
}

/// Returns whether the history is compacted up to `revision`.
async fn compact(member: &Components, retention: Retention, revision: i64) -> bool {
    let mode = if matches!(retention, Retention::Time(_)) { "periodic" } else { "revision" };
    tracing::info!(revision, ?retention, "starting auto {mode} compaction");
    let compaction = Some(CompactionRequest { revision, physical: false });
    let command = InternalRaftRequest { compaction, ..Default::default() };
    match member.proposer.propose(&command, member.limits.own_deadline()).await {
        // A client may have compacted up to here already.
        Ok(_) | Err(Error::Compacted) => {
            tracing::info!(revision, "completed auto {mode} compaction");
            true
        }
        Err(error) => {
            tracing::warn!(revision, %error, "failed auto {mode} compaction");
            false
        }
    }
}

/// The file of the samples. Its errors are only logged, since a full disk needs compactions most.
struct SamplesFile {
    path: Arc<Path>,
    /// Whether the last write has failed.
    has_failed: bool,
}

impl SamplesFile {
    async fn load(&self) -> RevisionSamples {
        let path = self.path.clone();
        let loaded = spawn_blocking(move || RevisionSamples::load(&path)).await;
        loaded.unwrap_or_else(|error| Err(io::Error::other(error))).unwrap_or_else(|error| {
            tracing::warn!(path = %self.path.display(), %error, "cannot read the samples of auto compaction");
            RevisionSamples::default()
        })
    }

    async fn save(&mut self, samples: RevisionSamples) {
        let path = self.path.clone();
        // The task fails only while the member stops.
        let Ok(saved) = spawn_blocking(move || samples.save(&path)).await else { return };
        if let (Err(error), false) = (&saved, self.has_failed) {
            tracing::warn!(path = %self.path.display(), %error, "cannot save the samples of auto compaction");
        }
        self.has_failed = saved.is_err();
    }
}

/// When to compact, and up to which revision.
struct Schedule {
    retention: Retention,
    /// If a number of revisions is retained, they only tell how long the member has run.
    samples: RevisionSamples,
    /// The running time that must pass before the next compaction.
    wait: Duration,
    /// The revision of the last compaction.
    done: i64,
}

impl Schedule {
    fn new(retention: Retention, samples: RevisionSamples, current: i64) -> Schedule {
        let mut schedule = Schedule { retention, samples, wait: Duration::ZERO, done: 0 };
        // Saved samples stay as they are, since the store may not have caught up with them yet.
        if schedule.samples == RevisionSamples::default() {
            schedule.samples.add(current, Duration::ZERO);
        }
        schedule
    }

    /// The running time before the first compaction.
    fn period(&self) -> Duration {
        match self.retention {
            Retention::Time(period) => period,
            Retention::Revisions(_) => REVISION_INTERVAL,
        }
    }

    /// The time between two samples.
    fn interval(&self) -> Duration {
        (self.period().min(HOUR) / SAMPLES).max(self.period() / MAX_SAMPLES)
    }

    /// The time between two calls of [`Schedule::advance`].
    fn tick(&self) -> Duration {
        self.interval().clamp(Duration::from_millis(1), MAX_TICK)
    }

    /// Lets one tick pass. Returns the revision to compact up to, if a compaction is due.
    fn advance(&mut self, current: i64) -> Option<i64> {
        self.wait = self.wait.saturating_sub(self.tick());
        self.samples.advance(self.tick(), current);
        self.samples.add(current, self.interval());
        self.samples.prune(self.period());
        let oldest = self.samples.oldest(self.period())?;
        let revision = match self.retention {
            Retention::Time(_) => oldest,
            Retention::Revisions(count) => current - count,
        };
        (revision > self.done && self.wait.is_zero()).then_some(revision)
    }

    fn done(&mut self, revision: i64) {
        self.done = revision;
        self.wait = self.period().min(HOUR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const NEVER: Duration = Duration::MAX;

    /// Simulates a store that gains `growth` revisions a minute, on a member that restarts after each `life`.
    /// Returns the minute and the revision of each compaction.
    fn compactions(
        retention: Retention,
        time: Duration,
        growth: u64,
        life: Duration,
    ) -> Vec<(u64, i64)> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("samples");
        let mut schedule = Schedule::new(retention, RevisionSamples::default(), 1);
        let mut compactions = Vec::new();
        let mut now = Duration::ZERO;
        while now < time {
            now += schedule.tick();
            let minute = now.as_secs() / 60;
            let current = 1 + (minute * growth) as i64;
            if let Some(revision) = schedule.advance(current) {
                schedule.done(revision);
                compactions.push((minute, revision));
            }
            if now.as_secs().is_multiple_of(life.as_secs()) {
                schedule.samples.save(&path).expect("a file");
                schedule =
                    Schedule::new(retention, RevisionSamples::load(&path).expect("samples"), 1);
            }
        }
        compactions
    }

    #[test]
    fn a_short_period_is_compacted_once_per_period() {
        let ten = Retention::Time(10 * MINUTE);
        assert_eq!(compactions(ten, 30 * MINUTE, 1, NEVER), [(10, 1), (20, 10), (30, 20)]);
    }

    #[test]
    fn a_long_period_is_compacted_every_hour_once_it_has_passed() {
        let day = Retention::Time(24 * HOUR);
        let hours = 60 * 24;
        let expected = [(hours, 1), (hours + 60, 55), (hours + 120, 115)];
        assert_eq!(compactions(day, 26 * HOUR, 1, NEVER), expected);
    }

    #[test]
    fn revisions_are_counted_from_the_newest() {
        let three = Retention::Revisions(3);
        assert_eq!(compactions(three, 15 * MINUTE, 2, NEVER), [(5, 8), (10, 18), (15, 28)]);
    }

    #[test]
    fn a_store_without_new_revisions_is_not_compacted_again() {
        assert_eq!(compactions(Retention::Time(10 * MINUTE), 60 * MINUTE, 0, NEVER), [(10, 1)]);
        assert_eq!(compactions(Retention::Revisions(3), 60 * MINUTE, 0, NEVER), []);
    }

    #[test]
    fn restarts_neither_prevent_a_compaction_nor_shorten_the_retention() {
        // Each life is shorter than the time between two samples.
        let found = compactions(Retention::Time(HOUR), 3 * HOUR, 1, 2 * MINUTE);
        assert_eq!([found[0], found[found.len() - 1]], [(60, 1), (178, 115)]);
        assert!(found.iter().all(|&(minute, revision)| revision <= 1 + minute as i64 - 60));
        assert_eq!(compactions(Retention::Revisions(3), 5 * MINUTE, 2, MINUTE), [(5, 8)]);
    }

    #[test]
    fn a_compaction_that_failed_stays_due() {
        let retention = Retention::Time(Duration::from_secs(10));
        let mut schedule = Schedule::new(retention, RevisionSamples::default(), 1);
        assert!((2..=10).all(|current| schedule.advance(current).is_none()));
        assert_eq!([11, 12, 13].map(|current| schedule.advance(current)), [1, 1, 2].map(Some));
    }
}
