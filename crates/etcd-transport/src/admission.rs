//! Counts connections and their streams against the memory budget. When there is no room for a new
//! connection, idle ones make way.

mod read_batch;
pub(crate) mod write_timeout;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use etcd_budget::{Budget, Charge, Client, Counted, Holder, Pool, Reservation};
use http::Version;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::admission::read_batch::ReadBatch;
use crate::socket::MAX_PACKET_BYTES;
use crate::socket::coalescing_writer::MAX_COPIED;
use crate::{Connection, Remote};

/// The buffers and the task of a connection.
const CONNECTION_BYTES: usize = 24 << 10;
/// The state of a stream, with a tiny request and response.
const STREAM_BYTES: usize = 4 << 10;
/// Headers up to this size are accepted even if there is no room.
const GUARANTEED_HEADER_BYTES: usize = 128 << 10;
/// A request up to this size is part of [`STREAM_BYTES`], and a response up to this size is never refused.
const TINY_BYTES: usize = 4 << 10;
/// A connection may open this many more streams after other connections have used up the pool.
const GUARANTEED_STREAMS: usize = 4;
/// A connection with this many bytes of unsent responses loses its guaranteed streams.
const GUARANTEED_UNSENT_BYTES: usize = 512 << 10;
/// What h2 keeps of a stream beside the data of its response.
const UNSENT_STREAM_BYTES: usize = 1 << 10;
/// The most that a connection buffers for one write. h2 writes each frame by itself, and most clients allow only 16 KiB.
const MAX_WRITE_BUFFER_BYTES: usize = 128 << 10;
/// A read buffer up to this size is part of [`CONNECTION_BYTES`].
const READ_BUFFER_BYTES: usize = 32 << 10;
/// What a stream is assumed to buffer while its client does not read it.
pub(crate) const STALLED_STREAM_BYTES: usize = 48 << 10;
/// A connection with more streams is closed if they take the member over its limit.
const MANY_STREAMS: usize = 64;
/// A connection is idle after this time without a request.
const IDLE_TIME: Duration = Duration::from_secs(1);
/// How often a connection that waits looks for room.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// This many spare connections are served even if the pool is full, so that probes and operators
/// get through.
const SPARE_CONNECTIONS: usize = 64;
/// After this time a spare connection moves into the pool or is closed.
const SPARE_TIME: Duration = Duration::from_secs(5);
/// The grace period for the open requests of a spare connection that is closed.
const SPARE_DRAIN_TIME: Duration = Duration::from_secs(2);

/// Where a connection is counted: in the memory pool, or among the spare connections.
enum Place {
    Pool { _memory: Charge },
    Spare { until: Instant, _permit: OwnedSemaphorePermit },
}

/// Admits the connections of a listener.
pub(crate) struct Admission {
    pub(crate) budget: Budget,
    pool: Pool,
    no_room: watch::Sender<()>,
    spare: Arc<Semaphore>,
}

impl Admission {
    pub(crate) fn new(budget: Budget, pool: Pool) -> Arc<Admission> {
        let spare =
            Arc::new(Semaphore::new(if pool == Pool::Peers { 0 } else { SPARE_CONNECTIONS }));
        Arc::new(Admission { budget, pool, no_room: watch::channel(()).0, spare })
    }

    /// Waits for room for a new connection.
    pub(crate) async fn admit(self: &Arc<Self>, remote: Remote) -> Arc<Account> {
        let client = Client::at(remote.socket_address());
        if self.is_full() {
            self.budget.report(self.pool.name(), &client);
        }
        let place = loop {
            if let Some(place) = self.place_in_pool() {
                break place;
            }
            self.no_room.send_replace(());
            if let Ok(permit) = Arc::clone(&self.spare).try_acquire_owned() {
                break Place::Spare { until: Instant::now() + SPARE_TIME, _permit: permit };
            }
            sleep(RETRY_INTERVAL).await;
        };
        let account = Arc::new(Account {
            admission: Arc::clone(self),
            client,
            connection: OnceLock::new(),
            streams: AtomicUsize::new(0),
            max_streams: AtomicUsize::new(usize::MAX),
            earlier_streams: AtomicUsize::new(0),
            read_batch: ReadBatch::default(),
            unsent: AtomicUsize::new(0),
            stalled: AtomicUsize::new(0),
            was_used: AtomicBool::new(false),
            is_http1: AtomicBool::new(false),
            had_large_headers: AtomicBool::new(false),
            no_room: self.no_room.subscribe(),
            cut_off: CancellationToken::new(),
            place: Mutex::new(place),
        });
        self.budget.add_holder(&account);
        account
    }

    fn place_in_pool(&self) -> Option<Place> {
        (!self.is_full())
            .then(|| Place::Pool { _memory: self.budget.charge(self.pool, CONNECTION_BYTES) })
    }

    fn is_full(&self) -> bool {
        let connections = self.budget.used(self.pool) / CONNECTION_BYTES;
        self.budget.is_full(self.pool)
            || !self.is_for_peers() && connections >= self.budget.options().max_connections
    }

    /// The streams of other members are never refused, timed out or slowed down.
    pub(crate) fn is_for_peers(&self) -> bool {
        self.pool == Pool::Peers
    }
}

/// What one connection uses.
pub(crate) struct Account {
    pub(crate) admission: Arc<Admission>,
    client: Client,
    /// Set after the handshake.
    connection: OnceLock<Connection>,
    /// Open HTTP/2 streams.
    streams: AtomicUsize,
    /// HTTP/2's limit of concurrent streams. At the limit, the client queues further calls.
    max_streams: AtomicUsize,
    /// The streams that were opened before the pool was full and are still open, mostly watches. The
    /// guaranteed streams come on top of them.
    earlier_streams: AtomicUsize,
    pub(crate) read_batch: ReadBatch,
    /// The memory of all [`Unsent`] data.
    unsent: AtomicUsize,
    /// The memory of all [`Stalled`] buffers.
    stalled: AtomicUsize,
    was_used: AtomicBool,
    is_http1: AtomicBool,
    had_large_headers: AtomicBool,
    no_room: watch::Receiver<()>,
    /// Cancelled to close the connection when its client has stopped reading, and others need the
    /// memory.
    cut_off: CancellationToken,
    place: Mutex<Place>,
}

impl Account {
    pub(crate) fn set_connection(&self, connection: Connection, max_streams: u32) {
        self.connection.get_or_init(|| connection);
        self.max_streams.store(max_streams as usize, Relaxed);
    }

    fn report(&self, limit: &'static str) {
        let user = self.connection.get().map(Connection::last_user).unwrap_or_default();
        self.admission.budget.report(limit, &Client { user, ..self.client.clone() });
    }

    /// Notes a new request, and returns whether there is room for it.
    pub(crate) fn admit_request(&self, version: Version) -> bool {
        self.was_used.store(true, Relaxed);
        self.is_http1.store(version != Version::HTTP_2, Relaxed);
        let streams = self.streams.load(Relaxed);
        if self.admission.is_for_peers() || !self.admission.budget.is_full(Pool::Streams) {
            self.earlier_streams.store(streams + 1, Relaxed);
            return true;
        }
        let earlier = self.earlier_streams.fetch_min(streams, Relaxed).min(streams);
        let has_room = streams - earlier < GUARANTEED_STREAMS
            && self.unsent.load(Relaxed) < GUARANTEED_UNSENT_BYTES;
        if !has_room {
            self.report(Pool::Streams.name());
        }
        has_room
    }

    /// Whether the connection may stay open. Streams are admitted when their headers arrive, so the
    /// request data that follow can still overdraw the budget.
    pub(crate) fn admit_data(&self) -> bool {
        let must_close = self.streams.load(Relaxed) > MANY_STREAMS
            && !self.admission.is_for_peers()
            && self.admission.budget.is_overdrawn_by(Pool::Streams);
        if must_close {
            self.report(Pool::Streams.name());
        }
        !must_close
    }

    /// Counts the first data of a response until h2 has sent them. Returns `None` if the pool is
    /// full and this client has too many unread responses.
    pub(crate) fn admit_response(self: Arc<Self>, data: Bytes) -> Option<Bytes> {
        let budget = &self.admission.budget;
        if self.admission.is_for_peers() {
            return Some(data);
        }
        if data.len() > TINY_BYTES
            && self.unsent.load(Relaxed) >= GUARANTEED_UNSENT_BYTES
            && budget.is_full(Pool::Streams)
        {
            self.report("unsent-responses");
            return None;
        }
        let bytes = UNSENT_STREAM_BYTES + data.len();
        self.unsent.fetch_add(bytes, Relaxed);
        let memory = Unsent { memory: budget.charge(Pool::Streams, bytes), account: self };
        Some(Bytes::from_owner(Counted { data, memory }))
    }

    /// An empty reservation for [`Account::admit_headers`].
    pub(crate) fn reservation(&self) -> Reservation {
        self.admission.budget.reservation(Pool::Streams, self.client.clone())
    }

    /// Resizes the memory of large headers, and returns whether there was room.
    pub(crate) fn admit_headers(&self, memory: &mut Reservation, bytes: usize) -> bool {
        if bytes <= GUARANTEED_HEADER_BYTES {
            memory.resize(bytes);
        } else if !memory.try_spare(bytes) {
            self.report("headers");
            return false;
        }
        true
    }

    pub(crate) fn note_large_headers(&self) {
        self.had_large_headers.store(true, Relaxed);
    }

    /// Whether this connection has sent large headers. Only then are the headers of its requests measured.
    pub(crate) fn had_large_headers(&self) -> bool {
        self.had_large_headers.load(Relaxed)
    }

    pub(crate) fn open_stream(self: &Arc<Self>) -> OpenStream {
        if self.streams.fetch_add(1, Relaxed) + 1 == self.max_streams.load(Relaxed) {
            self.report("max-concurrent-streams");
        }
        let (budget, request_bytes) = (&self.admission.budget, self.read_batch.claim());
        OpenStream {
            account: Arc::clone(self),
            _memory: budget.charge(Pool::Streams, STREAM_BYTES),
            request: (request_bytes > TINY_BYTES)
                .then(|| budget.charge(Pool::Streams, request_bytes)),
        }
    }

    fn spare_until(&self) -> Option<Instant> {
        match *self.place.lock() {
            Place::Pool { .. } => None,
            Place::Spare { until, .. } => Some(until),
        }
    }

    /// Completes when the connection must close: others need its memory, or its time as a spare
    /// connection is over.
    pub(crate) async fn evicted(&self) {
        // Each connection holds this future, and `run_until_cancelled` would double its size.
        tokio::select! {
            () = self.cut_off.cancelled() => {}
            () = self.lost_place() => {}
        }
    }

    async fn lost_place(&self) {
        if let Some(until) = self.spare_until() {
            if timeout_at(until, self.displaced()).await.is_ok() {
                return;
            }
            let Some(place) = self.admission.place_in_pool() else { return };
            *self.place.lock() = place;
        }
        self.displaced().await;
    }

    /// Completes when the connection is idle and a later one has needed room.
    async fn displaced(&self) {
        let mut no_room = self.no_room.clone();
        loop {
            no_room.changed().await.expect("the account keeps the sender");
            if self.stays_idle().await {
                return;
            }
        }
    }

    /// Completes when an evicted connection can be dropped, although its client ignores the GOAWAY.
    /// HTTP/1 closes by itself after its response.
    pub(crate) async fn drained(&self) {
        self.cut_off.run_until_cancelled(self.requests_ended()).await;
    }

    async fn requests_ended(&self) {
        if let Some(until) = self.spare_until() {
            return sleep_until(until + SPARE_DRAIN_TIME).await;
        }
        while !self.stays_idle().await {}
        if self.is_http1.load(Relaxed) {
            std::future::pending::<()>().await;
        }
    }

    async fn stays_idle(&self) -> bool {
        self.was_used.store(self.streams.load(Relaxed) > 0, Relaxed);
        sleep(IDLE_TIME).await;
        !self.was_used.load(Relaxed)
    }

    /// How much the connection may buffer until it writes. The buffer outlives a poll only if the client stalls.
    pub(crate) fn write_buffer_bytes(&self) -> usize {
        (self.admission.budget.options().memory_bytes / 16_384)
            .clamp(MAX_COPIED, MAX_WRITE_BUFFER_BYTES)
    }

    /// What the connection holds while its socket is full: its write buffer, and the kernel's unsent data, which have the
    /// same limit.
    pub(crate) fn blocked_write_bytes(&self) -> usize {
        2 * self.write_buffer_bytes() + MAX_PACKET_BYTES
    }

    /// Whether a write may wait for a full socket. Thousands of connections can fill theirs at once, long before
    /// any has timed out.
    pub(crate) fn admit_blocked_write(&self) -> bool {
        let budget = &self.admission.budget;
        let may_wait = self.admission.is_for_peers()
            || budget.options().stall_timeout.is_zero()
            || !budget.is_overdrawn_by(Pool::Streams);
        if !may_wait {
            self.report("blocked-writes");
        }
        may_wait
    }

    /// Counts a read buffer that has grown to `bytes`.
    pub(crate) fn charge_read_buffer(&self, bytes: usize) -> Option<Charge> {
        (bytes > READ_BUFFER_BYTES && !self.admission.is_for_peers())
            .then(|| self.admission.budget.charge(Pool::Streams, bytes))
    }

    /// Runs while a client reads nothing, and counts its `unsent` bytes. Closes the connection if
    /// the stall lasts and others need its memory.
    ///
    /// hyper can reset a stream that waits for its window only with CANCEL, after which etcd's clients give up a watch.
    /// After the loss of a connection they resume.
    pub(crate) async fn stall_timeout(self: Arc<Self>, unsent: usize) {
        if self.admission.is_for_peers() {
            return std::future::pending().await;
        }
        let budget = &self.admission.budget;
        self.stalled.fetch_add(unsent, Relaxed);
        let _stalled = Stalled { account: &self, memory: budget.charge(Pool::Streams, unsent) };
        budget.must_make_way(&self.client).await;
        self.report("stalled-client");
        self.cut_off.cancel();
    }
}

impl Holder for Account {
    fn client(&self) -> &Client {
        &self.client
    }

    fn bytes(&self, pool: Pool) -> usize {
        match pool {
            Pool::Streams => {
                self.streams.load(Relaxed) * STREAM_BYTES
                    + self.unsent.load(Relaxed)
                    + self.stalled.load(Relaxed)
            }
            _ if pool == self.admission.pool => CONNECTION_BYTES,
            _ => 0,
        }
    }
}

/// Counts data of a response. h2 takes a small response whole, so it outlives its [`OpenStream`].
struct Unsent {
    account: Arc<Account>,
    memory: Charge,
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.account.unsent.fetch_sub(self.memory.bytes(), Relaxed);
    }
}

/// Counts buffers while they wait for the client.
struct Stalled<'a> {
    account: &'a Account,
    memory: Charge,
}

impl Drop for Stalled<'_> {
    fn drop(&mut self) {
        self.account.stalled.fetch_sub(self.memory.bytes(), Relaxed);
    }
}

/// Counts a stream until it is dropped.
pub(crate) struct OpenStream {
    pub(crate) account: Arc<Account>,
    _memory: Charge,
    /// The memory of the request, which counts until the response begins.
    pub(crate) request: Option<Charge>,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.account.streams.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use etcd_budget::Options;
    use futures_util::FutureExt as _;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_connection_with_many_watches_gets_more_streams_from_a_full_pool() {
        let budget = Budget::default();
        budget.configure(Options { memory_bytes: 0, ..Options::UNLIMITED });
        let account = Admission::new(budget.clone(), Pool::Connections).admit(Remote::Unix).await;
        let open = |count| -> Vec<_> {
            let open = |_| account.admit_request(Version::HTTP_2).then(|| account.open_stream());
            (0..count).filter_map(open).collect()
        };
        let watches = open(100);
        let _flood = budget.charge(Pool::Streams, Pool::MIN_BYTES);
        assert_eq!(open(9).len(), GUARANTEED_STREAMS);
        assert_eq!(open(9).len(), GUARANTEED_STREAMS, "the earlier ones have ended");
        drop(watches);
        assert_eq!(open(9).len(), GUARANTEED_STREAMS);
    }

    #[tokio::test]
    async fn a_client_holds_the_buffers_that_wait_for_it() {
        let budget = Budget::default();
        let account = Admission::new(budget.clone(), Pool::Connections).admit(Remote::Unix).await;
        let mut stalled = Box::pin(account.clone().stall_timeout(1000));
        assert!(stalled.as_mut().now_or_never().is_none());
        assert_eq!(budget.holders(Pool::Streams, 9), [(Client::at(None), 1000)]);
        drop(stalled);
        assert_eq!(budget.holders(Pool::Streams, 9), []);
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_pool_admits_some_connections_for_a_while() {
        let budget = Budget::default();
        budget.configure(Options { max_connections: 1, ..Options::UNLIMITED });
        let admission = Admission::new(budget, Pool::Connections);
        let admit = || admission.admit(Remote::Unix).now_or_never();
        let first = admit().expect("room");
        let spare: Vec<_> =
            (0..SPARE_CONNECTIONS).map(|_| admit().expect("a spare place")).collect();
        assert!(admit().is_none());
        let _busy = [spare[0].open_stream(), spare[1].open_stream()];
        timeout(2 * SPARE_TIME, spare[0].evicted()).await.expect("the pool is still full");
        timeout(SPARE_TIME, spare[0].drained()).await.expect("its stream does not keep it");
        drop(first);
        assert!(timeout(2 * SPARE_TIME, spare[1].evicted()).await.is_err());
        assert!(admit().is_some());
    }
}
