//! The simulated network: ordered byte streams between hosts, under the real framed protocol and gRPC.
//!
//! Nothing here depends on the number of bytes, since the files of RocksDB differ between runs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use axum::Router;
use bytes::BytesMut;
use etcd_raft::{Connect, ConnectFramed};
use etcd_transport::DialOptions;
use futures_util::TryFutureExt as _;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep};
use tonic::Status;
use tonic::transport::{Endpoint, Uri};

/// Larger than any snapshot, so that HTTP/2 splits no message.
const WINDOW: u32 = 8 << 20;

/// The peer URL of a host.
pub(crate) fn url(host: u64) -> String {
    format!("http://simulated.invalid:{host}")
}

/// What is wrong with the network.
#[derive(Default)]
pub(crate) struct Faults {
    /// Bytes from the first host to the second wait, as TCP would send them again.
    pub(crate) cut: BTreeSet<(u64, u64)>,
    /// Connections to these hosts are cut. Those that they open work.
    pub(crate) firewalled: BTreeSet<u64>,
    /// The longest additional delay of bytes from and to a host. Streams overtake each other.
    pub(crate) delays: BTreeMap<u64, Duration>,
    /// Bytes from and to these hosts vanish, as in a broken proxy.
    pub(crate) lossy: BTreeSet<u64>,
    /// Added to every round trip.
    pub(crate) round_trip: Duration,
    /// Added to every new connection, as by a slow resolver.
    pub(crate) connect_delay: Duration,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Network(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    latency: Duration,
    faults: Faults,
    powered_off: BTreeSet<u64>,
    listeners: BTreeMap<u64, mpsc::UnboundedSender<Socket>>,
    /// By the socket that reads them. A client has an even number, and its server the next one.
    pipes: BTreeMap<u64, Pipe>,
    sockets: u64,
    traffic: DefaultHasher,
}

/// One direction of a connection.
#[derive(Default)]
struct Pipe {
    from: u64,
    to: u64,
    server: u64,
    segments: VecDeque<Segment>,
    is_closed: bool,
    reader: Option<Waker>,
}

/// The bytes that were written at one instant.
struct Segment {
    sent: Instant,
    arrives: Instant,
    bytes: BytesMut,
}

impl Network {
    /// `latency` is the longest time one way without faults; at least a millisecond.
    pub(crate) fn new(latency: Duration) -> Network {
        Network(Arc::new(Mutex::new(State { latency, ..State::default() })))
    }

    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Faults) -> T) {
        let mut state = self.0.lock();
        change(&mut state.faults);
        state.pipes.values_mut().for_each(Pipe::wake);
    }

    /// Resets each connection of a host with this probability. The other end finds it closed.
    pub(crate) fn reset(&self, host: u64, probability: f64) {
        let mut state = self.0.lock();
        let own = state.pipes.iter().filter(|(_, pipe)| pipe.to == host).map(|(socket, _)| *socket);
        for socket in own.filter(|_| rand::random_bool(probability)).collect::<Vec<_>>() {
            state.close(socket);
        }
    }

    /// Closes the sockets of a host, and refuses new connections.
    pub(crate) fn kill(&self, host: u64) {
        let listener = self.0.lock().listeners.remove(&host);
        drop(listener);
        self.reset(host, 1.0);
    }

    /// Makes a host silent until it serves again.
    pub(crate) fn power_off(&self, host: u64) {
        self.0.lock().powered_off.insert(host);
    }

    pub(crate) fn serve(&self, host: u64, router: Router) {
        let (listener, mut incoming) = mpsc::unbounded_channel();
        let mut server = auto::Builder::new(TokioExecutor::new());
        server
            .http2()
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(WINDOW)
            .max_frame_size(WINDOW);
        tokio::spawn(async move {
            while let Some(socket) = incoming.recv().await {
                let (socket, service) =
                    (TokioIo::new(socket), TowerToHyperService::new(router.clone()));
                tokio::spawn(server.serve_connection_with_upgrades(socket, service).into_owned());
            }
        });
        let mut state = self.0.lock();
        state.listeners.insert(host, listener);
        state.powered_off.remove(&host);
        state.pipes.values_mut().for_each(Pipe::wake);
    }

    /// Dials from a host, with the timeouts of the real dialer.
    pub(crate) fn dialer(&self, host: u64) -> Connect {
        let network = self.clone();
        Arc::new(move |urls| {
            let (network, options) = (network.clone(), DialOptions::default());
            let connector = tower::service_fn(move |uri: Uri| {
                network.clone().connect(host, uri).map_ok(TokioIo::new)
            });
            let endpoint = Endpoint::from_shared(urls[0].clone())
                .expect("a URL")
                .http2_keep_alive_interval(options.keepalive_interval)
                .keep_alive_timeout(options.keepalive_timeout)
                .keep_alive_while_idle(true);
            Ok(endpoint.connect_with_connector_lazy(connector))
        })
    }

    /// Dials the framed protocol from a host.
    pub(crate) fn framed_dialer(&self, host: u64) -> ConnectFramed {
        let network = self.clone();
        Arc::new(move |upgrade, urls, headers| {
            let connecting = network.clone().connect(host, urls[0].parse().expect("a URL"));
            Box::pin(async move {
                let socket = connecting.await.map_err(|error| Status::from_error(error.into()))?;
                Ok(upgrade.request(socket, "simulated.invalid", headers).await)
            })
        })
    }

    /// Whether nothing is wrong between two hosts.
    pub(crate) fn is_healthy(&self, one: u64, other: u64) -> bool {
        let state = self.0.lock();
        let is_delayed = [one, other].iter().any(|host| state.faults.delays.contains_key(host))
            || !(state.faults.round_trip + state.faults.connect_delay).is_zero();
        state.can_connect(one, other) && state.can_connect(other, one) && !is_delayed
    }

    /// The longest additional delay of any host.
    pub(crate) fn longest_delay(&self) -> Duration {
        self.0.lock().faults.delays.values().copied().max().unwrap_or_default()
    }

    /// A hash of the sockets and times of all writes.
    pub(crate) fn traffic(&self) -> u64 {
        self.0.lock().traffic.finish()
    }

    async fn connect(self, client: u64, url: Uri) -> io::Result<Socket> {
        let server = url.port_u16().expect("a port").into();
        let round_trip = self.0.lock().delay(client, server) * 2;
        let connect_delay = self.0.lock().faults.connect_delay;
        sleep(connect_delay + round_trip).await;
        if !self.0.lock().can_connect(client, server) {
            sleep(DialOptions::default().connect_timeout).await;
            return Err(ErrorKind::TimedOut.into());
        }
        let mut state = self.0.lock();
        let listener = state.listeners.get(&server).ok_or(ErrorKind::ConnectionRefused)?.clone();
        let [own, accepted] = [(server, client), (client, server)].map(|(from, to)| {
            let number = state.sockets;
            state.sockets += 1;
            state.pipes.insert(number, Pipe { from, to, server, ..Pipe::default() });
            Socket { network: self.clone(), number, timer: Box::pin(sleep(Duration::ZERO)) }
        });
        drop(state);
        listener.send(accepted).map_err(|_| ErrorKind::ConnectionRefused)?;
        Ok(own)
    }
}

impl State {
    fn delay(&self, from: u64, to: u64) -> Duration {
        let added: Duration =
            [from, to].iter().filter_map(|host| self.faults.delays.get(host)).sum();
        rand::random_range(Duration::from_millis(1)..=self.latency + added)
            + self.faults.round_trip / 2
    }

    fn can_connect(&self, client: u64, server: u64) -> bool {
        self.listeners.contains_key(&client)
            && !self.is_cut(client, server, server)
            && !self.is_cut(server, client, server)
    }

    fn is_cut(&self, from: u64, to: u64, server: u64) -> bool {
        self.faults.cut.contains(&(from, to))
            || self.faults.firewalled.contains(&server)
            || self.powered_off.contains(&from)
    }

    fn close(&mut self, socket: u64) {
        if let Some(mut own) = self.pipes.remove(&socket) {
            own.wake();
        }
        if let Some(other) = self.pipes.get_mut(&(socket ^ 1)) {
            other.is_closed = true;
            other.wake();
        }
    }

    fn write(&mut self, socket: u64, bytes: &[u8]) -> io::Result<()> {
        let &Pipe { from, to, .. } = self.pipes.get(&socket).ok_or(ErrorKind::BrokenPipe)?;
        if self.faults.lossy.contains(&from) || self.faults.lossy.contains(&to) {
            return Ok(());
        }
        let Some(mut pipe) = self.pipes.remove(&(socket ^ 1)) else { return Ok(()) };
        let sent = Instant::now();
        match pipe.segments.back_mut() {
            Some(last) if last.sent == sent => last.bytes.extend_from_slice(bytes),
            _ => {
                let arrives = sent + self.delay(from, to);
                (socket, arrives).hash(&mut self.traffic);
                pipe.segments.push_back(Segment { sent, arrives, bytes: bytes.into() });
                pipe.wake();
            }
        }
        self.pipes.insert(socket ^ 1, pipe);
        Ok(())
    }
}

impl Pipe {
    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

/// One end of a connection.
struct Socket {
    network: Network,
    number: u64,
    timer: Pin<Box<Sleep>>,
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Socket { network, number, timer } = self.get_mut();
        let mut state = network.0.lock();
        let pipe = state.pipes.get(number);
        let is_cut = pipe.is_some_and(|pipe| state.is_cut(pipe.from, pipe.to, pipe.server));
        let pipe = state.pipes.get_mut(number).ok_or(ErrorKind::ConnectionReset)?;
        pipe.reader = Some(context.waker().clone());
        match pipe.segments.front_mut() {
            _ if is_cut => Poll::Pending,
            None if pipe.is_closed => Poll::Ready(Ok(())),
            None => Poll::Pending,
            Some(Segment { arrives, bytes, .. }) => {
                if *arrives > Instant::now() {
                    timer.as_mut().reset(*arrives);
                    ready!(timer.as_mut().poll(context));
                }
                buffer.put_slice(&bytes.split_to(bytes.len().min(buffer.remaining())));
                pipe.segments.pop_front_if(|segment| segment.bytes.is_empty());
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(self.network.0.lock().write(self.number, bytes).map(|()| bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.network.0.lock().close(self.number);
    }
}
