//! Reads one metric of a member.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The value of a metric without labels.
pub(crate) async fn read(member: SocketAddr, name: &str) -> Result<f64> {
    let mut stream = TcpStream::connect(member).await?;
    // With HTTP/1.0 the body has no chunks, and ends with the connection.
    stream.write_all(format!("GET /metrics HTTP/1.0\r\nHost: {member}\r\n\r\n").as_bytes()).await?;
    let mut metrics = String::new();
    stream.read_to_string(&mut metrics).await?;
    let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.with_context(|| format!("a member has no metric {name}"))?.trim().parse()?)
}
