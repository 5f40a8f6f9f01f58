//! Accepts connections and serves HTTP on them until the shutdown.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use etcd_budget::{Budget, Options, Pool};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::admission::write_timeout::WriteTimeout;
use crate::admission::{Account, Admission};
use crate::error::with_sources;
use crate::http2::connection_driver::{ConnectionDriver, NewRequests};
use crate::http2::flow_control::{CONNECTION_WINDOW, STREAM_WINDOW};
use crate::http2::h2_compat::h2_compat;
use crate::http2::preface_timeout::PrefaceTimeout;
use crate::http2::time_slice::{Scheduler, TimeSlice};
use crate::listener::counted_stream::CountedStream;
use crate::listener::half_close::HalfClose;
use crate::listener::handshake::{AcceptPolicy, Established, Rejection, establish};
use crate::listener::handshake_limiter::HandshakeLimiter;
use crate::listener::header_timer::HeaderTimer;
use crate::listener::mux::{Mux, Routers};
use crate::listener::options::ListenOptions;
use crate::listener::rejected_connections::{RejectedConnections, Role};
use crate::listener::revocable::{RevocableConnections, RevocableStream};
use crate::socket::Socket;
use crate::socket::bind::Acceptor;
use crate::socket::coalescing_writer::coalesce;
use crate::{Connection, Ledger, Remote};

/// The largest accepted HTTP/2 frame. Large messages need fewer frames than with the default of 16
/// KiB.
const MAX_FRAME_SIZE: u32 = 64 << 10;
/// The largest header list that is accepted, in bytes: gRPC's limit without TLS and Go's with it, as in
/// etcd.
const MAX_HEADER_LIST_SIZE: u32 = 16 << 20;
const MAX_HEADER_LIST_SIZE_TLS: u32 = 1 << 20;
/// How many requests a client may have cancelled before they start. h2 closes the connection at more, since
/// each costs work. A controller that restarts cancels thousands at once. It also bounds the DATA frames that
/// arrive after their request was refused, which h2 answers with resets.
const MAX_CANCELLED_REQUESTS: usize = 10_000;

/// The initial and maximum backoff after a failed accept, such as when no file descriptors are
/// left.
const MIN_ACCEPT_BACKOFF: Duration = Duration::from_millis(5);
const MAX_ACCEPT_BACKOFF: Duration = Duration::from_secs(1);

/// A limit of streams from this number on counts as not set.
const UNLIMITED_STREAMS: u32 = i32::MAX.unsigned_abs();
/// Without a configured limit, a connection may open one stream per this many bytes of the memory
/// limit. Watches run out of memory before that. The limit only bounds the refusals that h2 buffers
/// for a client that does not read them.
const MEMORY_PER_STREAM: usize = 8 << 10;

/// One bound address.
#[derive(Clone)]
pub(crate) struct Listener {
    pub(crate) acceptor: Arc<Acceptor>,
    pub(crate) policy: AcceptPolicy,
}

/// Bounds the sockets of all addresses that share it, since a process has one limit of open files.
#[derive(Clone)]
pub(crate) struct Sockets {
    connections: Arc<Semaphore>,
    handshakes: Arc<HandshakeLimiter>,
}

/// The limits and timeouts of a listener's connections.
#[derive(Clone)]
pub(crate) struct Limits {
    header_read_timeout: Duration,
    max_concurrent_streams: u32,
    keepalive_interval: Option<Duration>,
    keepalive_timeout: Duration,
    shutdown_grace: Duration,
    /// Ends the grace period early.
    pub(crate) disconnect: CancellationToken,
    pub(crate) sockets: Sockets,
    pub(crate) admission: Arc<Admission>,
    pub(crate) ledger: Option<Ledger>,
}

impl Limits {
    pub(crate) fn new(options: &ListenOptions) -> Limits {
        Limits {
            header_read_timeout: options.header_read_timeout,
            max_concurrent_streams: options.max_concurrent_streams,
            keepalive_interval: options.keepalive_interval,
            keepalive_timeout: options.keepalive_timeout,
            shutdown_grace: options.shutdown_grace,
            disconnect: CancellationToken::new(),
            sockets: Sockets {
                connections: Arc::new(Semaphore::new(
                    options.max_connections.min(Semaphore::MAX_PERMITS),
                )),
                handshakes: HandshakeLimiter::new(options.max_handshakes),
            },
            admission: Admission::new(Budget::default(), Pool::Connections),
            ledger: None,
        }
    }

    /// How long a client may stop reading before TCP closes its connection. HTTP/2's keepalive
    /// cannot close such a connection, as its final frames would also wait for the client.
    fn user_timeout(&self) -> Option<Duration> {
        Some(self.keepalive_interval?.saturating_add(self.keepalive_timeout))
    }

    /// Configures HTTP for one connection, which spawns its requests on `new_requests`.
    fn http(
        &self,
        connection: &Connection,
        new_requests: NewRequests,
        header_timer: HeaderTimer,
    ) -> Builder<NewRequests> {
        let max_header_list_size = match connection.tls {
            Some(_) => MAX_HEADER_LIST_SIZE_TLS,
            None => MAX_HEADER_LIST_SIZE,
        };
        let mut http = Builder::new(new_requests);
        http.http1().timer(header_timer).header_read_timeout(self.header_read_timeout);
        http.http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(self.max_streams())
            .keep_alive_interval(self.keepalive_interval)
            .keep_alive_timeout(self.keepalive_timeout)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_frame_size(MAX_FRAME_SIZE)
            .max_header_list_size(max_header_list_size)
            .max_pending_accept_reset_streams(MAX_CANCELLED_REQUESTS)
            .max_local_error_reset_streams(MAX_CANCELLED_REQUESTS);
        if !self.admission.is_for_peers() {
            let budget = &self.admission.budget;
            // Go's server capitalizes the names of headers, and a simple client may compare them as they are.
            http.http1().title_case_headers(true).max_buf_size(http1_buffer_bytes(budget));
            http.http2().max_send_buf_size(budget.send_buffer_bytes());
            if *budget.options() != Options::UNLIMITED {
                http.http2()
                    .initial_stream_window_size(budget.stream_window_bytes() as u32)
                    .initial_connection_window_size(budget.connection_window_bytes() as u32);
            }
        }
        http
    }

    /// The most concurrent streams of a connection.
    fn max_streams(&self) -> u32 {
        if self.admission.is_for_peers() || self.max_concurrent_streams < UNLIMITED_STREAMS {
            return self.max_concurrent_streams;
        }
        let streams = self.admission.budget.options().memory_bytes / MEMORY_PER_STREAM;
        self.max_concurrent_streams.min(u32::try_from(streams).unwrap_or(u32::MAX))
    }
}

/// The most that an HTTP/1 connection buffers: 128 KiB for each GiB of the memory limit, up to about hyper's default. This
/// also bounds the headers of a request.
fn http1_buffer_bytes(budget: &Budget) -> usize {
    (budget.options().memory_bytes / 8192).clamp(64 << 10, 400 << 10)
}

/// What the tasks of a listener share.
struct Shared {
    limits: Limits,
    role: Role,
    rejected: Arc<RejectedConnections>,
    /// `None` without a revocation list.
    revocable: Option<Arc<RevocableConnections>>,
    routers: Arc<Routers>,
    /// `None` for the connections of other members.
    scheduler: Option<Scheduler>,
    tasks: TaskTracker,
    /// Cancelled when no more connections and requests are accepted.
    shutdown: CancellationToken,
    /// Cancelled when the grace period for open requests is over.
    drop_now: CancellationToken,
}

/// Why the listener closes a connection.
#[derive(PartialEq, Eq)]
enum Closing {
    Shutdown,
    Eviction,
}

/// Serves all listeners until `shutdown`, then waits for open requests, and finally drops them.
pub(crate) async fn serve(
    listeners: Vec<Listener>,
    limits: Limits,
    role: Role,
    routers: Arc<Routers>,
    shutdown: CancellationToken,
) {
    // If the caller drops this future, the guards stop the tasks that it has spawned.
    let shutdown = shutdown.child_token();
    let drop_now = limits.disconnect.child_token();
    let _guards = (shutdown.clone().drop_guard(), drop_now.clone().drop_guard());
    let grace = limits.shutdown_grace;
    let threads = Handle::current().metrics().num_workers();
    // All addresses have the same TLS settings.
    let list = listeners.iter().find_map(|it| it.policy.tls.as_ref()?.1.revocation().cloned());
    let shared = Arc::new(Shared {
        limits,
        role,
        rejected: RejectedConnections::new(role),
        revocable: list.map(RevocableConnections::new),
        routers,
        scheduler: (role != Role::Peer).then(|| Scheduler::new(threads)),
        tasks: TaskTracker::new(),
        shutdown: shutdown.clone(),
        drop_now: drop_now.clone(),
    });
    for listener in listeners {
        log_listener(&listener, role);
        shared.tasks.spawn(accept_all(listener, Arc::clone(&shared)));
    }
    if let Some(revocable) = shared.revocable.clone() {
        shared.tasks.spawn(shutdown.clone().run_until_cancelled_owned(revocable.keep_checking()));
    }
    shutdown.cancelled().await;
    shared.tasks.close();
    if timeout(grace, shared.tasks.wait()).await.is_err() {
        drop_now.cancel();
        shared.tasks.wait().await;
    }
}

fn log_listener(listener: &Listener, role: Role) {
    if role == Role::Peer {
        return;
    }
    let bound = listener.acceptor.local_address().map(|address| address.to_string());
    let address = |url: &Arc<str>| bound.clone().unwrap_or_else(|| url.to_string());
    if let Some(url) = &listener.policy.plain {
        tracing::info!(
            address = address(url),
            "serving client traffic insecurely; this is strongly discouraged!"
        );
    }
    if let Some((url, _)) = &listener.policy.tls {
        tracing::info!(address = address(url), "serving client traffic securely");
    }
}

async fn accept_all(listener: Listener, shared: Arc<Shared>) {
    let Listener { acceptor, policy } = listener;
    let policy = Arc::new(policy);
    let Sockets { connections, handshakes } = shared.limits.sockets.clone();
    let mut backoff = MIN_ACCEPT_BACKOFF;
    loop {
        let permit = tokio::select! {
            biased;
            () = shared.shutdown.cancelled() => return,
            permit = Arc::clone(&connections).acquire_owned() => permit.expect("it is never closed"),
        };
        let accepted = tokio::select! {
            biased;
            () = shared.shutdown.cancelled() => return,
            accepted = acceptor.accept() => accepted,
        };
        match accepted {
            Ok((socket, remote)) => {
                backoff = MIN_ACCEPT_BACKOFF;
                if let Some(limit) = shared.limits.user_timeout() {
                    socket.set_user_timeout(limit);
                }
                let admitted = shared.limits.admission.admit(remote);
                let Some(account) = shared.shutdown.run_until_cancelled(admitted).await else {
                    return;
                };
                if !account.admission.is_for_peers() {
                    socket.set_notsent_lowat(account.write_buffer_bytes());
                }
                let (shared, policy) = (Arc::clone(&shared), Arc::clone(&policy));
                let handshakes = Arc::clone(&handshakes);
                shared.tasks.clone().spawn(async move {
                    serve_connection(
                        socket,
                        remote,
                        &policy,
                        &handshakes,
                        &shared,
                        permit,
                        account,
                    )
                    .await;
                });
            }
            Err(error) if is_connection_error(&error) => {}
            // The runtime is shutting down without a graceful stop.
            Err(error) if tokio::runtime::is_rt_shutdown_err(&error) => return,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; trying again");
                tokio::select! {
                    () = shared.shutdown.cancelled() => return,
                    () = sleep(backoff) => backoff = (backoff * 2).min(MAX_ACCEPT_BACKOFF),
                }
            }
        }
    }
}

/// Whether only the connection that was being accepted failed, and not the listener.
fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset, InvalidInput, NotConnected};
    matches!(error.kind(), ConnectionAborted | ConnectionReset | InvalidInput | NotConnected)
}

async fn serve_connection(
    socket: Socket,
    remote: Remote,
    policy: &AcceptPolicy,
    handshakes: &Arc<HandshakeLimiter>,
    shared: &Shared,
    permit: OwnedSemaphorePermit,
    account: Arc<Account>,
) {
    let established = {
        let handshake = handshakes.start();
        // Boxed, or the task would keep the room for its handshake as long as the connection lasts.
        let establishing =
            Box::pin(establish(socket, remote, policy, shared.limits.ledger.as_ref()));
        tokio::select! {
            biased;
            () = shared.shutdown.cancelled() => return,
            established = establishing => established,
            () = account.evicted() => return,
            reason = handshake.evicted() => Err(Rejection::new(reason)),
        }
    };
    match established {
        Ok(Established::Plain(stream, connection)) => {
            serve_http(stream, |socket| socket, connection, shared, permit, account).await;
        }
        Ok(Established::Tls(stream, connection)) => {
            serve_http(stream, |tls| tls.get_ref().0, connection, shared, permit, account).await;
        }
        Ok(Established::Closed) => {}
        Err(rejection) => {
            if let Some((_, tls)) = policy.tls.as_ref().filter(|_| !rejection.is_disconnect()) {
                tls.count_refusal();
            }
            if let Some(log_count) = shared.rejected.log(remote, &rejection) {
                let shutdown = shared.shutdown.clone();
                shared.tasks.spawn(async move { shutdown.run_until_cancelled(log_count).await });
            }
            let Some(socket) = rejection.socket else { return };
            // The refusal counts as a handshake, so that refused clients cannot take all connections.
            let handshake = handshakes.start();
            tokio::select! {
                () = socket.close_lingering() => {}
                () = shared.shutdown.cancelled() => {}
                () = account.evicted() => {}
                _ = handshake.evicted() => {}
            }
        }
    }
}

/// Serves HTTP until the connection ends or is upgraded to another protocol. An upgraded one, such as a
/// WebSocket, keeps its permit.
async fn serve_http<S>(
    stream: S,
    socket_of: fn(&S) -> &Socket,
    connection: Connection,
    shared: &Shared,
    permit: OwnedSemaphorePermit,
    account: Arc<Account>,
) where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    account.set_connection(connection.clone(), shared.limits.max_streams());
    let stream = WriteTimeout::new(stream, socket_of, Arc::clone(&account));
    let stream = CountedStream { stream, usage: connection.usage().cloned() };
    let chain = connection.tls.as_ref().and_then(|tls| tls.chain.as_ref());
    let access = shared.revocable.as_ref().zip(chain).map(|(open, chain)| open.add(chain));
    let stream = RevocableStream { stream, access };
    let limit = shared.limits.header_read_timeout;
    let stream = PrefaceTimeout::new(stream, limit, permit);
    if let Some(upgrade) = serve_requests(stream, &connection, shared, &account).await
        && let Ok(upgraded) = upgrade.await
    {
        let stream = PrefaceTimeout::new(TokioIo::new(upgraded), limit, ());
        Box::pin(serve_requests(stream, &connection, shared, &account)).await;
    }
}

/// Serves the requests of a stream. Returns its upgrade if a peer has asked for HTTP/2.
async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    connection: &Connection,
    shared: &Shared,
    account: &Arc<Account>,
) -> Option<OnUpgrade> {
    let half_close = Arc::new(HalfClose::default());
    let header_timer = HeaderTimer::default();
    let stream = header_timer.wrap(half_close.wrap(stream));
    let (io, flusher) =
        coalesce(h2_compat(stream, Arc::clone(account)), account.write_buffer_bytes());
    let new_requests = NewRequests::new(Arc::clone(account));
    let http = shared.limits.http(connection, new_requests.clone(), header_timer);
    let upgrade = (shared.role == Role::Peer).then(Arc::default);
    let mux = Mux {
        routers: Arc::clone(&shared.routers),
        connection: connection.clone(),
        account: Arc::clone(account),
        half_close,
        upgrade: upgrade.clone(),
    };
    let served = pin!(http.serve_connection_with_upgrades(TokioIo::new(io), mux));
    let time_slice = TimeSlice::new(shared.scheduler.clone());
    let mut driver = ConnectionDriver::new(served, new_requests, flusher, time_slice);
    // `FuturesUnordered` polls this future only when it is woken. That matters, because each poll
    // takes locks that all connections share. It is boxed, since the set allocates room for two.
    let mut closing = FuturesUnordered::from_iter([Box::pin(async {
        tokio::select! {
            biased;
            () = shared.shutdown.cancelled() => Closing::Shutdown,
            () = account.evicted() => Closing::Eviction,
        }
    })]);
    let ended = tokio::select! {
        ended = &mut driver => ended,
        Some(reason) = closing.next() => {
            driver.closing().graceful_shutdown();
            tokio::select! {
                ended = &mut driver => ended,
                () = shared.drop_now.cancelled() => Ok(()),
                () = Box::pin(account.drained()), if reason == Closing::Eviction => Ok(()),
            }
        }
    };
    if let Err(error) = ended {
        // Clients disconnect all the time.
        let remote = connection.remote;
        tracing::debug!("remote-addr" = %remote, error = with_sources(&*error), "connection ended");
    }
    upgrade.and_then(|slot| slot.lock().take())
}
