//! Prepares the members and the data of a shape.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use indicatif::ProgressBar;

use crate::cluster::{Cluster, Proxy, Setup};
use crate::load::fill::fill;
use crate::load::history::History;
use crate::load::keys::Order;
use crate::program::Program;
use crate::run_config::RunConfig;

const KEYS_PER_CLIENT: u64 = 10;
/// Members are at rest if they use less than a tenth of this time.
const REST: Duration = Duration::from_millis(500);
const MAX_RESTS: usize = 20;

/// How the clients reach the members.
#[derive(Clone, Copy)]
pub(super) enum Route {
    Direct,
    /// Through the program's own `grpc-proxy`.
    Proxy,
}

#[derive(Clone, Copy)]
pub(super) struct Stage<'s> {
    pub(super) program: &'s Program,
    pub(super) config: &'s RunConfig,
    pub(super) route: Route,
}

impl Stage<'_> {
    pub(super) async fn start(self, members: usize, setup: Setup) -> Result<Cluster> {
        Cluster::start_with(self.program, members, &self.config.scratch, setup).await
    }

    /// Writes in random order, so that neighbouring keys lie apart, as in a store that is in use.
    pub(super) async fn fill(self, cluster: &Cluster, keys: u64) -> Result<()> {
        let bytes = self.config.value_bytes;
        fill(&cluster.addresses(), keys, Order::Random, bytes, &ProgressBar::hidden()).await
    }

    /// How far back the watchers of a quiet prefix resume.
    pub(super) fn revisions(self) -> u64 {
        self.config.keys / 10
    }

    /// Stores the [`own_keys`] of each client, and a history in which one of them changes twice.
    pub(super) async fn quiet_history(self, cluster: &Cluster) -> Result<History> {
        let RunConfig { clients, value_bytes, .. } = *self.config;
        self.fill(cluster, own_keys(clients).start).await?;
        let watched = (0..clients).map(|client| own_keys(client).start);
        History::write(cluster.addresses()[0], watched, self.revisions(), value_bytes).await
    }

    /// Returns the addresses for the clients. Starts the proxy, if the route has one.
    pub(super) async fn open(self, cluster: &mut Cluster) -> Result<Vec<SocketAddr>> {
        Ok(match self.route {
            Route::Direct => cluster.addresses(),
            Route::Proxy => vec![cluster.start_proxy(Proxy::Grpc, &cluster.addresses()).await?],
        })
    }
}

/// The numbers of the keys that only this client reads.
pub(super) fn own_keys(client: usize) -> Range<u64> {
    let first = client as u64 * KEYS_PER_CLIENT;
    first..first + KEYS_PER_CLIENT
}

/// Waits for the background work after a fill, which would count as the load's.
pub(super) async fn settle(cluster: &Cluster) -> Result<()> {
    for _ in 0..MAX_RESTS {
        let before = cluster.usage()?;
        tokio::time::sleep(REST).await;
        if (cluster.usage()? - before).cpu_seconds < REST.as_secs_f64() / 10.0 {
            break;
        }
    }
    Ok(())
}
