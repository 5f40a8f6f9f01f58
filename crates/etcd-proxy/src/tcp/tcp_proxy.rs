//! Accepts connections and forwards them.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::config::{Endpoint, Error, GatewayFlags, resolve_listen_address};
use etcd_cli::quote;
use etcd_transport::{DialOptions, Dialer, Inbound, RelayListener, Tls};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::tcp::balancer::Balancer;

/// What a `--retry-delay` of zero means, as in etcd.
const FALLBACK_RETRY_DELAY: Duration = Duration::from_secs(5 * 60);
/// The pause after a failed accept, such as when no file descriptors are left.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// A gateway that has bound its address.
pub struct TcpProxy {
    listener: RelayListener,
    dialer: Dialer,
    balancer: Arc<Mutex<Balancer>>,
    max_connections: usize,
}

impl TcpProxy {
    /// Finds the members and binds the address. Clients beyond `max_connections` wait in the kernel.
    ///
    /// # Errors
    /// The flags are wrong, discovery fails, or the address is not free.
    pub async fn bind(flags: &GatewayFlags, max_connections: usize) -> Result<TcpProxy, Error> {
        let endpoints = flags.addresses.endpoints(discover(flags).await?)?;
        let dialer = Dialer::new(DialOptions::default());
        let addresses: Vec<&str> = endpoints.iter().map(Endpoint::host_and_port).collect();
        for address in &addresses {
            let checked = dialer.check_url(&format!("http://{address}"));
            checked
                .map_err(|_| Error::Flags(format!("error parsing endpoint {}", quote(address))))?;
        }
        let listener = RelayListener::bind(resolve_listen_address(&flags.addresses.listen_addr)?)?;
        tracing::info!(endpoints = addresses.join(","), "ready to proxy client requests");
        let delay =
            if flags.retry_delay.is_zero() { FALLBACK_RETRY_DELAY } else { flags.retry_delay };
        let balancer = Arc::new(Mutex::new(Balancer::new(endpoints, delay)));
        Ok(TcpProxy { listener, dialer, balancer, max_connections })
    }

    /// Forwards connections until `stop` completes, and then closes them.
    pub async fn serve(self, stop: impl Future<Output = ()>) {
        let (mut stop, mut clients) = (pin!(stop), JoinSet::new());
        loop {
            let accepted = tokio::select! {
                () = &mut stop => return,
                Some(_) = clients.join_next() => continue,
                accepted = self.listener.accept(), if clients.len() < self.max_connections => accepted,
            };
            match accepted {
                Ok(client) => {
                    clients.spawn(forward(client, self.dialer.clone(), self.balancer.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection; trying again");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }
}

/// The endpoints in DNS, without those whose certificate `--trusted-ca-file` does not verify.
async fn discover(flags: &GatewayFlags) -> Result<Vec<Endpoint>, Error> {
    let found = flags.addresses.discover().await?;
    if found.is_empty() || flags.trusted_ca_file.is_empty() || flags.addresses.insecure_discovery {
        return Ok(found);
    }
    let tls = Tls { trusted_ca_file: Some((&flags.trusted_ca_file).into()), ..Tls::default() };
    let dialer = Dialer::new(DialOptions { tls: Some(tls.client()?), ..DialOptions::default() });
    let mut verified = Vec::new();
    for endpoint in found {
        match dialer.outbound(&endpoint.url).await {
            Ok(_) => verified.push(endpoint),
            Err(error) => tracing::warn!(%error, "failed to validate discovered endpoints"),
        }
    }
    Ok(verified)
}

/// Connects a client to the first member that accepts. Each member is tried once.
async fn forward(client: Inbound, dialer: Dialer, balancer: Arc<Mutex<Balancer>>) {
    let mut tried = Vec::new();
    let member = loop {
        let Some(endpoint) = balancer.lock().pick(&tried, Instant::now()) else { return };
        let address = endpoint.host_and_port();
        let dialled = dialer.outbound(&format!("http://{address}")).await;
        if balancer.lock().record(&endpoint, dialled.is_err().then(Instant::now)) {
            match &dialled {
                Ok(_) => tracing::info!(address, "activated"),
                Err(error) => tracing::warn!(address, %error, "deactivated endpoint"),
            }
        }
        match dialled {
            Ok(member) => break member,
            Err(_) => tried.push(endpoint),
        }
    };
    if let Err(error) = client.relay(member).await {
        tracing::debug!(%error, "connection ended");
    }
}
