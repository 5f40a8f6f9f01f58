//! Answers at the metrics port while no server does. So other pods can tell an empty pod from a silent one, and a
//! recovery can compare the data of a member that runs with private ports.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::names::METRICS_PORT;

const ACCEPT_INTERVAL: Duration = Duration::from_millis(50);
/// How long a connection may delay the others.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the server may pause while it sends its metrics.
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);
/// Without `/livez`, the kubelet would keep restarting the pod. Without `/readyz`, it sends it no clients.
const PASSED_ON: [&str; 2] = ["/metrics", "/livez"];

/// Fails each request with this text, but passes some on to a server at `metrics`. Dropping the future frees the port
/// at once.
pub(super) async fn serve(text: &'static str, metrics: Option<SocketAddr>) -> io::Error {
    let listener = TcpListener::bind((Ipv6Addr::UNSPECIFIED, METRICS_PORT))
        .or_else(|_| TcpListener::bind((Ipv4Addr::UNSPECIFIED, METRICS_PORT)))
        .and_then(|listener| listener.set_nonblocking(true).map(|()| listener));
    let listener = match listener {
        Ok(listener) => listener,
        Err(error) => return error,
    };
    loop {
        match listener.accept() {
            Ok((stream, _)) => drop(spawn_blocking(move || respond(stream, text, metrics)).await),
            Err(_) => sleep(ACCEPT_INTERVAL).await,
        }
    }
}

fn respond(mut stream: TcpStream, text: &str, metrics: Option<SocketAddr>) -> io::Result<()> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    // Closing a connection with an unread request would reset it.
    let mut request = [0; 4096];
    let length = stream.read(&mut request)?;
    let is_asked = |path: &&str| request[..length].starts_with(format!("GET {path} ").as_bytes());
    if let Some((address, path)) = metrics.zip(PASSED_ON.into_iter().find(is_asked)) {
        let mut server = TcpStream::connect_timeout(&address, METRICS_TIMEOUT)?;
        server.set_read_timeout(Some(METRICS_TIMEOUT))?;
        stream.set_write_timeout(Some(METRICS_TIMEOUT))?;
        // With this version, the server closes the connection after its response.
        server.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        return io::copy(&mut server, &mut stream).map(drop);
    }
    let head = "HTTP/1.1 503 Service Unavailable\r\nconnection: close";
    let response = format!("{head}\r\ncontent-length: {}\r\n\r\n{text}", text.len());
    stream.write_all(response.as_bytes())
}
