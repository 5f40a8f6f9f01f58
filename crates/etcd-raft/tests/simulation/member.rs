//! A running member, and the requests of its clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use etcd_raft::RaftInternals;
use etcd_storage::Storage;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::checker::Checker;
use crate::disk::Disk;
use crate::hash_chain;

const STATUS_INTERVAL: Duration = Duration::from_millis(100);

/// The deadline of a request that begins now.
pub(crate) fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(5)
}

/// Cheap to clone. The member cannot start again while a clone exists.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) id: u64,
    pub(crate) raft: RaftInternals<u64>,
    pub(crate) disk: Arc<Disk>,
    pub(crate) storage: Storage,
    pub(crate) checker: Arc<Mutex<Checker>>,
    /// Whether its data belong to another history than the cluster's.
    pub(crate) is_stray: bool,
    /// See [`hash_chain::HashChain::defect`].
    pub(crate) defect: Arc<AtomicU32>,
    /// Whether a server would have exited by now.
    pub(crate) has_exited: Arc<AtomicBool>,
}

impl Member {
    /// Spawns a task that ends when the member crashes.
    pub(crate) fn spawn<F: Future + Send + 'static>(&self, task: impl FnOnce(Member) -> F) {
        let task = task(self.clone());
        self.disk.spawn(async move { drop(task.await) });
    }

    /// Proposes a new command. Returns whether it was acknowledged.
    pub(crate) async fn write(self) -> bool {
        self.propose(&[], deadline()).await
    }

    /// Writes more than one message between members carries, so that a replay of the log pauses here.
    pub(crate) async fn fill_a_message(self) {
        assert!(self.propose(&vec![0; 1 << 20], deadline()).await);
    }

    fn new_command(&self, payload: &[u8]) -> (u64, Bytes) {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        self.checker.lock().issued.insert(id);
        (id, Bytes::from([&id.to_be_bytes(), payload].concat()))
    }

    /// Proposes a command in the way in which a leader revokes an expired lease. Returns whether it was applied in time.
    pub(crate) async fn propose_expiry(&self) -> bool {
        let (_, command) = self.new_command(&[]);
        self.raft.propose_after_pending(|_| true, |_| vec![command], deadline()).await == Ok(1)
    }

    pub(crate) async fn propose(&self, payload: &[u8], deadline: Instant) -> bool {
        let (id, command) = self.new_command(payload);
        let result = self.raft.propose(command, deadline).await;
        tracing::info!(member = self.id, id, ?result, "write");
        self.checker.lock().proposed(id, &result);
        self.checker.lock().status(self.raft.status());
        result.is_ok()
    }

    /// Makes a linearizable read. Returns whether it succeeded.
    pub(crate) async fn read(self) -> bool {
        self.read_until(deadline()).await
    }

    pub(crate) async fn read_until(&self, deadline: Instant) -> bool {
        let committed = self.checker.lock().committed();
        let result = self.raft.wait_for_read_index(deadline).await;
        tracing::info!(member = self.id, committed, ?result, "read");
        if result.is_ok() {
            self.checker.lock().read(self.id, committed, hash_chain::read(&self.storage));
        }
        result.is_ok()
    }

    /// Waits until the member has published itself, and serves a read.
    pub(crate) async fn serves(&self) {
        while !(self.propose(&self.id.to_be_bytes(), deadline()).await && self.clone().read().await)
        {
            sleep(STATUS_INTERVAL).await;
        }
    }

    /// Reports the member's leader to the checker, until it exits. Only a stray or defective member may fail, or be disputed.
    pub(crate) async fn monitor(self) {
        let may_differ = || {
            self.is_stray
                || self.defect.load(Ordering::Relaxed) != 0
                || self.checker.lock().has_difference
        };
        let sample = async {
            loop {
                self.checker.lock().status(self.raft.status());
                assert!(may_differ() || !self.raft.is_disputed(), "a false alarm at {}", self.id);
                sleep(STATUS_INTERVAL).await;
            }
        };
        tokio::select! {
            error = self.raft.failed() => {
                let is_expected = may_differ() && matches!(error, etcd_raft::Error::Damaged(_));
                assert!(is_expected, "member {} failed: {error}", self.id);
            }
            () = async { self.raft.removed().await; sleep(Duration::from_secs(1)).await } => {}
            () = sample => {}
        }
        self.has_exited.store(true, Ordering::Relaxed);
    }
}
