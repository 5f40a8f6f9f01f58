//! Gets the last lines out before an exit or a panic.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::queue::Queue;

/// How long an exit waits for outputs that are slow, but not stalled.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a panic waits for them. It is shorter, since the process may have to go on serving.
const PANIC_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits for the queued log lines when it is dropped: up to ten seconds, but not for an output
/// that has taken nothing for three.
#[derive(Debug)]
#[must_use = "drop it just before the process exits"]
pub struct FlushGuard {
    queues: Vec<Arc<Queue>>,
}

impl FlushGuard {
    /// Also replaces the panic hook. The default one blocks on a full pipe before the thread unwinds,
    /// so nobody would notice that the thread has failed.
    pub(crate) fn new(stderr: Arc<Queue>, mut queues: Vec<Arc<Queue>>) -> FlushGuard {
        queues.push(Arc::clone(&stderr));
        let guard = FlushGuard { queues: queues.clone() };
        std::panic::set_hook(Box::new(move |panic| {
            let thread = std::thread::current();
            let mut text = format!("thread '{}' {panic}\n", thread.name().unwrap_or("<unnamed>"));
            let backtrace = Backtrace::capture();
            if backtrace.status() == BacktraceStatus::Captured {
                text += &format!("stack backtrace:\n{backtrace}");
            }
            stderr.push(text.into_bytes());
            // The process aborts next if the panic cannot unwind.
            flush(&queues, PANIC_TIMEOUT);
        }));
        guard
    }
}

impl Drop for FlushGuard {
    fn drop(&mut self) {
        flush(&self.queues, EXIT_TIMEOUT);
    }
}

fn flush(queues: &[Arc<Queue>], limit: Duration) {
    let deadline = Instant::now() + limit;
    for queue in queues {
        queue.flush(deadline);
    }
}
