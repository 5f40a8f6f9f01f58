//! A slow link between a member and its clients, whose connections can be cut.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::{Member, ports};

/// A slow link passes this many bytes to a client in each [`PAUSE`], which is 800 KiB a second.
const PORTION_BYTES: usize = 32 << 10;
const PAUSE: Duration = Duration::from_millis(40);

/// A proxy at the client URL that a member advertises. It stops when it is dropped.
pub struct ClientLink {
    is_slow: watch::Sender<bool>,
    cuts: watch::Sender<()>,
    _runtime: Runtime,
}

impl ClientLink {
    /// Starts a slow link to a member on loopback that is not started yet.
    ///
    /// # Panics
    ///
    /// When no port is free.
    pub fn start(member: &mut Member) -> ClientLink {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a thread");
        let (scheme, target) = member.advertised_url.split_once("://").expect("a URL");
        let target: SocketAddr = target.parse().expect("an address");
        let address = SocketAddr::new(target.ip(), ports::free());
        let listener = runtime.block_on(TcpListener::bind(address)).expect("a free port");
        let url = format!("{scheme}://{address}");
        member.set_flag("--advertise-client-urls", &url);
        member.advertised_url = url;
        let is_slow = watch::Sender::new(true);
        let cuts = watch::Sender::new(());
        runtime.spawn(accept(listener, target, is_slow.subscribe(), cuts.clone()));
        ClientLink { is_slow, cuts, _runtime: runtime }
    }

    /// Closes the open connections. What the link has not passed on yet is lost.
    pub fn cut(&self) {
        self.cuts.send_replace(());
    }

    /// Lets the link run at full speed.
    pub fn speed_up(&self) {
        self.is_slow.send_replace(false);
    }
}

async fn accept(
    listener: TcpListener,
    target: SocketAddr,
    is_slow: watch::Receiver<bool>,
    cuts: watch::Sender<()>,
) {
    while let Ok((client, _)) = listener.accept().await {
        let mut cuts = cuts.subscribe();
        let forwarding = forward(client, target, is_slow.clone());
        tokio::spawn(async move {
            tokio::select! {
                _ = forwarding => {}
                _ = cuts.changed() => {}
            }
        });
    }
}

/// Copies both directions until one of them ends.
async fn forward(
    mut client: TcpStream,
    target: SocketAddr,
    is_slow: watch::Receiver<bool>,
) -> io::Result<()> {
    let mut member = TcpStream::connect(target).await?;
    client.set_nodelay(true).and(member.set_nodelay(true))?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_member, mut to_member) = member.split();
    let responses = async {
        let mut buffer = vec![0; PORTION_BYTES];
        while let count @ 1.. = from_member.read(&mut buffer).await? {
            to_client.write_all(&buffer[..count]).await?;
            if *is_slow.borrow() {
                tokio::time::sleep(PAUSE * count as u32 / PORTION_BYTES as u32).await;
            }
        }
        Ok(())
    };
    tokio::select! {
        copied = tokio::io::copy(&mut from_client, &mut to_member) => copied.map(drop),
        copied = responses => copied,
    }
}
