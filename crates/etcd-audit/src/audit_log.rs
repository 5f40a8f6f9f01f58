//! The handle through which requests are logged.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_config::Audit;
use etcd_metrics::Counter;
use tokio::time::{Instant, timeout};

use crate::output::Output;
use crate::policy::Policy;
use crate::queue::Queue;
use crate::syncer::SYNC_TIMEOUT;
use crate::writer::AuditWriter;
use crate::{Error, Losses, Record, line, syncer};

/// How long a stop waits for a stalled file.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a response waits for one write to a pipe or a stream.
const STREAM_TIMEOUT: Duration = Duration::from_millis(250);

/// An open audit log. Its threads end after it is dropped.
#[derive(Debug)]
pub struct AuditLog {
    policy: Policy,
    queue: Arc<Queue>,
    /// The output counts as stalled while one write has taken longer than this.
    write_timeout: Duration,
    early_responses: Counter,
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
        let output = Output::open(path, flags).map_err(failed)?;
        let write_timeout = if output.is_regular_file() { SYNC_TIMEOUT } else { STREAM_TIMEOUT };
        let log = AuditLog::new(policy, write_timeout);
        let mut writer = AuditWriter::new(output, is_durable);
        writer.check_last_line(path, &log.queue);
        let thread = |name: &str| std::thread::Builder::new().name(name.to_owned());
        let lines = Arc::downgrade(&log.queue);
        thread("audit").spawn(move || writer.run(&lines)).map_err(failed)?;
        let (files, path) = (Arc::downgrade(&log.queue), path.clone());
        thread("audit-sync").spawn(move || syncer::run(&files, &path)).map_err(failed)?;
        Ok(Some(Arc::new(log)))
    }

    fn new(policy: Policy, write_timeout: Duration) -> AuditLog {
        AuditLog {
            policy,
            queue: Arc::default(),
            write_timeout,
            early_responses: Counter::default(),
        }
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

    /// Completes when the queued lines are written and synced. It needs tokio's timers.
    ///
    /// It waits for two seconds at most, and for half the time that is left until the client's `deadline`. It does not
    /// wait at all while the output is stalled. If it gives up, it counts an [early response](AuditLog::early_responses).
    pub async fn written(&self, deadline: Option<Instant>) {
        let time_left = deadline.map_or(Duration::MAX, |it| it.duration_since(Instant::now()));
        // Such a call has timed out, as an attempt to get a held lock does. That says nothing about the output.
        if time_left.is_zero() {
            return;
        }
        let synced = async {
            self.queue.lines.finished(self.write_timeout).await
                && self.queue.unsynced.finished(SYNC_TIMEOUT).await
        };
        if timeout(SYNC_TIMEOUT.min(time_left / 2), synced).await != Ok(true) {
            self.early_responses.increment();
        }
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
    pub fn dropped(&self) -> &Losses {
        &self.queue.dropped
    }

    /// The responses that were sent before their line was written and synced.
    pub fn early_responses(&self) -> &Counter {
        &self.early_responses
    }

    /// Blocks until the queued lines are written and synced, for two seconds at most.
    pub fn flush(&self) {
        self.queue.push_repeats(true);
        let deadline = std::time::Instant::now() + FLUSH_TIMEOUT;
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

    /// A log without threads, so a test decides when a write or a sync ends.
    fn log(write_timeout: Duration) -> AuditLog {
        AuditLog::new(Policy::new(&[], &[]).unwrap(), write_timeout)
    }

    fn begin_sync(log: &AuditLog) {
        log.queue.push_unsynced(&Arc::new(std::fs::File::open("/dev/null").unwrap()), 1);
        log.queue.unsynced.take();
    }

    /// How many milliseconds a response waits, and how many responses were early by then.
    async fn wait(log: &AuditLog, time_left_ms: Option<u64>) -> (u128, u64) {
        let started = Instant::now();
        log.written(time_left_ms.map(|it| started + Duration::from_millis(it))).await;
        (started.elapsed().as_millis(), log.early_responses().get())
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_waits_for_a_slow_sync_but_not_after_it_has_stalled() {
        let log = log(SYNC_TIMEOUT);
        begin_sync(&log);
        let next_sync = async {
            tokio::time::sleep(Duration::from_millis(1900)).await;
            begin_sync(&log);
        };
        assert_eq!(tokio::join!(wait(&log, None), next_sync).0, (1900, 0));
        assert_eq!(wait(&log, Some(60_000)).await, (2000, 1));
        assert_eq!(wait(&log, None).await, (0, 2));
        begin_sync(&log);
        assert_eq!(wait(&log, Some(1000)).await, (500, 3), "half of the client's time");
        assert_eq!(wait(&log, Some(0)).await, (0, 3), "a call that has timed out is not early");
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_response_waits_for_a_stalled_pipe() {
        let log = log(STREAM_TIMEOUT);
        log.queue.push("a line\n");
        log.queue.lines.take();
        assert_eq!(wait(&log, None).await, (250, 1));
        assert_eq!(wait(&log, None).await, (0, 2));
    }

    #[test]
    fn a_dropped_log_is_closed_for_one_thread_while_the_other_holds_its_queue() {
        let log = log(SYNC_TIMEOUT);
        let weak = Arc::downgrade(&log.queue);
        let _held = Queue::unless_closed(&weak).unwrap();
        drop(log);
        assert!(Queue::unless_closed(&weak).is_none());
    }
}
