//! Proxies between members, which can disturb the connections to one of them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::Cluster;
use crate::network_faults::peer_proxy::{self, Direction};

const DELAY: Duration = Duration::from_millis(30);

/// What a proxy does with the bytes of its connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// It forwards them.
    Forwarded,
    /// It holds them back in both directions. New connections get no response.
    Held,
    /// It drops the bytes that are sent to the member.
    Dropped,
    /// It drops the member's responses too. Only this hits etcd, whose streams are responses.
    DroppedBothWays,
    /// It pauses before each write, in both directions.
    Delayed,
    /// It closes new connections that begin with HTTP/2, as a reverse proxy for HTTP/1.1 and its upgrades.
    Http1Only,
}

/// One proxy for each member, at the peer URL that the member advertises.
pub struct PeerProxies {
    traffic: Vec<watch::Sender<Traffic>>,
    _runtime: Runtime,
}

impl PeerProxies {
    /// Starts the proxies of a cluster that is not started yet.
    ///
    /// # Panics
    ///
    /// The ports are not free.
    pub fn start(cluster: &mut Cluster) -> PeerProxies {
        let traffic = cluster.members.iter().map(|_| watch::Sender::new(Traffic::Forwarded));
        let traffic: Vec<_> = traffic.collect();
        let current: Arc<[_]> = traffic.iter().map(watch::Sender::subscribe).collect();
        let runtime = peer_proxy::start(cluster, move |member, direction, from, to| {
            forward(from, to, current[member].clone(), direction)
        });
        PeerProxies { traffic, _runtime: runtime }
    }

    /// Changes what happens to the connections that other members open to this one.
    pub fn set(&self, member: usize, traffic: Traffic) {
        self.traffic[member].send_replace(traffic);
    }
}

async fn forward(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut traffic: watch::Receiver<Traffic>,
    direction: Direction,
) -> io::Result<()> {
    let mut bytes = vec![0; 64 << 10];
    let mut is_first = direction == Direction::ToMember;
    loop {
        let count = from.read(&mut bytes).await?;
        let held = traffic.wait_for(|traffic| *traffic != Traffic::Held).await;
        let current = *held.map_err(io::Error::other)?;
        let is_http2 = std::mem::take(&mut is_first) && bytes.starts_with(b"PRI ");
        if count == 0 || is_http2 && current == Traffic::Http1Only {
            return to.shutdown().await;
        }
        if current == Traffic::Delayed {
            tokio::time::sleep(DELAY).await;
        }
        if !matches!(
            (current, direction),
            (Traffic::DroppedBothWays, _) | (Traffic::Dropped, Direction::ToMember)
        ) {
            to.write_all(&bytes[..count]).await?;
        }
    }
}
