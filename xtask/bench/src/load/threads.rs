//! The threads that generate load. Each has its own runtime, so its tasks never wait for a lock or
//! wake another thread.

use std::thread::{self, JoinHandle};

use anyhow::Result;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// One load thread for this many CPUs is enough to saturate the servers.
const CPUS_PER_THREAD: usize = 4;

/// Dropping this stops the threads and cancels their tasks.
pub(crate) struct LoadThreads {
    threads: Vec<Thread>,
}

struct Thread {
    runtime: Handle,
    /// Dropped to end the thread.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl LoadThreads {
    /// Starts enough threads to saturate the servers on this machine, but at most `max_threads`.
    pub(crate) fn start(max_threads: usize) -> Result<LoadThreads> {
        let processors = thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let count = (processors / CPUS_PER_THREAD).clamp(1, max_threads.max(1));
        Ok(LoadThreads { threads: (0..count).map(|_| Thread::start()).collect::<Result<_>>()? })
    }

    pub(crate) fn runtimes(&self) -> impl ExactSizeIterator<Item = &Handle> {
        self.threads.iter().map(|thread| &thread.runtime)
    }
}

impl Thread {
    fn start() -> Result<Thread> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = thread::Builder::new().name("load".to_owned()).spawn(move || {
            // The sender never sends; dropping it is the signal to stop.
            let _ = runtime.block_on(stopped);
        })?;
        Ok(Thread { runtime: handle, stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the runtime catches the panics of its tasks");
        }
    }
}
