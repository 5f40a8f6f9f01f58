//! The runtime on which a member's tasks run.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::mpsc;

use etcd_budget::{keep_a_blocking_thread, max_blocking_threads};
use tokio::runtime::{Builder, Handle, Runtime};

use crate::Error;

/// Starts a runtime for one member.
pub(crate) fn start() -> Result<Runtime, Error> {
    let mut builder = Builder::new_multi_thread();
    let runtime = builder.max_blocking_threads(max_blocking_threads()).enable_all().build();
    let runtime =
        runtime.map_err(|error| Error::Configuration(format!("cannot start threads: {error}")))?;
    runtime.spawn(keep_a_blocking_thread());
    Ok(runtime)
}

/// The runtime of an embedded member. It is not the host's, since a `drop` could not wait for tasks there: that
/// runtime may have only the thread that drops, or be shutting down.
///
/// Dropping it ends all its tasks, and waits for its blocking work. So none of its tasks may own it.
pub(crate) struct OwnRuntime {
    handle: Handle,
    /// Invariant: `Some` until the drop.
    runtime: Option<Runtime>,
}

impl OwnRuntime {
    pub(crate) fn start() -> Result<OwnRuntime, Error> {
        let runtime = start()?;
        Ok(OwnRuntime { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Polls `work` in the caller's task, but gives its tasks, timers and sockets to this runtime.
    pub(crate) async fn enter<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let _entered = self.handle.enter();
            work.as_mut().poll(context)
        })
        .await
    }

    /// Blocks until `work` has run. Unlike tokio's `block_on`, it may be called from a task of another runtime.
    pub(crate) fn block_on(&self, work: impl Future<Output = ()> + Send + 'static) {
        let (running, ended) = mpsc::channel::<()>();
        self.handle.spawn(async move {
            work.await;
            drop(running);
        });
        // Nothing is sent: this returns when the sender is dropped, also by a panic.
        let _ = ended.recv();
    }
}

impl Drop for OwnRuntime {
    fn drop(&mut self) {
        // Tokio refuses to drop a runtime in a task of another one.
        let runtime = self.runtime.take();
        // A panic was printed, and a second one would abort a host that is unwinding.
        let _ = std::thread::spawn(move || drop(runtime)).join();
    }
}
