//! A TCP relay on loopback that delays all bytes, as a long link does.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

const READ_BYTES: usize = 64 << 10;

/// Passes each connection on to `target`, with `delay` in each direction.
pub(super) async fn relay(listener: TcpListener, target: SocketAddr, delay: Duration) {
    while let Ok((near, _)) = listener.accept().await {
        // An error closes both sockets, and the member connects again.
        tokio::spawn(connect(near, target, delay));
    }
}

async fn connect(mut near: TcpStream, target: SocketAddr, delay: Duration) -> io::Result<()> {
    let mut far = TcpStream::connect(target).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let ((from_near, to_near), (from_far, to_far)) = (near.split(), far.split());
    tokio::try_join!(copy(from_near, to_far, delay), copy(from_far, to_near, delay)).map(drop)
}

/// Reads on while earlier bytes wait, so that their delays do not add up.
async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, delay: Duration) -> io::Result<()> {
    let (sender, mut in_flight) = mpsc::unbounded_channel();
    let read = async move {
        let mut buffer = vec![0; READ_BYTES];
        while let length @ 1.. = from.read(&mut buffer).await? {
            let part = (Instant::now() + delay, buffer[..length].to_vec());
            sender.send(part).map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    };
    let write = async {
        while let Some((due, bytes)) = in_flight.recv().await {
            sleep_until(due).await;
            to.write_all(&bytes).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(read, write).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_echo_is_delayed_twice_and_ends() -> io::Result<()> {
        let near = TcpListener::bind("127.0.0.1:0").await?;
        let far = TcpListener::bind("127.0.0.1:0").await?;
        let mut client = TcpStream::connect(near.local_addr()?).await?;
        let (begin, delay) = (Instant::now(), Duration::from_millis(20));
        tokio::spawn(relay(near, far.local_addr()?, delay));
        client.write_all(b"echo").await?;
        client.shutdown().await?;
        let (mut from, mut to) = far.accept().await?.0.into_split();
        tokio::io::copy(&mut from, &mut to).await?;
        drop(to);
        let mut echo = String::new();
        client.read_to_string(&mut echo).await?;
        assert_eq!(echo, "echo");
        assert!(begin.elapsed() >= 2 * delay);
        Ok(())
    }
}
