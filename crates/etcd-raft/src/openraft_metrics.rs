//! Openraft's metrics, to read and to wait for.

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::metrics::RaftServerMetrics;
use openraft::{OptionalSend, RaftMetrics};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::state_machine::adapter::OpenRaft;
use crate::types::openraft_types::{MetricsReceiver, TypeConfig};

/// All metrics. They change several times with every entry, so a task that waits for changes is woken as often.
pub(crate) type OpenRaftMetrics = Latest<RaftMetrics<TypeConfig>>;

/// The metrics that change only with votes, leaders and members.
pub(crate) type ServerMetrics = Latest<RaftServerMetrics<TypeConfig>>;

/// The latest metrics of one kind.
#[derive(Clone)]
pub(crate) struct Latest<T: OptionalSend + Sync> {
    metrics: MetricsReceiver<T>,
    /// Signals the changes that matter; `None` if all do.
    changes: Option<watch::Receiver<()>>,
}

/// Raft has stopped, and publishes no more metrics.
#[derive(Debug)]
pub(crate) struct Ended;

impl OpenRaftMetrics {
    pub(crate) fn of(raft: &OpenRaft) -> OpenRaftMetrics {
        Latest { metrics: raft.metrics(), changes: None }
    }
}

impl ServerMetrics {
    /// Starts a task that signals only changes of the vote, the role, the leader and the members.
    /// Openraft's own signal fires at every append, for the time of the last contact with the
    /// leader.
    pub(crate) fn start(raft: &OpenRaft, thread: &Handle) -> ServerMetrics {
        let (changed, changes) = watch::channel(());
        let mut all = Latest { metrics: raft.server_metrics(), changes: None };
        let essence = |it: &RaftServerMetrics<TypeConfig>| {
            let memberships = [&it.membership_config, &it.committed_membership_config];
            (it.vote, it.state, it.current_leader, memberships.map(|it| *it.log_id()))
        };
        let mut last = all.read_and_update(essence);
        // The task ends with openraft. That drops `changed`, which tells its receivers that raft
        // has stopped.
        thread.spawn(async move {
            while all.changed().await.is_ok() {
                let next = all.read_and_update(essence);
                if std::mem::replace(&mut last, next) != next {
                    changed.send_replace(());
                }
            }
        });
        Latest { metrics: raft.server_metrics(), changes: Some(changes) }
    }
}

impl<T: OptionalSend + Sync + 'static> Latest<T> {
    /// Reads the metrics.
    pub(crate) fn with<A>(&self, read: impl FnOnce(&T) -> A) -> A {
        read(&self.metrics.borrow_watched())
    }

    /// Reads the metrics. [`Latest::changed`] then waits for newer ones.
    pub(crate) fn read_and_update<A>(&mut self, read: impl FnOnce(&T) -> A) -> A {
        self.changes.iter_mut().for_each(watch::Receiver::mark_unchanged);
        read(&self.metrics.borrow_and_update())
    }

    /// Waits for metrics that were not read yet.
    pub(crate) async fn changed(&mut self) -> Result<(), Ended> {
        match &mut self.changes {
            Some(changes) => changes.changed().await.map_err(|_| Ended),
            None => self.metrics.changed().await.map_err(|_| Ended),
        }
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
