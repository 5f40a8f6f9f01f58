//! TCP proxies between members. Each listens at the peer URL that its member advertises.

use std::io;
use std::net::SocketAddr;

use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};

use crate::{Cluster, Network, ports};

/// The direction of bytes on a connection that another member has opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    ToMember,
    FromMember,
}

/// Starts a proxy for each member of a cluster that is not started yet. The proxies stop when the
/// runtime is dropped. `forward` gets a member's index and copies one direction of a connection.
pub(crate) fn start<F, W>(cluster: &mut Cluster, forward: F) -> Runtime
where
    F: Fn(usize, Direction, OwnedReadHalf, OwnedWriteHalf) -> W + Clone + Send + 'static,
    W: Future<Output = io::Result<()>> + Send + 'static,
{
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.expect("a thread");
    let mut initial_cluster = Vec::new();
    for (number, member) in cluster.members.iter_mut().enumerate() {
        let target = member.peer_url.strip_prefix("http://").expect("members without TLS");
        let target: SocketAddr = target.parse().expect("an address");
        let address = SocketAddr::new(target.ip(), ports::free());
        // In the member's namespace, so that a partition of the member includes its proxy.
        let bind = || {
            cluster.network.iter().for_each(|network| Network::enter(network.name(number)));
            runtime.block_on(TcpListener::bind(address)).expect("a free port")
        };
        let listener = std::thread::scope(|scope| scope.spawn(bind).join()).expect("a listener");
        let forward = forward.clone();
        let forward = move |direction, from, to| forward(number, direction, from, to);
        runtime.spawn(accept(listener, target, forward));
        let url = format!("http://{address}");
        member.set_flag("--initial-advertise-peer-urls", &url);
        initial_cluster.push(format!("{}={url}", member.name));
    }
    for member in &mut cluster.members {
        member.set_flag("--initial-cluster", &initial_cluster.join(","));
    }
    runtime
}

async fn accept<F, W>(listener: TcpListener, target: SocketAddr, forward: F)
where
    F: Fn(Direction, OwnedReadHalf, OwnedWriteHalf) -> W,
    W: Future<Output = io::Result<()>> + Send + 'static,
{
    while let Ok((client, _)) = listener.accept().await {
        // The client sees a closed connection if the member is down.
        let Ok(member) = TcpStream::connect(target).await else { continue };
        let _ = client.set_nodelay(true).and(member.set_nodelay(true));
        let (client_read, client_write) = client.into_split();
        let (member_read, member_write) = member.into_split();
        // Either end may close its half.
        tokio::spawn(forward(Direction::ToMember, client_read, member_write));
        tokio::spawn(forward(Direction::FromMember, member_read, client_write));
    }
}
