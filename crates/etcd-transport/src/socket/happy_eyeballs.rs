//! Races the addresses of a host (RFC 8305), so that one whose packets are dropped does not use up
//! the timeout.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::sleep;

/// How long an attempt runs before the next one starts beside it, as in Go.
const ATTEMPT_DELAY: Duration = Duration::from_millis(300);

/// Returns the first connection that is established, and abandons the other attempts. If all fail, a
/// refusal is preferred to other errors, as it shows that the host was reached.
pub(crate) async fn race<T, F: Future<Output = io::Result<T>>>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let mut waiting = alternate_families(addresses).into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    loop {
        attempts.extend(waiting.next().map(&connect));
        tokio::select! {
            biased;
            ended = attempts.next() => match ended {
                Some(Ok(connection)) => return Ok(connection),
                Some(Err(_)) if failure.kind() == io::ErrorKind::ConnectionRefused => {}
                Some(Err(error)) => failure = error,
                None => return Err(failure),
            },
            () = sleep(ATTEMPT_DELAY), if waiting.len() > 0 => {}
        }
    }
}

/// Keeps the resolver's order within each family, and its first address first.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let preferred = addresses.first().map(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) =
        addresses.iter().partition(|address| Some(address.is_ipv6()) == preferred);
    (0..addresses.len()).flat_map(|at| [first.get(at), second.get(at)]).flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::{self, ConnectionRefused, NetworkUnreachable};

    use tokio::time::Instant;

    use super::*;

    /// Returns the winning port and the milliseconds until then. A port is the time that its attempt
    /// takes, except that 0 is refused and 1 is unreachable.
    async fn check(addresses: &str) -> Result<(u16, u128), ErrorKind> {
        let addresses = addresses.split(' ').map(|text| text.parse().expect("an address"));
        let start = Instant::now();
        let winner = race(addresses.collect(), async |address| match address.port() {
            0 => Err(ConnectionRefused.into()),
            1 => Err(NetworkUnreachable.into()),
            port => {
                sleep(Duration::from_millis(port.into())).await;
                Ok(port)
            }
        });
        Ok((winner.await.map_err(|error| error.kind())?, start.elapsed().as_millis()))
    }

    #[tokio::test(start_paused = true)]
    async fn the_other_family_starts_after_a_delay_or_a_failure() {
        assert_eq!(check("[::1]:200 127.0.0.1:10").await, Ok((200, 200)));
        assert_eq!(check("[::1]:9000 [::1]:9001 127.0.0.1:10").await, Ok((10, 310)));
        assert_eq!(check("127.0.0.1:9000 127.0.0.2:10").await, Ok((10, 310)));
        assert_eq!(check("[::1]:1 127.0.0.1:10").await, Ok((10, 10)));
        assert_eq!(check("[::1]:900 127.0.0.1:0").await, Ok((900, 900)));
        assert_eq!(check("127.0.0.1:0 [::1]:1").await, Err(ConnectionRefused));
    }
}
