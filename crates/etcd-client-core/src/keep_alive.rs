//! Renews a lease three times in each TTL.

use std::time::Duration;

use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::time::{Instant, sleep, timeout_at};

use crate::Client;
use crate::error::Error;
use crate::method::KEEP_ALIVE;
use crate::stream::Stream;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The longest that a server grants.
const MAX_TTL: Duration = Duration::from_secs(9_000_000_000);

/// The renewals of one lease.
pub struct KeepAlive {
    client: Client,
    request: LeaseKeepAliveRequest,
    /// The stream of the last successful renewal.
    stream: Option<Stream>,
    interval: Duration,
    /// When the lease counts as lost without a further response.
    expiry: Instant,
}

/// Why the renewals have ended.
pub enum End {
    /// A member says that the lease has expired or was revoked.
    Gone,
    /// No renewal has succeeded in time, for this reason. The lease may still be alive.
    Unconfirmed(Error),
}

impl KeepAlive {
    /// The first renewal must succeed within `timeout`.
    pub fn new(client: &Client, id: i64, timeout: Duration) -> KeepAlive {
        KeepAlive {
            client: client.clone(),
            request: LeaseKeepAliveRequest { id },
            stream: None,
            interval: Duration::ZERO,
            expiry: Instant::now() + timeout,
        }
    }

    /// Renews the lease when that is due.
    pub async fn next(&mut self) -> Result<LeaseKeepAliveResponse, End> {
        sleep(self.interval).await;
        let expiry = self.expiry;
        let mut cause = Error::DeadlineExceeded;
        let renewal = async {
            loop {
                match self.renew().await {
                    Ok(response) => return response,
                    Err(error) => cause = error,
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        let Ok(response) = timeout_at(expiry, renewal).await else {
            let unreachable = self.client.balancer.last_error.lock().take();
            return Err(End::Unconfirmed(unreachable.unwrap_or(cause)));
        };
        if response.ttl <= 0 {
            return Err(End::Gone);
        }
        let ttl = Duration::from_secs(response.ttl.unsigned_abs()).min(MAX_TTL);
        self.interval = ttl / 3;
        self.expiry = Instant::now() + ttl;
        Ok(response)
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
