//! Asks a proxy for a tunnel, with HTTP's `CONNECT` or with SOCKS 5.

use std::future::ready;
use std::io;

use base64::prelude::{BASE64_STANDARD, Engine};
use http::Uri;
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tower::{ServiceExt, service_fn};

use crate::dial::client_stream::Stream;
use crate::dial::proxies::Proxy;

/// The maximum size of a proxy's response to `CONNECT`.
const MAX_RESPONSE: usize = 8 << 10;

/// Turns a stream to a proxy into one to `authority`, a host with a port.
pub(crate) async fn open(stream: Stream, proxy: &Proxy, authority: &str) -> io::Result<Stream> {
    match proxy.is_socks {
        true => socks(stream, proxy, authority).await,
        false => connect(stream, proxy, authority).await,
    }
}

async fn connect(mut stream: Stream, proxy: &Proxy, authority: &str) -> io::Result<Stream> {
    let mut request = format!("CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n");
    if let Some((user, password)) = &proxy.credentials {
        let encoded = BASE64_STANDARD.encode(format!("{user}:{password}"));
        request += &format!("Proxy-Authorization: Basic {encoded}\r\n");
    }
    request += "\r\n";
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    // Reads single bytes, as an HTTP/2 server may speak first. hyper's tunnel would drop its bytes.
    let mut response = Vec::new();
    while !response.ends_with(b"\n\r\n") && !response.ends_with(b"\n\n") {
        if response.len() == MAX_RESPONSE {
            return Err(io::Error::other("the response to CONNECT is too long"));
        }
        response.push(stream.read_u8().await?);
    }
    let response = String::from_utf8_lossy(&response);
    let status = response.lines().next().unwrap_or_default();
    match status.split(' ').nth(1) {
        Some("200") => Ok(stream),
        _ => Err(io::Error::other(format!("CONNECT was answered with {status:?}"))),
    }
}

async fn socks(stream: Stream, proxy: &Proxy, authority: &str) -> io::Result<Stream> {
    let mut stream = Some(TokioIo::new(stream));
    let connected =
        service_fn(move |_: Uri| ready(stream.take().ok_or(io::ErrorKind::NotConnected)));
    let mut client = SocksV5::new(Uri::default(), connected);
    if let Some((user, password)) = proxy.credentials.clone() {
        client = client.with_auth(user, password);
    }
    let target: Uri = format!("http://{authority}").parse().map_err(io::Error::other)?;
    client.oneshot(target).await.map(TokioIo::into_inner).map_err(io::Error::other)
}
