//! Allocates free TCP ports.

use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::net::TcpSocket;

/// The ports are below the kernel's ephemeral range, so that a stopped member's port is still free
/// when it restarts.
const FIRST: u16 = 20_000;
const COUNT: u16 = 12_000;

static NEXT: AtomicU16 = AtomicU16::new(0);

/// A TCP port on loopback that nothing listens on, and that this process has not given out yet.
///
/// # Panics
///
/// When none is free.
pub fn free() -> u16 {
    // Concurrent test processes start at different offsets.
    let start = (std::process::id().wrapping_mul(97) % u32::from(COUNT)) as u16;
    for _ in 0..COUNT {
        let step = NEXT.fetch_add(1, Ordering::Relaxed) % COUNT;
        let port = FIRST + (start + step) % COUNT;
        if probe(port).is_ok() {
            return port;
        }
    }
    panic!("no port from {FIRST} on is free");
}

/// Binds the port without listening. If another thread forks meanwhile, the child keeps the socket open until `exec`.
/// A listening socket would block the port for that time.
fn probe(port: u16) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_probe_does_not_block_a_port_and_fails_on_a_used_one() {
        let port = free();
        let _inherited = probe(port).unwrap();
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        assert!(probe(port).is_err());
    }
}
