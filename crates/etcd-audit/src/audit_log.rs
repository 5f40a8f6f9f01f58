//! The handle through which requests are logged.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_config::Audit;
use etcd_metrics::Counter;

use crate::output::Output;
use crate::policy::Policy;
use crate::queue::Queue;
use crate::writer::AuditWriter;
use crate::{Error, Record, line, syncer};

/// How long a stop waits for a stalled file.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// An open audit log. Its threads end after it is dropped.
#[derive(Debug)]
pub struct AuditLog {
    policy: Policy,
    queue: Arc<Queue>,
}

impl AuditLog {
    /// Opens the log; `None` if none is configured. With `is_durable`, a file is synced after each batch of lines.
    ///
    /// # Errors
    /// The flags are invalid, or the file cannot be opened.
    pub fn open(flags: &Audit, is_durable: bool) -> Result<Option<Arc<AuditLog>>, Error> {
        let policy = Policy::new(&flags.audit_events, &flags.audit_prefixes)?;
        let Some(path) = &flags.audit_log else {
            return if policy.has_prefixes() { Err(Error::NoFile) } else { Ok(None) };
        };
        let failed = |error| Error::Open(path.clone(), error);
        let writer = AuditWriter::new(Output::open(path, flags).map_err(failed)?, is_durable);
        let queue = Arc::default();
        let thread = |name: &str| std::thread::Builder::new().name(name.to_owned());
        let lines = Arc::downgrade(&queue);
        thread("audit").spawn(move || writer.run(&lines)).map_err(failed)?;
        let (files, path) = (Arc::downgrade(&queue), path.clone());
        thread("audit-sync").spawn(move || syncer::run(&files, &path)).map_err(failed)?;
        Ok(Some(Arc::new(AuditLog { policy, queue })))
    }

    /// Whether the policy wants a line for this request.
    pub fn selects(&self, record: &Record) -> bool {
        self.policy.selects(record)
    }

    /// Queues the line of a request, or counts it as dropped. Never waits for the file.
    pub fn write(&self, record: &Record) {
        if !record.is_refused() || self.queue.repeats.lock().admit(&record.user, &record.address) {
            self.queue.push(&line::of_record(record));
        }
    }

    /// Completes when the queued lines are written and synced. It does not wait for a write or a sync that has run for
    /// over 250 ms. It needs tokio's timers.
    pub async fn written(&self) {
        self.queue.lines.finished().await;
        self.queue.unsynced.finished().await;
    }

    /// Makes a record that cannot keep all its ranges prefer those with an audited prefix.
    pub fn prefer_audited_ranges(&self, record: &mut Record) {
        record.prefixes = self.policy.has_prefixes().then(|| Arc::clone(&self.policy.prefixes));
    }

    /// Those of some keys that have an audited prefix. Without a prefix, `keys` is not called.
    pub fn audited_keys(&self, keys: impl FnOnce() -> Vec<Bytes>) -> Vec<Bytes> {
        let mut keys = if self.policy.has_prefixes() { keys() } else { Vec::new() };
        keys.retain(|key| self.policy.prefixes.iter().any(|it| key.starts_with(it.as_bytes())));
        keys
    }

    /// The lines that were lost, since the queue was full or the file failed.
    pub fn dropped(&self) -> &Counter {
        &self.queue.dropped
    }

    /// Blocks until the queued lines are written and synced, for two seconds at most.
    pub fn flush(&self) {
        self.queue.push_repeats(true);
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        if !self.queue.lines.drain(deadline) {
            tracing::warn!("the audit log is stalled, and lacks its last lines");
        }
        self.queue.unsynced.drain(deadline);
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        self.queue.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_log_is_closed_for_one_thread_while_the_other_holds_its_queue() {
        let log = AuditLog { policy: Policy::new(&[], &[]).unwrap(), queue: Arc::default() };
        let weak = Arc::downgrade(&log.queue);
        let _held = Queue::unless_closed(&weak).unwrap();
        drop(log);
        assert!(Queue::unless_closed(&weak).is_none());
    }
}
