//! Clients that read and watch from old revisions, as one does that resumes after a long time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use etcd_proto::etcdserverpb as pb;
use futures_util::StreamExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};

use super::history::{History, SharedHistory};
use super::pace::log_uniform;
use super::proxy::{Proxy, answer};
use super::rare::Rare;
use super::view::View;
use super::watch_client;

/// How many revisions a client goes back at most. A member keeps that many in memory.
const MAX_DISTANCE: u64 = 4096;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(30);
/// A watcher that has not caught up by then is given up. It outlasts the stalls of a member.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(6);
/// How long a slow reader keeps a stream.
const SLOW_STAY: Duration = Duration::from_secs(15);
/// A round of a prompt reader is given up once this many have begun after it.
const MAX_ROUNDS: usize = 12;
const COMPACTED: &str = "required revision has been compacted";

/// How a client reads its watch streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    /// It leaves soon after it has caught up. Its rounds overlap, so that new ones also meet a member that holds the
    /// earlier ones up.
    Prompt,
    /// It stays, and often stops reading, so that the member's queue overflows.
    Slow,
}

/// A client that begins one round after the other.
pub(super) struct ReplayClient {
    /// It takes a random one of each for each round.
    pub(super) members: Vec<Proxy>,
    pub(super) views: Vec<View>,
    pub(super) reading: Reading,
    /// The mean pause between rounds.
    pub(super) pause: Duration,
    pub(super) random: StdRng,
    pub(super) history: SharedHistory,
}

impl ReplayClient {
    /// Runs until it is cancelled.
    pub(super) async fn run(mut self) {
        // A member that lags has its own past, so the client goes back from the revision that each has last reported.
        let revisions =
            Vec::from_iter(self.members.iter().map(|_| Arc::new(AtomicI64::new(i64::MAX))));
        let mut rounds = JoinSet::new();
        let mut oldest_first = VecDeque::new();
        loop {
            let member = self.random.random_range(..self.members.len());
            let round = Round {
                proxy: self.members[member].clone(),
                view: self.views.choose(&mut self.random).expect("a view").clone(),
                reading: self.reading,
                reported: Arc::clone(&revisions[member]),
                random: StdRng::from_rng(&mut self.random),
                history: self.history.clone(),
            };
            match self.reading {
                Reading::Prompt => oldest_first.push_back(rounds.spawn(round.run())),
                Reading::Slow => round.run().await,
            }
            if oldest_first.len() > MAX_ROUNDS {
                oldest_first.pop_front().expect("there are rounds").abort();
            }
            while let Some(ended) = rounds.try_join_next() {
                assert!(!ended.is_err_and(|error| error.is_panic()), "a round has panicked");
            }
            self.history.pace.pause(self.pause.mul_f64(self.random.random_range(0.0..2.0))).await;
        }
    }
}

/// One list or watch from an old revision.
struct Round {
    proxy: Proxy,
    view: View,
    reading: Reading,
    /// The revision that the member has last reported.
    reported: Arc<AtomicI64>,
    random: StdRng,
    history: SharedHistory,
}

impl Round {
    async fn run(mut self) {
        let distance = log_uniform(&mut self.random, 1..=MAX_DISTANCE) as usize - 1;
        let start = self.history.lock().events.before(self.reported.load(Relaxed), distance);
        if self.random.random_ratio(1, 5) {
            self.list(start).await;
        } else if let Some(compacted) = self.watch(start).await {
            self.watch(compacted).await;
        }
    }

    async fn list(&mut self, revision: i64) {
        let (proxy, view) = (&self.proxy, &self.view);
        let epoch = self.history.epoch();
        let (key, range_end) = view.range();
        let serializable = self.random.random();
        let request =
            pb::RangeRequest { key, range_end, revision, serializable, ..Default::default() };
        match answer(proxy.kv().range(request)).await {
            Ok(response) => {
                let check = |history: &History| view.check_list(history, revision, &response.kvs);
                let checked = self.history.once_known(epoch, revision, check).await;
                self.history.report(proxy.blame(checked.unwrap_or(Ok(()))));
            }
            Err(status) if status.message().ends_with(COMPACTED) => {
                let checked = view.check_compacted(&self.history.lock(), revision, revision + 1);
                self.history.report(proxy.blame(checked));
            }
            Err(_) => {}
        }
    }

    /// Returns the compact revision, if that has ended the watch.
    async fn watch(&mut self, start_revision: i64) -> Option<i64> {
        let (proxy, view) = (&self.proxy, &self.view);
        let epoch = self.history.epoch();
        let (key, range_end) = view.range();
        let prev_kv = self.random.random();
        let create = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision,
            prev_kv,
            ..Default::default()
        };
        let (interval, stay) = match self.reading {
            Reading::Prompt => (PROGRESS_INTERVAL, CATCH_UP_LIMIT),
            Reading::Slow => (watch_client::LONG_PROGRESS_INTERVAL, SLOW_STAY),
        };
        let requests = watch_client::requests(create, Some(interval), self.history.pace.clone());
        let end = (Instant::now() + stay).into();
        let mut responses = timeout_at(end, proxy.watch(requests)).await.ok()?.ok()?;
        let mut next = start_revision;
        let mut next_halt = Instant::now();
        while tokio::time::Instant::now() < end {
            if self.reading == Reading::Slow && Instant::now() >= next_halt {
                sleep(draw_halt(&mut self.random)).await;
                next_halt = Instant::now() + draw_halt(&mut self.random) / 4;
            }
            let response = timeout_at(end, responses.next()).await.ok()??;
            let revision = response.header.unwrap_or_default().revision;
            if response.compact_revision > 0 {
                let compacted = response.compact_revision;
                let checked = view.check_compacted(&self.history.lock(), next, compacted);
                self.history.report(proxy.blame(checked));
                Rare::CompactedWatcher.reach();
                return Some(compacted);
            } else if response.canceled {
                return None;
            } else if response.created {
                self.reported.store(revision, Relaxed);
                continue;
            }
            // With events, etcd's header has the store's revision, which the watcher may not have reached.
            let last_event = response.events.last().and_then(|event| event.kv.as_ref());
            let reached = last_event.map_or(revision, |kv| kv.mod_revision);
            let check = |it: &History| view.check_events(it, next..=reached, &response.events);
            let checked = self.history.once_known(epoch, reached, check).await?;
            self.history.report(proxy.blame(checked));
            next = next.max(reached + 1);
            let has_caught_up = response.events.is_empty();
            if self.reading == Reading::Prompt && has_caught_up && self.random.random_ratio(3, 4) {
                break;
            }
        }
        None
    }
}

fn draw_halt(random: &mut StdRng) -> Duration {
    Duration::from_millis(log_uniform(random, 300..=6000))
}
