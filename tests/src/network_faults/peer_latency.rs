//! Simulated network latency between members.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::Runtime;
use tokio::time::{Instant, sleep_until};

use crate::Cluster;
use crate::network_faults::peer_proxy;

/// The size of one read from a connection.
const CHUNK_BYTES: usize = 64 << 10;
/// The limit for each direction of a connection.
const MAX_CHUNKS_IN_FLIGHT: usize = 1000;

/// Proxies that delay the traffic between members. They stop when this is dropped.
pub struct PeerLatency {
    _runtime: Runtime,
}

impl PeerLatency {
    /// Adds `round_trip` of latency between the members of a cluster that is not started yet.
    /// Client traffic is not delayed.
    ///
    /// # Panics
    ///
    /// When the proxies cannot be started.
    pub fn between(cluster: &mut Cluster, round_trip: Duration) -> PeerLatency {
        let delay = round_trip / 2;
        let runtime =
            peer_proxy::start(cluster, move |_, _, from, to| forward_delayed(from, to, delay));
        PeerLatency { _runtime: runtime }
    }
}

async fn forward_delayed(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    delay: Duration,
) -> io::Result<()> {
    let mut in_flight: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut is_open = true;
    while is_open || !in_flight.is_empty() {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let due = in_flight.front().map(|(due, _)| *due);
        tokio::select! {
            read = from.read_buf(&mut chunk),
                if is_open && in_flight.len() < MAX_CHUNKS_IN_FLIGHT =>
            {
                is_open = read? > 0;
                if is_open {
                    in_flight.push_back((Instant::now() + delay, chunk));
                }
            }
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                let (_, chunk) = in_flight.pop_front().expect("it is due");
                to.write_all(&chunk).await?;
            }
        }
    }
    to.shutdown().await
}
