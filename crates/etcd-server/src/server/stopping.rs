//! Stops a member: so that its clients get no error, or at once if it is dropped.

use std::convert::Infallible;
use std::time::Duration;

use etcd_bootstrap::blocking;
use tokio::time::{Instant, sleep, timeout};

use super::Server;
use crate::settings::BASE_REQUEST_TIMEOUT;
use crate::spans;

/// How long a stopping member waits for the keys of its lock waiters to be deleted. Orphaned keys
/// would block the lock queues.
const LOCK_RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
/// A transfer of leadership takes up to this many round trips: the target catches up, is asked, and
/// wins its election.
const TRANSFER_ROUND_TRIPS: u32 = 5;

impl Server {
    /// Stops the member: transfers leadership, sends clients to other members, completes their requests, deletes the
    /// keys of those that wait for locks, stops raft, and flushes the state, so that the next start need not apply any
    /// entries again. A member that has failed is only dropped.
    pub async fn stop(self) {
        if !self.failure.as_ref().is_some_and(|failure| failure.has_happened()) {
            self.on_runtime(self.stop_gracefully()).await;
        }
    }

    async fn stop_gracefully(&self) {
        tracing::info!("closing etcd server");
        self.drain().await;
        self.stopping.stop();
        let _ = timeout(LOCK_RELEASE_TIMEOUT, self.stopping.released()).await;
        self.backup.flush().await;
        self.raft.shutdown().await;
        tracing::info!("stopping serving peer traffic");
        self.tasks.end().await;
        tracing::info!("stopped serving peer traffic");
        self.compactor.stop();
        spans::stop(self.spans.clone()).await;
        let (storage, audit) = (self.views.storage.clone(), self.audit.clone());
        let compactor = self.compactor.clone();
        blocking(move || {
            audit.inspect(|audit| audit.flush());
            compactor.join();
            if let Err(error) = storage.internals().flush_before_stop() {
                tracing::error!(%error, "could not flush the state");
            }
        })
        .await;
        tracing::info!("closed etcd server");
    }

    /// Hands leadership on whenever a drained member wins an election, since it expires no leases.
    pub(crate) async fn refuse_leadership(&self) -> Infallible {
        loop {
            sleep(self.raft.election_timeout()).await;
            if self.raft.status().is_leader() {
                self.transfer_leadership().await;
            }
        }
    }

    async fn transfer_leadership(&self) {
        if let Some(successor) = self.raft.successor() {
            // Upload the backup's pending changes first, since the successor may be stopping too.
            self.backup.flush().await;
            let responses = self.raft.response_time(successor) * TRANSFER_ROUND_TRIPS;
            let limit = self.raft.election_timeout() / 2 + responses.min(BASE_REQUEST_TIMEOUT * 2);
            let deadline = Instant::now() + limit;
            match self.raft.step_down(successor, deadline).await {
                Ok(()) => {
                    tracing::info!(new_leader_member_id = %successor, "leadership transfer finished")
                }
                Err(error) => tracing::warn!(%error, "leadership transfer failed"),
            }
        } else if !self.raft.status().is_leader() {
            tracing::info!("skipped leadership transfer; local server is not leader");
        }
    }

    /// Transfers leadership, sends GOAWAY, ends the streams, and serves the requests that clients
    /// have sent before the GOAWAY reached them.
    pub(crate) async fn drain(&self) {
        // Only a leader expires leases, and that ends with the background tasks.
        self.transfer_leadership().await;
        self.tasks.listeners.shutdown.cancel();
        self.stopping.drain();
        self.tasks.listeners.tasks.close();
        let settled = async {
            // A client that reads nothing never leaves. One on a slow link needs the time for its last response.
            sleep(self.raft.election_timeout().max(BASE_REQUEST_TIMEOUT)).await;
            timeout(BASE_REQUEST_TIMEOUT, self.raft.settled()).await
        };
        tokio::select! {
            () = self.tasks.listeners.tasks.wait() => {}
            None = self.raft.leader_after_election() => {}
            _ = settled => {}
        }
    }
}

/// Stops whatever still runs of an embedded member. It does not flush the state, since the disk may
/// have failed.
impl Drop for Server {
    fn drop(&mut self) {
        // The binary waits for nothing here, so that it exits even if its disk hangs.
        let Some(runtime) = &self.runtime else { return };
        let supervisor = self.supervisor();
        supervisor.drop_clients();
        runtime.block_on(supervisor.stop_consensus());
        self.compactor.clone().join();
        self.audit.iter().for_each(|audit| audit.flush());
    }
}
