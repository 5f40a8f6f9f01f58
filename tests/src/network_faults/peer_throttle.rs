//! Proxies between members, which stall a connection after a number of bytes and then break it.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::Cluster;
use crate::network_faults::peer_proxy;

/// One proxy for each member, at the peer URL that the member advertises.
pub struct PeerThrottle {
    limit: watch::Sender<Option<Limit>>,
    _runtime: Runtime,
}

#[derive(Debug, Clone, Copy)]
struct Limit {
    member: usize,
    bytes: u64,
    is_reached: bool,
}

impl PeerThrottle {
    /// Starts the proxies of a cluster that is not started yet.
    ///
    /// # Panics
    ///
    /// The ports are not free.
    pub fn start(cluster: &mut Cluster) -> PeerThrottle {
        let limit = watch::Sender::new(None);
        let shared = limit.clone();
        let runtime = peer_proxy::start(cluster, move |member, _, from, to| {
            forward(from, to, member, shared.clone())
        });
        PeerThrottle { limit, _runtime: runtime }
    }

    /// Stalls each connection to a member that has carried so many bytes in one direction.
    pub fn stall_after(&self, member: usize, bytes: u64) {
        self.limit.send_replace(Some(Limit { member, bytes, is_reached: false }));
    }

    /// Whether a connection has reached the limit.
    pub fn has_stalled(&self) -> bool {
        self.limit.borrow().is_some_and(|limit| limit.is_reached)
    }

    /// Closes the stalled connections, and lifts the limit.
    pub fn break_stalled(&self) {
        self.limit.send_replace(None);
    }
}

async fn forward(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    member: usize,
    limit: watch::Sender<Option<Limit>>,
) -> io::Result<()> {
    let (mut buffer, mut total) = (vec![0; 64 << 10], 0);
    loop {
        let count = from.read(&mut buffer).await?;
        if count == 0 {
            return Ok(());
        }
        total += count as u64;
        let stalls = limit.send_if_modified(|limit| {
            let reached =
                limit.as_mut().filter(|limit| limit.member == member && total > limit.bytes);
            reached.map(|limit| limit.is_reached = true).is_some()
        });
        if stalls {
            return limit
                .subscribe()
                .wait_for(Option::is_none)
                .await
                .map(drop)
                .map_err(io::Error::other);
        }
        to.write_all(&buffer[..count]).await?;
    }
}
