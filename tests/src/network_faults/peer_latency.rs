//! Simulated slow links between members: latency, slow new connections, and little bandwidth.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep_until};

use crate::Cluster;
use crate::network_faults::peer_proxy::{self, Direction};

/// The size of one read from a connection.
const CHUNK_BYTES: usize = 64 << 10;
/// The limit for each direction of a connection.
const MAX_CHUNKS_IN_FLIGHT: usize = 1000;
/// The size of one read on a thin link, where the connections take turns.
const THIN_CHUNK_BYTES: usize = 1500;

/// How slow the network between members is.
#[derive(Debug, Clone, Copy, Default)]
pub struct Link {
    /// Added to each round trip.
    pub round_trip: Duration,
    /// Added to the first bytes of each new connection.
    pub connect_delay: Duration,
    /// The bandwidth that all connections share, in both directions.
    pub bytes_per_second: Option<u32>,
}

/// Proxies that delay the traffic between members. They stop when this is dropped.
pub struct PeerLatency {
    wire: Arc<Mutex<Wire>>,
    _runtime: Runtime,
}

struct Wire {
    link: Link,
    /// When the bytes that have taken their turn will be sent.
    free_at: Instant,
}

impl PeerLatency {
    /// Adds `round_trip` of latency between the members of a cluster that is not started yet.
    /// Client traffic is not delayed.
    ///
    /// # Panics
    ///
    /// When the proxies cannot be started.
    pub fn between(cluster: &mut Cluster, round_trip: Duration) -> PeerLatency {
        let link = Link { round_trip, ..Link::default() };
        let wire = Arc::new(Mutex::new(Wire { link, free_at: Instant::now() }));
        let shared = wire.clone();
        let forward =
            move |_, direction, from, to| forward_delayed(from, to, direction, shared.clone());
        PeerLatency { wire, _runtime: peer_proxy::start(cluster, forward) }
    }

    /// Changes the link, also for open connections.
    pub fn set(&self, link: Link) {
        self.wire.lock().expect(POISON).link = link;
    }
}

impl Wire {
    /// Returns when so many bytes will be sent, and when they arrive.
    fn send(&mut self, bytes: usize) -> (Instant, Instant) {
        let Link { round_trip, bytes_per_second, .. } = self.link;
        let time = bytes_per_second.map(|rate| Duration::from_secs(bytes as u64) / rate);
        self.free_at = self.free_at.max(Instant::now()) + time.unwrap_or_default();
        (self.free_at, self.free_at + round_trip / 2)
    }
}

async fn forward_delayed(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    direction: Direction,
    wire: Arc<Mutex<Wire>>,
) -> io::Result<()> {
    let link = || wire.lock().expect(POISON).link;
    let mut in_flight: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut is_open = true;
    // When the next chunk may be read, unless that is now.
    let mut next_read =
        (direction == Direction::ToMember).then(|| Instant::now() + link().connect_delay);
    while is_open || !in_flight.is_empty() {
        next_read.take_if(|at| *at <= Instant::now());
        let size = if link().bytes_per_second.is_some() { THIN_CHUNK_BYTES } else { CHUNK_BYTES };
        let mut chunk = Vec::with_capacity(size);
        let due = in_flight.front().map(|(due, _)| *due);
        tokio::select! {
            read = from.read_buf(&mut chunk),
                if is_open && next_read.is_none() && in_flight.len() < MAX_CHUNKS_IN_FLIGHT =>
            {
                is_open = read? > 0;
                if is_open {
                    let (sent, arrives) = wire.lock().expect(POISON).send(chunk.len());
                    next_read = Some(sent);
                    in_flight.push_back((arrives, chunk));
                }
            }
            () = sleep_until(next_read.unwrap_or_else(Instant::now)), if next_read.is_some() => {}
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                let (_, chunk) = in_flight.pop_front().expect("it is due");
                to.write_all(&chunk).await?;
            }
        }
    }
    to.shutdown().await
}

const POISON: &str = "nothing panics while it holds the lock";
