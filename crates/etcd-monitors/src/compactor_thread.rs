//! The thread that removes compacted revisions.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use etcd_apply::Views;
use etcd_bootstrap::Error;
use etcd_config::Tuning;
use etcd_mvcc::{Compactor, CompactorOptions};
use tokio::sync::SetOnce;

/// A running compactor. Clones share it.
#[derive(Clone)]
pub struct CompactorThread {
    compactor: Arc<Compactor>,
    /// `None` once it was joined.
    thread: Arc<Mutex<Option<JoinHandle<()>>>>,
    failure: Arc<SetOnce<String>>,
}

impl CompactorThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// The system has no thread for it.
    pub fn start(views: &Views, tuning: &Tuning) -> Result<CompactorThread, Error> {
        let options = CompactorOptions {
            batch_limit: tuning.compaction_batch_limit,
            sleep_interval: tuning.compaction_sleep_interval,
            ..CompactorOptions::default()
        };
        let compactor = Arc::new(views.mvcc.compactor(options));
        let failure = Arc::new(SetOnce::new());
        let (running, failing) = (compactor.clone(), failure.clone());
        let thread = std::thread::Builder::new().name("compactor".to_owned());
        let thread = thread.spawn(move || {
            // This is unwind safe because the compactor never runs again after a panic.
            let failure = match catch_unwind(AssertUnwindSafe(|| running.run())) {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "its thread panicked".to_owned(),
            };
            // This cannot fail: nothing else sets the value.
            let _ = failing.set(failure);
        });
        let thread =
            thread.map_err(|error| Error::Data(format!("cannot start a thread: {error}")))?;
        Ok(CompactorThread { compactor, thread: Arc::new(Mutex::new(Some(thread))), failure })
    }

    /// Completes with an error if a compaction fails.
    pub async fn failed(&self) -> Error {
        Error::Data(format!("a compaction failed: {}", self.failure.wait().await))
    }

    /// Signals the thread to stop.
    pub fn stop(&self) {
        self.compactor.stop();
    }

    /// Waits for the thread to exit.
    pub fn join(self) {
        // A second caller waits for the lock.
        let mut thread = self.thread.lock().expect("joining does not panic");
        // The thread does not panic, and `failed` has returned its error.
        let _ = thread.take().map(JoinHandle::join);
    }
}
