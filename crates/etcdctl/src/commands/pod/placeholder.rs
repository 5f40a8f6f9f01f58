//! Answers at the metrics port while no server runs, so that other pods can tell an empty pod from a silent one.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::time::Duration;

use tokio::time::sleep;

use super::names::METRICS_PORT;

const ACCEPT_INTERVAL: Duration = Duration::from_millis(50);
/// How long a connection may delay the others.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Fails each request with this text. Dropping the future frees the port at once.
pub(super) async fn serve(text: &'static str) -> io::Error {
    let listener = TcpListener::bind((Ipv6Addr::UNSPECIFIED, METRICS_PORT))
        .or_else(|_| TcpListener::bind((Ipv4Addr::UNSPECIFIED, METRICS_PORT)))
        .and_then(|listener| listener.set_nonblocking(true).map(|()| listener));
    let listener = match listener {
        Ok(listener) => listener,
        Err(error) => return error,
    };
    loop {
        match listener.accept() {
            Ok((stream, _)) => drop(tokio::task::spawn_blocking(|| respond(stream, text)).await),
            Err(_) => sleep(ACCEPT_INTERVAL).await,
        }
    }
}

fn respond(mut stream: TcpStream, text: &str) -> io::Result<()> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    // Closing a connection with an unread request would reset it.
    let _ = stream.read(&mut [0; 4096])?;
    let head = "HTTP/1.1 503 Service Unavailable\r\nconnection: close";
    let response = format!("{head}\r\ncontent-length: {}\r\n\r\n{text}", text.len());
    stream.write_all(response.as_bytes())
}
