//! How the backup is doing, for metrics and the log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::{IntCounter, IntGauge, Opts, PullingGauge, Registry};

use crate::catalog::Catalog;
use crate::format::object::Object;
use crate::format::state::TimelineState;
use crate::{Error, losses, now_micros};

const MICROS: i64 = 1_000_000;
/// The least time between two lines about the same trouble.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A longer lag is logged.
const LAG_LIMIT: Duration = Duration::from_secs(60);
/// Each upload repeats the names of damaged objects.
const MAX_DAMAGED_OBJECTS: usize = 16;

#[derive(Debug)]
pub(crate) struct Status {
    /// The time between two uploads, which does not count as lag.
    interval: Duration,
    state: Mutex<State>,
    pub(crate) revision: IntGauge,
    /// Zero while the cluster has a leader, or the archive cannot be read.
    pub(crate) newest_revision: IntGauge,
    /// In Unix time; zero if this process has found none.
    pub(crate) longer_timeline_found: IntGauge,
    pub(crate) uploaded_bytes: IntCounter,
    gaps: IntCounter,
    failures: IntCounter,
    /// What the next upload records. On a follower, what it has last read.
    pub(crate) timeline: Mutex<TimelineState>,
}

#[derive(Debug, Default)]
struct State {
    is_uploader: bool,
    /// Everything that was applied before this can be restored. `None` on a follower that knows of no lag.
    restorable_until: Option<Instant>,
    has_base: bool,
    /// The first and the last of the checks or rounds of maintenance that have failed in a row.
    failing: Option<(Instant, Instant)>,
    failure_logged: Option<Instant>,
    lag_logged: Option<Instant>,
}

impl Status {
    pub(crate) fn new(interval: Duration) -> Status {
        let counter = |name, help| IntCounter::new(name, help).expect("the name is valid");
        let help = "The last revision that this member has made restorable.";
        Status {
            interval,
            state: Mutex::default(),
            timeline: Mutex::default(),
            revision: IntGauge::new("etcd_backup_revision", help).expect("the name is valid"),
            newest_revision: IntGauge::new(
                "etcd_backup_newest_revision",
                "The last revision in the archive, while this member has no leader; otherwise 0.",
            )
            .expect("the name is valid"),
            longer_timeline_found: IntGauge::new(
                "etcd_backup_longer_timeline_timestamp_seconds",
                "When this member began a timeline although another one had more writes; otherwise 0.",
            )
            .expect("the name is valid"),
            uploaded_bytes: counter(
                "etcd_backup_uploaded_bytes_total",
                "Bytes put in the archive.",
            ),
            gaps: counter(
                "etcd_backup_gaps_total",
                "Gaps that this member has left or found in the archive.",
            ),
            failures: counter("etcd_backup_failures_total", "Failed steps of the backup."),
        }
    }

    /// `settings` are the labels by which members are compared.
    pub(crate) fn register(self: &Arc<Self>, registry: &Registry, settings: [(&str, String); 3]) {
        let gauge = |name: &str, help: &str, read: fn(&Status) -> i64| {
            let status = Arc::clone(self);
            let gauge = PullingGauge::new(name, help, Box::new(move || read(&status) as f64));
            Box::new(gauge.expect("the name is valid"))
        };
        let info = Opts::new("etcd_backup_info", "The settings that all members must share.");
        let info = settings.into_iter().fold(info, |it, (name, value)| it.const_label(name, value));
        let info = IntGauge::with_opts(info).expect("the names are valid");
        info.set(1);
        let collectors: [Box<dyn Collector>; 13] = [
            gauge("etcd_backup_is_uploader", "Whether this member writes the archive.", |it| {
                it.is_uploader().into()
            }),
            gauge(
                "etcd_backup_lag_seconds",
                "How long changes have waited to be restorable, beyond --backup-interval.",
                |it| it.lag().as_secs() as i64,
            ),
            gauge(
                "etcd_backup_failing_seconds",
                "How long the leader has failed to make a base, merge or expire, or a follower to check the archive.",
                |it| {
                    it.state
                        .lock()
                        .failing
                        .map_or(0, |(first, last)| (last - first).as_secs() as i64)
                },
            ),
            gauge(
                "etcd_backup_oldest_restorable_timestamp_seconds",
                "The oldest time that can be restored; 0 if there is none.",
                |it| it.timeline.lock().oldest_micros / MICROS,
            ),
            gauge(
                "etcd_backup_gap_timestamp_seconds",
                "When the last gap was left or found; 0 if the retention has passed since.",
                |it| it.timeline.lock().gap_micros / MICROS,
            ),
            gauge(
                "etcd_backup_shorter_retention_timestamp_seconds",
                "When the leader's shorter --backup-retention begins to delete history; 0 if it has none.",
                |it| {
                    let at = it.timeline.lock().shortening_micros();
                    at.filter(|_| it.is_uploader()).unwrap_or(0) / MICROS
                },
            ),
            Box::new(info),
            Box::new(self.revision.clone()),
            Box::new(self.newest_revision.clone()),
            Box::new(self.longer_timeline_found.clone()),
            Box::new(self.uploaded_bytes.clone()),
            Box::new(self.gaps.clone()),
            Box::new(self.failures.clone()),
        ];
        for collector in collectors {
            registry.register(collector).expect("it is registered once");
        }
    }

    /// A lag outlasts changes of the leader, so that frequent elections do not hide it.
    pub(crate) fn set_uploader(&self, is_uploader: bool) {
        let mut state = self.state.lock();
        (state.is_uploader, state.has_base) = (is_uploader, false);
        state.restorable_until.get_or_insert_with(Instant::now);
    }

    pub(crate) fn is_uploader(&self) -> bool {
        self.state.lock().is_uploader
    }

    /// Records that a follower has found the archive behind since `since`. The archive has all
    /// changes from before `complete`.
    pub(crate) fn set_behind(&self, since: Instant, complete: Option<Instant>) {
        let mut state = self.state.lock();
        state.restorable_until = Some(state.restorable_until.unwrap_or(since)).max(complete);
    }

    pub(crate) fn clear_lag(&self) {
        self.state.lock().restorable_until = None;
    }

    /// Counts the lag from the end of an archive that lacks changes, so that a restart does not hide it.
    pub(crate) fn count_lag_from(&self, complete: Instant) {
        let mut state = self.state.lock();
        state.restorable_until = state.restorable_until.min(Some(complete));
    }

    /// Takes the outcome of a check or of a round of maintenance.
    pub(crate) fn set_outcome(&self, error: Option<&Error>) {
        error.inspect(|error| self.failed(error));
        let (mut state, now) = (self.state.lock(), Instant::now());
        state.failing = error.map(|_| (state.failing.map_or(now, |(first, _)| first), now));
    }

    /// Adopts the state that the last upload has recorded. It first checks for the oldest base that
    /// this member remembers, because the uploader may never have seen that base.
    pub(crate) fn adopt(&self, catalog: &Catalog, last: Option<&Object>) {
        let recorded = last.map(|it| &it.state).filter(|it| it.is_recorded());
        let mut known = self.timeline.lock().clone();
        known.retention_micros = recorded.map_or(known.retention_micros, |it| it.retention_micros);
        if losses::lacks_oldest_base(&known, catalog, now_micros()) {
            self.report_loss();
            self.timeline.lock().oldest_micros = 0;
        }
        let mut own = self.timeline.lock();
        if let Some(recorded) = recorded {
            let gap_micros = own.gap_micros.max(recorded.gap_micros);
            *own = TimelineState { complete_micros: 0, gap_micros, ..recorded.clone() };
        }
        own.forget_expired_gap(now_micros());
    }

    pub(crate) fn report_loss(&self) {
        self.count_gap();
        tracing::error!("objects of the backup archive were deleted: earlier states are lost");
    }

    /// Counts a damaged object as a gap, unless some leader has done so.
    pub(crate) fn report_damage(&self, error: &Error) {
        let Error::Damaged { name, .. } = error else { return };
        {
            let known = &mut self.timeline.lock().damaged_objects;
            if known.contains(name) {
                return;
            }
            known.drain(..known.len().saturating_sub(MAX_DAMAGED_OBJECTS - 1));
            known.push(name.clone());
        }
        self.count_gap();
        tracing::error!(%error, "an object of the backup archive is damaged: some states are lost");
    }

    pub(crate) fn count_gap(&self) {
        self.gaps.inc();
        self.timeline.lock().gap_micros = now_micros();
    }

    pub(crate) fn set_has_base(&self, has_base: bool) {
        self.state.lock().has_base = has_base;
    }

    /// Notes that all changes from before `moment` are uploaded. Without a base they are of no use.
    pub(crate) fn caught_up(&self, moment: Instant, revision: i64) {
        let mut state = self.state.lock();
        if state.has_base {
            state.restorable_until = Some(moment);
            self.revision.set(revision);
        }
    }

    pub(crate) fn restorable_until(&self) -> Option<Instant> {
        self.state.lock().restorable_until
    }

    pub(crate) fn failed(&self, error: &Error) {
        self.failures.inc();
        if is_log_due(&mut self.state.lock().failure_logged) {
            tracing::warn!(%error, "a step of the backup failed, and is tried again");
        }
    }

    pub(crate) fn log_lag(&self) {
        let lag = self.lag();
        if lag < LAG_LIMIT && self.state.lock().lag_logged.take().is_some() {
            tracing::info!("the backup has caught up");
        } else if lag >= LAG_LIMIT && is_log_due(&mut self.state.lock().lag_logged) {
            let lag_seconds = lag.as_secs();
            tracing::error!(lag_seconds, "the backup is behind: newer changes cannot be restored");
        }
    }

    fn lag(&self) -> Duration {
        self.restorable_until()
            .map_or(Duration::ZERO, |it| it.elapsed().saturating_sub(self.interval))
    }
}

fn is_log_due(logged: &mut Option<Instant>) -> bool {
    let is_due = logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL);
    if is_due {
        *logged = Some(Instant::now());
    }
    is_due
}
