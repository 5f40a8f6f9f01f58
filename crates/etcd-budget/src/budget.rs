//! The budget: one account of the memory that a member uses.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

use crate::fair_queue::FairQueue;
use crate::holders::{Holders, largest};
use crate::limit_log::LimitLog;
use crate::rate_limits::{Buckets, Rate, Traffic};
use crate::readers::Readers;
use crate::{Client, Cost, Error, Holder, OverRate, Pool, RateLimits, Usage, UserWatchers};

/// A refusal takes between this and twice as long, so that retries come slowly and not together.
const REFUSAL_DELAY: Duration = Duration::from_millis(500);
/// A request is refused if its rate limit would delay it for longer than this.
pub(crate) const MAX_THROTTLE: Duration = Duration::from_secs(2);
/// The limit divided by this is the reserve: for Raft, for each client's first few small requests, and for what
/// grows between two measurements.
const RESERVE_DIVISOR: usize = 8;

/// The stall timeouts of the connections that hold memory which others need.
pub(crate) type StallTimeouts = HashMap<Option<SocketAddr>, Duration>;

/// The limits of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// The resident memory of the process.
    pub memory_bytes: usize,
    /// Connections of clients.
    pub max_connections: usize,
    /// Watchers of all clients.
    pub max_watchers: usize,
    /// How long a client may leave a response unread, or a request unfinished, while others need
    /// the memory that it holds. Zero means no limit.
    pub stall_timeout: Duration,
}

impl Options {
    /// No limits.
    pub const UNLIMITED: Options = Options {
        memory_bytes: usize::MAX / 2,
        max_connections: usize::MAX,
        max_watchers: usize::MAX,
        stall_timeout: Duration::ZERO,
    };
}

/// The memory of one member. Clones share it. It has no limits until it is configured.
#[derive(Debug, Clone, Default)]
pub struct Budget(Arc<Shared>);

// Types that hold a budget stay unwind safe: no code of a caller runs under its locks.
impl UnwindSafe for Budget {}
impl RefUnwindSafe for Budget {}

#[derive(Debug, Default)]
struct Shared {
    options: OnceLock<Options>,
    baseline: AtomicUsize,
    pools: [PoolState; Pool::ALL.len()],
    holders: Mutex<Holders>,
    /// With the time at which they were listed.
    stall_timeouts: Mutex<Option<(Instant, StallTimeouts)>>,
    log: Mutex<LimitLog>,
    has_low_rate: AtomicBool,
    /// Written under the lock of `buckets`.
    is_throttling: AtomicBool,
    buckets: Mutex<Buckets>,
    watchers: UserWatchers,
    usage: Usage,
    readers: OnceLock<Arc<Readers>>,
}

#[derive(Debug, Default)]
struct PoolState {
    used: AtomicUsize,
    queue: Mutex<FairQueue>,
}

impl Budget {
    /// Sets the limits. Only the first call has an effect.
    pub fn configure(&self, options: Options) {
        self.0.options.get_or_init(|| options);
    }

    /// The limits.
    pub fn options(&self) -> &Options {
        self.0.options.get().unwrap_or(&Options::UNLIMITED)
    }

    /// Sets the bytes that the member uses beside its pools, and does the housekeeping. Call it
    /// at least once a second.
    pub fn update(&self, baseline: usize) {
        self.0.baseline.store(baseline, Relaxed);
        Pool::ALL.iter().for_each(|pool| self.grant(*pool, &mut self.queue(*pool)));
        let mut buckets = self.buckets();
        buckets.remove_empty();
        self.0.is_throttling.store(buckets.overflows(), Relaxed);
    }

    /// The bytes that the member uses beside its pools.
    pub fn baseline(&self) -> usize {
        self.0.baseline.load(Relaxed)
    }

    /// The bytes that a pool may hold now. It depends on what all others hold.
    pub fn capacity(&self, pool: Pool) -> usize {
        let others = Pool::ALL.iter().filter(|other| **other != pool);
        let taken = self.baseline() + others.map(|other| self.used(*other)).sum::<usize>();
        pool.capacity(self.usable_bytes().saturating_sub(taken))
    }

    /// Whether only the reserve is left.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.baseline() + self.total_used() >= self.usable_bytes()
    }

    fn usable_bytes(&self) -> usize {
        let limit = self.options().memory_bytes;
        limit - limit / RESERVE_DIVISOR
    }

    /// The bytes that a pool holds.
    pub fn used(&self, pool: Pool) -> usize {
        self.counter(pool).load(Relaxed)
    }

    /// The bytes that all pools hold.
    pub fn total_used(&self) -> usize {
        Pool::ALL.iter().map(|pool| self.used(*pool)).sum()
    }

    /// Whether a pool has reached its capacity.
    pub fn is_full(&self, pool: Pool) -> bool {
        let used = self.used(pool);
        used >= Pool::MIN_BYTES && used >= self.capacity(pool)
    }

    /// Whether the baseline and all pools together exceed the limit, with over an eighth of it in `pool`.
    pub fn is_overdrawn_by(&self, pool: Pool) -> bool {
        let limit = self.options().memory_bytes;
        self.used(pool) > (limit / 8).max(Pool::MIN_BYTES)
            && self.baseline() + self.total_used() > limit
    }

    /// How many reservations wait for a pool.
    pub fn waiting(&self, pool: Pool) -> usize {
        self.queue(pool).len()
    }

    /// The clients that hold or wait for the most bytes of a pool, in descending order.
    pub fn holders(&self, pool: Pool, rows: usize) -> Vec<(Client, usize)> {
        largest(self.demands(pool), rows)
    }

    /// As [`Budget::holders`], by the name of the user, or of the host for clients without one.
    pub fn tenants(&self, pool: Pool, rows: usize) -> Vec<(String, usize)> {
        let bytes = self.demands(pool).into_iter().map(|(client, bytes)| (client.tenant(), bytes));
        largest(bytes, rows)
            .into_iter()
            .map(|(tenant, bytes)| (tenant.to_string(), bytes))
            .collect()
    }

    /// Includes a holder in [`Budget::holders`] until it is dropped.
    pub fn add_holder<H: Holder + 'static>(&self, holder: &Arc<H>) {
        self.0.holders.lock().add(Arc::<H>::downgrade(holder));
    }

    fn demands(&self, pool: Pool) -> Vec<(Client, usize)> {
        let mut all = self.holdings(pool);
        all.extend(self.queue(pool).awaited());
        all
    }

    pub(crate) fn holdings(&self, pool: Pool) -> Vec<(Client, usize)> {
        let mut all = self.queue(pool).held();
        let holders = self.0.holders.lock().all();
        for holder in holders.iter().filter_map(Weak::upgrade) {
            if let bytes @ 1.. = holder.bytes(pool) {
                all.push((holder.client().clone(), bytes));
            }
        }
        all
    }

    /// Counts bytes, whether they fit or not. It is for pools that nobody waits for.
    pub fn charge(&self, pool: Pool, bytes: usize) -> Charge {
        self.counter(pool).fetch_add(bytes, Relaxed);
        Charge { budget: self.clone(), pool, bytes }
    }

    /// The bytes of a response that the transport may buffer for a client that does not read.
    pub fn send_buffer_bytes(&self) -> usize {
        (self.options().memory_bytes / 8192).clamp(64 << 10, 128 << 10)
    }

    /// The flow-control window of a stream: what a client can send of a request that waits for memory.
    pub fn stream_window_bytes(&self) -> usize {
        (self.options().memory_bytes / 2048).clamp(64 << 10, 2 << 20)
    }

    /// The flow-control window of a connection. Requests that wait for memory must never fill it,
    /// or they would block the requests that hold that memory.
    pub fn connection_window_bytes(&self) -> usize {
        512 * self.stream_window_bytes()
    }

    /// Checks that a response that cannot be paged may take `bytes`: a quarter of the limit.
    ///
    /// # Errors
    /// `TooLarge`.
    pub fn check_whole(&self, client: &Client, bytes: usize) -> Result<(), Error> {
        if bytes <= self.options().memory_bytes / 4 {
            return Ok(());
        }
        self.report("response-size", client);
        Err(Error::TooLarge)
    }

    /// Runs a step of a long read on a blocking thread. As many run at a time as there are
    /// processors. Returns `None` if the runtime shuts down.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.readers().run(None, read).await
    }

    /// As [`Budget::read`], for the next page of a response with `unread` bytes left. Most turns of
    /// pages go to the response with the fewest.
    pub async fn read_page<T: Send + 'static>(
        &self,
        unread: usize,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.readers().run(Some(unread), read).await
    }

    /// As [`Budget::read`], for a step that may take seconds. A flood of them from one user or host
    /// does not hold up other reads.
    pub async fn read_large<T: Send + 'static>(
        &self,
        client: &Client,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.readers().run_large(client, read).await
    }

    /// Whether a step of a long read waits for a thread.
    pub fn has_waiting_reads(&self) -> bool {
        self.readers().has_waiting_reads()
    }

    fn readers(&self) -> &Arc<Readers> {
        self.0.readers.get_or_init(Arc::default)
    }

    /// Counts that a client has reached a limit. Logs it once a minute for each user or host.
    pub fn report(&self, limit: &'static str, client: &Client) {
        let is_logged = self.0.log.lock().count(limit, client);
        if is_logged {
            let remote = Client::at(client.address);
            tracing::warn!(limit, %remote, user = client.user, "a client has reached a limit");
        }
    }

    /// How often each limit was reached.
    pub fn limits_reached(&self) -> BTreeMap<&'static str, u64> {
        self.0.log.lock().counts.clone()
    }

    /// Reports that a pool has no room for a client, and returns the error after a delay.
    pub async fn refuse(&self, pool: Pool, client: &Client) -> Error {
        self.report(pool.name(), client);
        sleep(refusal_delay()).await;
        Error::Exhausted
    }

    /// Replaces the rate limits. If they differ, it empties their buckets.
    pub fn set_rates(&self, limits: RateLimits) {
        self.0.has_low_rate.store(limits.has_low_rate(), Relaxed);
        self.buckets().set_limits(limits);
    }

    /// The rate of each user that has none of its own.
    pub fn default_rate(&self) -> Rate {
        self.buckets().limits().default
    }

    /// The watchers of each user.
    pub fn watchers(&self) -> &UserWatchers {
        &self.0.watchers
    }

    /// Whether a rate is so low that each request must be charged. Otherwise a sample of the small ones is enough.
    pub fn has_low_rate(&self) -> bool {
        self.0.has_low_rate.load(Relaxed)
    }

    /// Whether a user or a prefix may be over its rate. If not, [`Budget::throttle`] delays nobody.
    pub fn is_throttling(&self) -> bool {
        self.0.is_throttling.load(Relaxed)
    }

    /// Waits until the rates allow a request for `key`. `may_get_large_response` is asked only if the client would have
    /// to wait for its [large responses](Budget::charge_large_response).
    ///
    /// # Errors
    /// That would take more than two seconds.
    pub async fn throttle(
        &self,
        client: &Client,
        key: &[u8],
        may_get_large_response: impl FnOnce() -> bool,
    ) -> Result<(), OverRate> {
        let [ordinary, large] = {
            let buckets = self.buckets();
            [Traffic::Ordinary, Traffic::LargeResponse].map(|it| buckets.delay(client, key, it))
        };
        if large > ordinary && may_get_large_response() {
            return self.wait_or_refuse(client, key, Traffic::LargeResponse, large).await;
        }
        self.wait_or_refuse(client, key, Traffic::Ordinary, ordinary).await
    }

    pub(crate) async fn wait_or_refuse(
        &self,
        client: &Client,
        key: &[u8],
        traffic: Traffic,
        delay: Duration,
    ) -> Result<(), OverRate> {
        if delay.is_zero() {
            return Ok(());
        }
        self.report("rate", client);
        if delay > MAX_THROTTLE {
            // There is none if the limits have just been replaced.
            let Some(mut cause) = self.buckets().cause(client, key, traffic) else {
                return Ok(());
            };
            let pause = refusal_delay();
            sleep(pause).await;
            cause.retry_after = cause.retry_after.saturating_sub(pause);
            return Err(cause);
        }
        sleep(delay).await;
        Ok(())
    }

    /// Counts a request that was served against the rates.
    pub fn charge_rates(&self, client: &Client, key: &[u8], bytes: usize) {
        self.charge_cost(client, key, Cost { requests: 1, bytes: bytes as u64 });
    }

    /// Counts several requests against the rates.
    pub fn charge_cost(&self, client: &Client, key: &[u8], cost: Cost) {
        self.fill_buckets(client, key, cost, Traffic::Ordinary);
    }

    /// Counts a large response, or a part of it, against the rates. Only the client's user or host
    /// waits for it. Its request is counted apart.
    pub fn charge_large_response(&self, client: &Client, key: &[u8], bytes: usize) {
        let cost = Cost { requests: 0, bytes: bytes as u64 };
        self.fill_buckets(client, key, cost, Traffic::LargeResponse);
    }

    fn fill_buckets(&self, client: &Client, key: &[u8], cost: Cost, traffic: Traffic) {
        self.change_buckets(|buckets| buckets.charge(client, key, cost, traffic));
    }

    /// `change` returns whether a bucket overflows.
    pub(crate) fn change_buckets(&self, change: impl FnOnce(&mut Buckets) -> bool) {
        let mut buckets = self.buckets();
        if change(&mut buckets) {
            self.0.is_throttling.store(true, Relaxed);
        }
    }

    fn buckets(&self) -> MutexGuard<'_, Buckets> {
        self.0.buckets.lock()
    }

    /// The costs of the last minutes.
    pub fn usage(&self) -> &Usage {
        &self.0.usage
    }

    pub(crate) fn counter(&self, pool: Pool) -> &AtomicUsize {
        &self.0.pools[pool as usize].used
    }

    pub(crate) fn queue(&self, pool: Pool) -> MutexGuard<'_, FairQueue> {
        self.0.pools[pool as usize].queue.lock()
    }

    pub(crate) fn stall_timeouts(&self) -> MutexGuard<'_, Option<(Instant, StallTimeouts)>> {
        self.0.stall_timeouts.lock()
    }

    /// Grants the first reservations of a queue while they fit. One of any size is
    /// granted once three quarters of the pool are free.
    pub(crate) fn grant(&self, pool: Pool, queue: &mut FairQueue) {
        let fits = |bytes: usize| {
            let (used, capacity) = (self.used(pool), self.capacity(pool));
            used <= capacity / 4 || used + bytes <= capacity
        };
        while let Some(bytes) = queue.grant(fits) {
            self.counter(pool).fetch_add(bytes, Relaxed);
        }
    }
}

fn refusal_delay() -> Duration {
    REFUSAL_DELAY.mul_f64(1.0 + rand::random::<f64>())
}

/// Bytes that count against a pool until this is dropped.
#[derive(Debug)]
pub struct Charge {
    budget: Budget,
    pool: Pool,
    bytes: usize,
}

impl Charge {
    /// The bytes that it counts.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.counter(self.pool).fetch_sub(self.bytes, Relaxed);
    }
}
