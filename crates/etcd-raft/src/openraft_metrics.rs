//! Openraft's metrics, to read and to wait for.

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::metrics::RaftServerMetrics;
use openraft::{OptionalSend, RaftMetrics};

use crate::StateMachine;
use crate::openraft_types::{MetricsReceiver, TypeConfig};
use crate::state_machine::adapter::OpenRaft;

/// All metrics. They change several times with every entry, so a task that waits for changes is woken as often.
pub(crate) type OpenRaftMetrics = Latest<RaftMetrics<TypeConfig>>;

/// The metrics that change only with votes, leaders and members.
pub(crate) type ServerMetrics = Latest<RaftServerMetrics<TypeConfig>>;

/// The latest metrics of one kind.
#[derive(Clone)]
pub(crate) struct Latest<T: OptionalSend + Sync>(MetricsReceiver<T>);

/// Raft has stopped, and publishes no more metrics.
#[derive(Debug)]
pub(crate) struct Ended;

impl OpenRaftMetrics {
    pub(crate) fn of<M: StateMachine>(raft: &OpenRaft<M>) -> OpenRaftMetrics {
        Latest(raft.metrics())
    }
}

impl ServerMetrics {
    pub(crate) fn of_servers<M: StateMachine>(raft: &OpenRaft<M>) -> ServerMetrics {
        Latest(raft.server_metrics())
    }
}

impl<T: OptionalSend + Sync + 'static> Latest<T> {
    /// Reads the metrics.
    pub(crate) fn with<A>(&self, read: impl FnOnce(&T) -> A) -> A {
        read(&self.0.borrow_watched())
    }

    /// Reads the metrics. [`Latest::changed`] then waits for newer ones.
    pub(crate) fn read_and_update<A>(&mut self, read: impl FnOnce(&T) -> A) -> A {
        read(&self.0.borrow_and_update())
    }

    /// Waits for metrics that were not read yet.
    pub(crate) async fn changed(&mut self) -> Result<(), Ended> {
        self.0.changed().await.map_err(|_| Ended)
    }

    /// Waits until raft has stopped.
    pub(crate) async fn ended(&mut self) {
        while self.changed().await.is_ok() {}
    }

    /// Waits until `find` returns something.
    pub(crate) async fn wait_for<A>(
        &mut self,
        mut find: impl FnMut(&T) -> Option<A>,
    ) -> Result<A, Ended> {
        loop {
            let found = self.read_and_update(&mut find);
            match found {
                Some(found) => return Ok(found),
                None => self.changed().await?,
            }
        }
    }
}
