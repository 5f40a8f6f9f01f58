//! The handle through which requests are logged.

use std::sync::Arc;
use std::time::Duration;

use etcd_config::{Audit, LogRotation};
use etcd_logging::RotatingFile;
use etcd_metrics::Counter;

use crate::policy::Policy;
use crate::queue::Queue;
use crate::writer::Writer;
use crate::{Error, Record, line};

/// How long a stop waits for a stalled file.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// An open audit log. Its thread ends after it is dropped.
#[derive(Debug)]
pub struct AuditLog {
    policy: Policy,
    queue: Arc<Queue>,
}

impl AuditLog {
    /// Opens the log; `None` if none is configured.
    ///
    /// # Errors
    /// The flags are invalid, or the file cannot be opened.
    pub fn open(flags: &Audit) -> Result<Option<Arc<AuditLog>>, Error> {
        let policy = Policy::new(&flags.audit_events, &flags.audit_prefixes)?;
        let Some(path) = &flags.audit_log else {
            return if policy.has_prefixes() { Err(Error::NoFile) } else { Ok(None) };
        };
        // A pipe, or a link such as /dev/stdout, must not be renamed.
        let is_special = path.symlink_metadata().is_ok_and(|found| !found.is_file());
        let max_size = Some(flags.audit_log_max_megabytes).filter(|size| *size > 0 && !is_special);
        let rotation = LogRotation {
            max_size: max_size.unwrap_or(u64::MAX),
            max_backups: flags.audit_log_max_backups,
            ..LogRotation::default()
        };
        let failed = |error| Error::Open(path.clone(), error);
        let writer = Writer::new(RotatingFile::open(path, &rotation).map_err(failed)?);
        let queue = Arc::default();
        let (thread, lines) = (std::thread::Builder::new(), Arc::downgrade(&queue));
        thread.name("audit".to_owned()).spawn(move || writer.run(&lines)).map_err(failed)?;
        Ok(Some(Arc::new(AuditLog { policy, queue })))
    }

    /// Whether the policy wants a line for this request.
    pub fn selects(&self, record: &Record) -> bool {
        self.policy.selects(record)
    }

    /// Queues the line of a request, or counts it as dropped. Never waits for the file.
    pub fn write(&self, record: &Record) {
        self.queue.push(&line::of_record(record));
    }

    /// The lines that were lost, since the queue was full or the file failed.
    pub fn dropped(&self) -> &Counter {
        &self.queue.dropped
    }

    /// Blocks until the queued lines are written, for two seconds at most.
    pub fn flush(&self) {
        if !self.queue.drain(FLUSH_TIMEOUT) {
            tracing::warn!("the audit log is stalled, and lacks its last lines");
        }
    }
}
