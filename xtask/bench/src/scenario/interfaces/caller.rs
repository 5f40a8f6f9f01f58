//! Lets some clients repeat a job, and measures only their calls: not what they prepare or clean up.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::future::{LocalBoxFuture, try_join_all};
use indicatif::ProgressBar;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Barrier;

use super::route::Target;
use super::{CPU, WAIT};
use crate::client::tonic_connection::TonicConnection;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::fill::fill;
use crate::load::keys::{self, Order};
use crate::resource_usage::children_cpu_seconds;
use crate::run_config::RunConfig;

/// The store has so many keys at the usual size, and a list reads a tenth of them.
const STORED_KEYS: u64 = 1000;
/// Each variant of a row takes this share of `--duration`.
const SHARE: f64 = 0.05;
const TIMEOUT: Duration = Duration::from_secs(120);

/// It prepares, and then makes one call for each time that [`Caller::goes_on`] is true. A job returns at once if the
/// program cannot do it, or if it is none for many clients.
pub(super) type Job = for<'a> fn(Caller<'a>) -> LocalBoxFuture<'a, Result<()>>;

/// One client.
pub(super) struct Caller<'a> {
    pub(super) target: &'a Target,
    pub(super) config: &'a RunConfig,
    pub(super) number: usize,
    /// The multiple of the usual size.
    pub(super) scale: u64,
    random: SmallRng,
    phase: Phase,
    round: &'a Round,
}

#[derive(Clone, Copy)]
enum Phase {
    Preparing,
    WarmingUp { end: Instant },
    Measured { begin: Instant },
}

/// What the clients of one measurement share.
struct Round {
    clients: usize,
    /// The clients and the measurement meet here before and after each reading of the costs.
    barrier: Barrier,
    calls: Cell<u32>,
    waited: Cell<Duration>,
}

impl Caller<'_> {
    /// Whether to make another call. Each client makes at least one to warm up, and one that counts.
    pub(super) async fn goes_on(&mut self) -> bool {
        let Round { calls, waited, .. } = self.round;
        match self.phase {
            Phase::Preparing => {
                let end = Instant::now() + self.config.warm_up.mul_f64(SHARE);
                self.phase = Phase::WarmingUp { end };
            }
            Phase::WarmingUp { end } if Instant::now() < end => {}
            Phase::WarmingUp { .. } => {
                self.round.pause(|| ()).await;
                self.phase = Phase::Measured { begin: Instant::now() };
            }
            Phase::Measured { begin } => {
                calls.set(calls.get() + 1);
                if begin.elapsed() >= self.config.duration.mul_f64(SHARE) {
                    waited.set(waited.get() + begin.elapsed());
                    self.round.pause(|| ()).await;
                    return false;
                }
            }
        }
        true
    }

    pub(super) fn is_alone(&self) -> bool {
        self.round.clients == 1
    }

    pub(super) async fn connect(&self) -> Result<TonicConnection> {
        self.target.connect(self.number).await
    }

    /// A key that no other client writes, also in another variant of the row.
    pub(super) fn own_key(&self) -> Bytes {
        format!("own/{}/{:02}", self.round.clients, self.number).into()
    }

    pub(super) fn value(&mut self) -> Bytes {
        keys::value(&mut self.random, self.config.value_bytes * self.scale as usize)
    }

    /// The number of keys that the store has before the job.
    pub(super) fn stored_keys(&self) -> u64 {
        STORED_KEYS * self.scale
    }

    pub(super) fn stored_key(&mut self) -> Bytes {
        let count = self.stored_keys();
        keys::key(self.random.random_range(0..count))
    }

    /// The bounds of a tenth of the stored keys, and their number.
    pub(super) fn stored_range(&mut self) -> (Bytes, Bytes, usize) {
        let count = self.stored_keys() / 10;
        let first = self.random.random_range(0..=9 * count);
        (keys::key(first), keys::key(first + count), count as usize)
    }
}

impl Round {
    /// Runs `read` while no client makes a call.
    async fn pause<T>(&self, read: impl FnOnce() -> T) -> T {
        self.barrier.wait().await;
        let reading = read();
        self.barrier.wait().await;
        reading
    }
}

pub(super) async fn store_keys(cluster: &Cluster, config: &RunConfig, scale: u64) -> Result<()> {
    let (count, bytes) = (STORED_KEYS * scale, config.value_bytes);
    fill(&cluster.addresses(), count, Order::Random, bytes, &ProgressBar::hidden()).await
}

/// Returns `None` if the job makes no calls.
pub(super) async fn measure(
    target: &Target,
    config: &RunConfig,
    job: Job,
    clients: usize,
    scale: u64,
) -> Result<Option<Figures>> {
    let barrier = Barrier::new(clients + 1);
    let round = &Round { clients, barrier, calls: Cell::default(), waited: Cell::default() };
    let jobs = try_join_all((0..clients).map(|number| {
        let random = SmallRng::seed_from_u64(number as u64);
        job(Caller { target, config, number, scale, random, phase: Phase::Preparing, round })
    }));
    let seconds = Cell::new(None);
    let meter = async {
        let read = || anyhow::Ok(target.cluster.usage()?.cpu_seconds + children_cpu_seconds()?);
        let before = round.pause(read).await?;
        round.pause(|| read().map(|after| seconds.set(Some(after - before)))).await?;
        std::future::pending::<Result<()>>().await
    };
    tokio::select! {
        ended = tokio::time::timeout(TIMEOUT, jobs) => drop(ended.context("the clients hang")??),
        failed = meter => failed?,
    }
    Ok(seconds.get().map(|seconds| {
        let (mut figures, calls) = (Figures::default(), f64::from(round.calls.get()));
        figures.set(CPU, seconds * 1000.0 / calls);
        figures.set(WAIT, round.waited.get().as_secs_f64() * 1000.0 / calls);
        figures
    }))
}
