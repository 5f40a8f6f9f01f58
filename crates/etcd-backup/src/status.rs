//! How the backup is doing, for metrics and the log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::{IntCounter, IntGauge, PullingGauge, Registry};

use crate::Error;

/// The least time between two lines about the same trouble.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A longer lag is logged.
const LAG_LIMIT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Status {
    /// The time between two uploads, which does not count as lag.
    interval: Duration,
    state: Mutex<State>,
    pub(crate) revision: IntGauge,
    pub(crate) uploaded_bytes: IntCounter,
    pub(crate) gaps: IntCounter,
    failures: IntCounter,
}

#[derive(Debug, Default)]
struct State {
    /// Everything that was applied before this can be restored. `None` unless this member uploads.
    restorable_until: Option<Instant>,
    has_base: bool,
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
            revision: IntGauge::new("etcd_backup_revision", help).expect("the name is valid"),
            uploaded_bytes: counter(
                "etcd_backup_uploaded_bytes_total",
                "Bytes put in the archive.",
            ),
            gaps: counter(
                "etcd_backup_gaps_total",
                "Gaps that this member has left in the archive.",
            ),
            failures: counter("etcd_backup_failures_total", "Failed steps of the backup."),
        }
    }

    pub(crate) fn register(self: &Arc<Self>, registry: &Registry) {
        let gauge = |name: &str, help: &str, read: fn(Option<Duration>) -> f64| {
            let status = Arc::clone(self);
            let gauge = PullingGauge::new(name, help, Box::new(move || read(status.lag())));
            Box::new(gauge.expect("the name is valid"))
        };
        let collectors: [Box<dyn Collector>; 6] = [
            gauge("etcd_backup_is_uploader", "Whether this member writes the archive.", |lag| {
                lag.is_some().into()
            }),
            gauge(
                "etcd_backup_lag_seconds",
                "How long changes have waited to be restorable, beyond --backup-interval.",
                |lag| lag.unwrap_or_default().as_secs() as f64,
            ),
            Box::new(self.revision.clone()),
            Box::new(self.uploaded_bytes.clone()),
            Box::new(self.gaps.clone()),
            Box::new(self.failures.clone()),
        ];
        for collector in collectors {
            registry.register(collector).expect("it is registered once");
        }
    }

    pub(crate) fn begin_uploading(&self) {
        *self.state.lock() = State { restorable_until: Some(Instant::now()), ..State::default() };
    }

    pub(crate) fn end_uploading(&self) {
        *self.state.lock() = State::default();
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
        let lag = self.lag().unwrap_or_default();
        if lag < LAG_LIMIT && self.state.lock().lag_logged.take().is_some() {
            tracing::info!("the backup has caught up");
        } else if lag >= LAG_LIMIT && is_log_due(&mut self.state.lock().lag_logged) {
            let lag_seconds = lag.as_secs();
            tracing::error!(lag_seconds, "the backup is behind: newer changes cannot be restored");
        }
    }

    fn lag(&self) -> Option<Duration> {
        Some(self.restorable_until()?.elapsed().saturating_sub(self.interval))
    }
}

fn is_log_due(logged: &mut Option<Instant>) -> bool {
    let is_due = logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL);
    if is_due {
        *logged = Some(Instant::now());
    }
    is_due
}
