//! A running member.

pub(crate) mod runtime;
mod tasks;
mod supervision;
pub(crate) mod background;
mod stopping;
pub(crate) mod start;

use std::sync::Arc;

use etcd_api::{Authentication, MemberServices, Stopping};
use etcd_apply::{Reply, Views};
use etcd_audit::AuditLog;
use etcd_bootstrap::Founders;
use etcd_config::ServerConfig;
use etcd_gateway::AppState;
use etcd_migration::DataPaths;
use etcd_monitors::compactor_thread::CompactorThread;
use etcd_raft::{Identity, RaftInternals};
use etcd_spans::Spans;
use etcd_transport::Dialer;

use self::runtime::OwnRuntime;
use self::supervision::{Failure, REMOVAL_DELAY, Supervisor};
use self::tasks::Tasks;
use crate::Error;
use crate::backup::MemberBackup;

/// A running member.
///
/// [`Server::stop`] stops it so that its clients get no error. Dropping it is like killing its process: calls in
/// flight fail, and acknowledged writes are kept. The drop blocks until the ports and the directory are free, and is
/// allowed anywhere: in a task, during a panic, or after the caller's runtime has ended.
pub struct Server {
    config: ServerConfig,
    identity: Identity,
    paths: DataPaths,
    founders: Arc<Founders>,
    raft: RaftInternals<Reply>,
    views: Views,
    /// Connects to the other members.
    dialer: Dialer,
    /// The gRPC services.
    services: MemberServices,
    /// The state of the HTTP routes, with the registry of all metrics.
    http: AppState,
    compactor: CompactorThread,
    backup: MemberBackup,
    authentication: Authentication,
    pub(crate) audit: Option<Arc<AuditLog>>,
    /// Traces requests; `None` if tracing is disabled.
    spans: Option<Spans>,
    /// Makes pending requests fail when the member stops.
    stopping: Stopping,
    tasks: Tasks,
    /// `None` unless the member supervises itself.
    failure: Option<Arc<Failure>>,
    /// The runtime of an embedded member. `None` in the binary, whose process ends with the member.
    runtime: Option<Arc<OwnRuntime>>,
}

impl Server {
    /// The URLs at which clients reach this member: those of `--advertise-client-urls`.
    pub fn client_urls(&self) -> Vec<String> {
        self.config.clustering.advertise_client_urls.iter().map(ToString::to_string).collect()
    }

    /// The URLs at which other members reach this one: those of `--initial-advertise-peer-urls`.
    pub fn peer_urls(&self) -> Vec<String> {
        self.config.clustering.initial_advertise_peer_urls.iter().map(ToString::to_string).collect()
    }

    /// Completes with a fatal error, after which the member is of no use. The binary then exits. An embedded member
    /// closes its listeners and connections whether or not this is awaited.
    pub async fn failed(&self) -> Error {
        match &self.failure {
            Some(failure) => failure.wait().await,
            None => self.on_runtime(self.supervisor().first_failure()).await,
        }
    }

    /// Makes an embedded member stop by itself when it fails or is removed. The caller has entered its runtime.
    pub(crate) fn supervise(&mut self) {
        let failure = self.failure.insert(Arc::default()).clone();
        tokio::spawn(self.supervisor().run(failure));
    }

    fn supervisor(&self) -> Supervisor {
        Supervisor {
            raft: self.raft.clone(),
            views: self.views.clone(),
            paths: self.paths.clone(),
            founders: self.founders.clone(),
            compactor: self.compactor.clone(),
            stopping: self.stopping.clone(),
            tasks: self.tasks.clone(),
        }
    }

    /// Completes a moment after this member was removed from its cluster, so that it can still respond to the
    /// request that has removed it. An embedded member then closes its client listeners.
    pub async fn removed(&self) {
        self.raft.removed().await;
        tracing::info!("the member has been permanently removed from the cluster");
        self.on_runtime(async { tokio::time::sleep(REMOVAL_DELAY).await }).await;
        tracing::warn!("data-dir used by this member must be removed");
    }

    /// Runs `work` so that its tasks are spawned on the member's runtime. On that of an embedding
    /// program they could outlive the member.
    async fn on_runtime<T>(&self, work: impl Future<Output = T>) -> T {
        match &self.runtime {
            Some(runtime) => runtime.enter(work).await,
            None => work.await,
        }
    }
}
