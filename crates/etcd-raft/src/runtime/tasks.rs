//! The tasks of a member, which stop together, and the threads that they run on.

use std::any::Any;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{SetOnce, oneshot};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// Counts as a task while it exists. A struct that owns files has it as its last field, so that the files are closed
/// before it is dropped.
#[derive(Clone)]
pub(crate) struct TaskGuard {
    _token: TaskTrackerToken,
}

/// Runs the work of a simulated member that would block a thread. It may delay the work, as a slow disk does, or drop
/// it, as a crash does.
pub type BlockingExecutor = Arc<dyn Fn(Box<dyn FnOnce() + Send>) + Send + Sync>;

const THREAD_NAME: &str = "raft";
/// Work takes no time in a simulation, so its thread counts as busy for the elapsed time divided by this.
const SIMULATED_BUSY_DIVISOR: u32 = 10;

/// The thread of the consensus: openraft and the connections to other members.
///
/// Their tasks wake each other several times for every entry, which costs little on one thread. And no heartbeat
/// waits for a request, or for a command that is applied.
pub(crate) struct Thread {
    runtime: Handle,
    stop: CancellationToken,
    /// Invariant: `Some` until the drop.
    thread: Option<JoinHandle<()>>,
}

impl Thread {
    pub(crate) fn start() -> io::Result<Thread> {
        let runtime =
            Builder::new_current_thread().thread_name(THREAD_NAME).enable_all().build()?;
        let (handle, stop) = (runtime.handle().clone(), CancellationToken::new());
        handle.spawn(etcd_budget::keep_a_blocking_thread());
        let stopped = stop.clone().cancelled_owned();
        let thread = std::thread::Builder::new().name(THREAD_NAME.to_owned());
        let thread = thread.spawn(move || runtime.block_on(stopped))?;
        Ok(Thread { runtime: handle, stop, thread: Some(thread) })
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.runtime
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.stop.cancel();
        // A thread of the runtime cannot wait for its own end.
        if std::thread::current().name() != Some(THREAD_NAME)
            && let Some(thread) = self.thread.take()
        {
            // When this returns, the tasks and their files are closed.
            thread.join().expect("the runtime catches the panics of its tasks");
        }
    }
}

/// Spawns tasks that end when the member stops. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Tasks {
    stop: CancellationToken,
    tracker: TaskTracker,
    consensus: Handle,
    callers: Handle,
    /// Takes the place of tokio's blocking threads in a simulation.
    executor: Option<BlockingExecutor>,
    started: Instant,
    /// Why the member has failed: the first reason.
    failure: Arc<SetOnce<Failure>>,
}

/// Why a member cannot go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    Panic(String),
    /// The member's data must not be used again.
    Damage(String),
}

impl Tasks {
    /// `consensus` is the thread of the consensus, `callers` the runtime of the callers.
    pub(crate) fn new(consensus: Handle, callers: Handle) -> Tasks {
        let (stop, tracker) = (CancellationToken::new(), TaskTracker::new());
        let (started, failure) = (Instant::now(), Arc::default());
        Tasks { stop, tracker, consensus, callers, executor: None, started, failure }
    }

    /// Runs all tasks on the current runtime, and blocking work on `executor`.
    pub(crate) fn simulated(executor: BlockingExecutor) -> Tasks {
        Tasks { executor: Some(executor), ..Tasks::new(Handle::current(), Handle::current()) }
    }

    /// The thread of the consensus.
    pub(crate) fn consensus(&self) -> &Handle {
        &self.consensus
    }

    /// How long the thread of the consensus has worked so far. It includes the time for which the thread was preempted.
    pub(crate) fn busy_time(&self) -> Duration {
        match self.executor {
            None => self.consensus.metrics().worker_total_busy_duration(0),
            Some(_) => self.started.elapsed() / SIMULATED_BUSY_DIVISOR,
        }
    }

    /// Spawns a task on the thread of the consensus. The member fails if it panics.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tracker.spawn_on(self.until_stop(task.boxed()), &self.consensus);
    }

    /// As [`Tasks::spawn`] for one connection. If it panics, the other member connects again.
    pub(crate) fn spawn_connection(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        let until_stop = async move {
            let _ = stop.run_until_cancelled(task).await;
        };
        self.tracker.spawn_on(until_stop.boxed(), &self.consensus);
    }

    /// Spawns a task on the callers' runtime.
    pub(crate) fn spawn_on_callers(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tracker.spawn_on(self.until_stop(task.boxed()), &self.callers);
    }

    /// Runs work on the callers' runtime. It is not cancelled when the member stops.
    pub(crate) fn run_on_callers<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = io::Result<T>> {
        self.tracker.spawn_on(async move { work() }, &self.callers).map_err(io::Error::other)
    }

    /// Runs work that may take seconds on a thread of its own. It is not cancelled when the member stops.
    /// It must not wait for a task, since a simulation has only one thread.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let Some(executor) = &self.executor else {
            let working = self.tracker.spawn_blocking_on(work, &self.consensus);
            return working.await.map_err(io::Error::other);
        };
        let (sender, result) = oneshot::channel();
        executor(Box::new(move || drop(sender.send(work()))));
        result.await.map_err(io::Error::other)
    }

    /// Runs a future, and the tasks that it spawns, on a thread of their own. They may block it, and are cancelled
    /// when this call is.
    pub(crate) async fn run_on_own_thread<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        if self.executor.is_some() {
            return Ok(work.await);
        }
        let cancel = self.stop.child_token();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let running = self.run_blocking(move || {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            let result = runtime.block_on(cancel.run_until_cancelled(work));
            // The lookup of a name may still be running.
            runtime.shutdown_background();
            result.ok_or_else(|| io::Error::other("the member is stopping"))
        });
        running.await?
    }

    /// Takes a boxed task, so that tokio's code for tasks is compiled once for all of them.
    fn until_stop(&self, task: BoxFuture<'static, ()>) -> impl Future<Output = ()> + Send + use<> {
        let (stop, failure) = (self.stop.clone(), self.failure.clone());
        async move {
            let task = AssertUnwindSafe(task).catch_unwind();
            // The task was cancelled, completed or panicked.
            if let Some(Err(payload)) = stop.run_until_cancelled(task).await {
                // Later failures follow from the first.
                let _ = failure.set(Failure::Panic(panic_message(&*payload)));
            }
        }
    }

    /// Reports that the member cannot go on with its data.
    pub(crate) fn report_damage(&self, reason: String) {
        // Later failures follow from the first.
        let _ = self.failure.set(Failure::Damage(reason));
    }

    /// Completes with the reason when the member cannot go on, also after the panic of a task: nothing does its work
    /// then.
    pub(crate) async fn failed(&self) -> Failure {
        self.failure.wait().await.clone()
    }

    /// [`Tasks::stopped`] waits until the guard is dropped. For what openraft's own tasks own.
    pub(crate) fn guard(&self) -> TaskGuard {
        TaskGuard { _token: self.tracker.token() }
    }

    /// Completes when the member begins to stop.
    pub(crate) fn stopping(&self) -> WaitForCancellationFuture<'_> {
        self.stop.cancelled()
    }

    /// Cancels all tasks. [`Tasks::stopped`] waits for them.
    pub(crate) fn stop(&self) {
        self.stop.cancel();
        self.tracker.close();
    }

    /// Completes when all tasks have ended and all guards are dropped.
    pub(crate) async fn stopped(&self) {
        self.tracker.wait().await;
    }
}

/// The message of a panic.
fn panic_message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().copied();
    let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    format!("a task panicked: {}", text.unwrap_or("without a message"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_reported_and_the_end_of_a_task_is_not() {
        let tasks = Tasks::new(Handle::current(), Handle::current());
        tasks.spawn(async {});
        tasks.spawn(async { panic!("the number {} is wrong", 7) });
        let expected = Failure::Panic("a task panicked: the number 7 is wrong".to_owned());
        assert_eq!(tasks.failed().await, expected);
    }
}
