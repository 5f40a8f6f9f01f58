//! The clients of a run, and the checks of what they saw.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::history::History;
use super::kv_client::{self, KvClient};
use super::nemesis::Nemesis;
use super::proxy::Proxy;
use super::violation::Violation;
use super::watch_client::{self, Progress};
use super::{lease_client, linearizability};

/// Clients of a single member give up soon, so that they notice when it serves again.
const SHORT_TIMEOUT: Duration = Duration::from_millis(250);
/// Clients of all members outwait elections, so that they get the responses of deposed leaders.
const LONG_TIMEOUT: Duration = Duration::from_secs(4);

/// Which clients run.
#[derive(Debug, Clone)]
pub(crate) struct Workload {
    /// The mean pause between the requests of each client.
    pause: Duration,
}

/// The running clients. Watchers run until the runtime is dropped.
pub(super) struct Clients {
    /// They stop when the history is closed.
    senders: JoinSet<()>,
    compactor: JoinSet<()>,
}

impl Workload {
    /// The clients of a run on real machines.
    pub(crate) fn usual(pause: Duration) -> Workload {
        Workload { pause }
    }

    /// The clients of a simulated run.
    pub(crate) fn draw(random: &mut StdRng) -> Workload {
        Workload { pause: Duration::from_millis(random.random_range(100..400)) }
    }

    /// The flags that the members need for these clients.
    pub(crate) fn flags(&self) -> Vec<String> {
        Vec::new()
    }

    /// Starts the clients of a cluster whose founders serve.
    pub(super) fn start(
        &self,
        nemesis: &mut Nemesis,
        runtime: &Runtime,
        random: &mut StdRng,
    ) -> Result<Clients, Violation> {
        let _context = runtime.enter();
        let defect = nemesis.plan.defect;
        let urls = nemesis.cluster.client_urls();
        let all = urls.iter().enumerate().map(|(member, url)| Proxy::new(member, url, defect));
        let mut all: Vec<Proxy> = all.collect();
        let history = || nemesis.history.clone();
        let pause = self.pause;
        let (mut clients, mut compactor) = (JoinSet::new(), JoinSet::new());
        let kinds = [Progress::Requested, Progress::Requested, Progress::NotRequested];
        for progress in kinds.into_iter().cycle().take(urls.len().max(kinds.len())) {
            let one = vec![all[0].clone()];
            for (members, timeout) in [(one.clone(), SHORT_TIMEOUT), (all.clone(), LONG_TIMEOUT)] {
                let (id, random) = (clients.len(), StdRng::from_rng(random));
                clients.spawn(KvClient { id, members, timeout, pause, random }.run(history()));
            }
            clients.spawn(lease_client::run(all.clone(), history()));
            tokio::spawn(watch_client::run(one, progress, history()));
            all.rotate_left(1);
        }
        tokio::spawn(watch_client::run(all.clone(), Progress::Requested, history()));
        // It cannot tell a repeated event from early progress, so it would misname a planted defect.
        if defect.is_none() {
            tokio::spawn(watch_client::run(all.clone(), Progress::RequestedWithoutPuts, history()));
        }
        compactor.spawn(kv_client::compact(all, history()));
        Ok(Clients { senders: clients, compactor })
    }
}

impl Clients {
    /// Waits for the last responses. The history must be closed.
    pub(super) fn stop(self, runtime: &Runtime) {
        drop(self.compactor);
        runtime.block_on(self.senders.join_all());
    }
}

/// Checks what the clients have sent and received against the event log.
pub(super) fn check(history: &History) -> Result<(), Violation> {
    history.violation.clone().map_or(Ok(()), Err)?;
    linearizability::check(&history.operations, &history.events)?;
    lease_client::check_lifetimes(history)
}
