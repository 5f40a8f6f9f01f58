//! Renews a lease three times in each TTL.

use std::time::Duration;

use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::time::{Instant, sleep, timeout_at};

use super::Client;
use super::error::Error;
use super::method::KEEP_ALIVE;
use super::stream::Stream;

const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct KeepAlive {
    client: Client,
    request: LeaseKeepAliveRequest,
    /// The stream of the last successful renewal.
    stream: Option<Stream>,
    interval: Duration,
    /// When the lease counts as lost without a further response.
    expiry: Instant,
}

impl KeepAlive {
    /// The first renewal must succeed within `timeout`.
    pub(crate) fn new(client: &Client, id: i64, timeout: Duration) -> KeepAlive {
        KeepAlive {
            client: client.clone(),
            request: LeaseKeepAliveRequest { id },
            stream: None,
            interval: Duration::ZERO,
            expiry: Instant::now() + timeout,
        }
    }

    /// Renews the lease when that is due. Returns `None` if it has expired or was revoked.
    pub(crate) async fn next(&mut self) -> Option<LeaseKeepAliveResponse> {
        sleep(self.interval).await;
        let expiry = self.expiry;
        let renewal = async {
            loop {
                match self.renew().await {
                    Ok(response) => return response,
                    Err(_) => sleep(RETRY_PAUSE).await,
                }
            }
        };
        let response =
            timeout_at(expiry, renewal).await.ok().filter(|response| response.ttl > 0)?;
        let ttl = Duration::from_secs(response.ttl.unsigned_abs());
        (self.interval, self.expiry) = (ttl / 3, Instant::now().checked_add(ttl)?);
        Some(response)
    }

    async fn renew(&mut self) -> Result<LeaseKeepAliveResponse, Error> {
        if let Some(mut stream) = self.stream.take() {
            stream.send(&self.request);
            // If the member hangs, a third of the TTL is left to try another one.
            if let Ok(response) = self.client.within(self.interval).limit(stream.receive()).await {
                self.stream = Some(stream);
                return Ok(response);
            }
        }
        self.stream.insert(self.client.open(KEEP_ALIVE, &self.request).await?).receive().await
    }
}
