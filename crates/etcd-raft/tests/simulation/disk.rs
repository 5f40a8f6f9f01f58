//! The simulated disk of one member, from a start to the next crash.
//!
//! Real files hold what is durable. Operations of the log reach them when their sync ends, and the
//! state when it is flushed.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use etcd_raft::BlockingExecutor;
use etcd_storage::{Log, LogOperation, OnWritten, SimulatedLogWriter};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

/// How long a write takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Speed {
    Normal,
    /// A random time up to this.
    UpTo(Duration),
    /// Always this time.
    Steady(Duration),
    Stalled,
}

/// What a sync of the log does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syncs {
    Honest,
    /// A planted defect: it reports success, and leaves the latest writes in the cache.
    Lying,
}

/// How a member ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crash {
    /// The cache survives.
    Kill,
    /// Only some of the oldest writes in the cache survive.
    PowerCut,
}

/// The writes that a lying disk keeps in its cache.
const LYING_CACHE: usize = 32;

type Submission = (Vec<LogOperation>, Option<OnWritten>);

pub(crate) struct Disk {
    /// The log and the state may be on different devices.
    pub(crate) log_speed: watch::Sender<Speed>,
    pub(crate) state_speed: watch::Sender<Speed>,
    /// Honest at first: a start reads back what it has written, and the files lack what is in the cache.
    pub(crate) syncs: Mutex<Syncs>,
    /// Writes to the log that are not durable, the oldest first.
    cache: Mutex<Vec<Vec<LogOperation>>>,
    /// `None` after the crash.
    files: Mutex<Option<SimulatedLogWriter>>,
    crashed: CancellationToken,
}

impl Disk {
    pub(crate) fn open(directory: &Path) -> (Arc<Disk>, Log) {
        let (sender, submissions) = mpsc::unbounded_channel();
        let on_submit = move |operations, done| drop(sender.send((operations, done)));
        let (log, files) = Log::open_simulated(directory, on_submit).expect("a log");
        let disk = Arc::new(Disk {
            log_speed: watch::Sender::new(Speed::Normal),
            state_speed: watch::Sender::new(Speed::Normal),
            syncs: Mutex::new(Syncs::Honest),
            cache: Mutex::default(),
            files: Mutex::new(Some(files)),
            crashed: CancellationToken::new(),
        });
        disk.spawn(disk.clone().write_log(submissions));
        (disk, log)
    }

    pub(crate) fn speeds(&self) -> [Speed; 2] {
        [*self.log_speed.borrow(), *self.state_speed.borrow()]
    }

    /// Runs flushes, snapshots and long commands at the speed of the state's device.
    pub(crate) fn executor(self: Arc<Disk>) -> BlockingExecutor {
        Arc::new(move |work| {
            let speed = self.state_speed.subscribe();
            self.spawn(async move {
                wait(speed).await;
                work();
            });
        })
    }

    /// Nothing is written from now on.
    pub(crate) fn crash(&self, crash: Crash) {
        self.crashed.cancel();
        let cached = self.cache.lock().len();
        let lost = if crash == Crash::Kill { 0 } else { rand::random_range(0..=cached) };
        if lost > 0 {
            tracing::info!(lost, "unsynced writes are lost");
        }
        self.persist_all_but(lost);
        self.files.lock().take();
    }

    /// Spawns a task that is not polled after the crash.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let crashed = self.crashed.clone();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = crashed.cancelled() => {}
                () = task => {}
            }
        });
    }

    /// Gives only the guarantees of [`Log::submit`]: order, and a sync before each callback.
    async fn write_log(self: Arc<Disk>, mut queue: mpsc::UnboundedReceiver<Submission>) {
        let mut group = Vec::new();
        while queue.recv_many(&mut group, usize::MAX).await > 0 {
            let (writes, callbacks): (Vec<_>, Vec<_>) = group.drain(..).unzip();
            self.cache.lock().extend(writes);
            if callbacks.iter().any(Option::is_some) {
                wait(self.log_speed.subscribe()).await;
                self.persist_all_but(if *self.syncs.lock() == Syncs::Lying {
                    LYING_CACHE
                } else {
                    0
                });
                callbacks.into_iter().flatten().for_each(|done| done(Ok(())));
            }
        }
    }

    fn persist_all_but(&self, latest: usize) {
        let (mut cache, mut files) = (self.cache.lock(), self.files.lock());
        let durable = cache.len().saturating_sub(latest);
        for operations in cache.drain(..durable) {
            files.as_mut().expect("no crash yet").write(operations).expect("a writable log");
        }
    }
}

/// Waits as long as one write takes.
async fn wait(mut speed: watch::Receiver<Speed>) {
    let speed = speed.wait_for(|speed| *speed != Speed::Stalled).await.map(|speed| *speed);
    let time = match speed {
        Ok(Speed::Steady(time)) => time,
        Ok(Speed::UpTo(time)) => rand::random_range(Duration::ZERO..=time),
        _ => Duration::from_millis(rand::random_range(0..=8)),
    };
    tokio::time::sleep(time).await;
}
