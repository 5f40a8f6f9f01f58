//! Discovery through another etcd: each initial member registers there under a token, and waits
//! until all are registered.

use std::time::Duration;

use etcd_client_core::config::{Config, Credentials};
use etcd_client_core::failover::{Connection, Failover};
use etcd_client_core::key_range::prefix_end;
use etcd_client_core::method::{Unary, WATCH};
use etcd_config::Discovery;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    PutRequest, RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use etcd_transport::{ServerVerification, Tls};

use crate::Error;

/// The prefix of all keys.
const REGISTRY: &str = "/_etcd/registry";
/// The bounds of the exponential backoff between attempts.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(32);

/// Registers a member and waits for the others. `own` is its part of the initial cluster, in the format
/// `name=url,name=url`. Returns the whole initial cluster. Tries again while the service is unreachable.
///
/// # Errors
/// The service has no cluster with this token, or the cluster is full.
pub(crate) async fn join(
    discovery: &Discovery,
    member: MemberId,
    own: &str,
) -> Result<String, Error> {
    let service = Service::new(discovery)?;
    let size = service.size().await?;
    let own_key = format!("{}/{member}", service.members);
    ensure_not_full(&service.registered().await.members, &own_key, size)?;
    service.register(&own_key, own).await;
    loop {
        let Registered { members, revision } = service.registered().await;
        ensure_not_full(&members, &own_key, size)?;
        let (found, needed) = (members.len(), size);
        if found >= needed {
            tracing::info!(found, "found all members at the discovery service");
            let values = members.into_iter().take(size).map(|(_, value)| value);
            return Ok(values.collect::<Vec<String>>().join(","));
        }
        tracing::info!(found, needed, "waiting for members to register at the discovery service");
        if let Err(error) = service.next_registration(revision + 1).await {
            log_failure(&error);
            tokio::time::sleep(MIN_BACKOFF).await;
        }
    }
}

/// Fails if enough other members have registered before.
fn ensure_not_full(members: &[(String, String)], own_key: &str, size: usize) -> Result<(), Error> {
    let is_included = members.iter().take(size).any(|(key, _)| key == own_key);
    if !is_included && members.len() >= size {
        return Err(Error::Discovery(
            "discovery: cluster is full: make a new token, or add this member to the running \
             cluster and start it with --initial-cluster-state=existing"
                .to_owned(),
        ));
    }
    Ok(())
}

/// The registered members as keys and values, in the order of registration.
struct Registered {
    members: Vec<(String, String)>,
    revision: i64,
}

/// The discovery service.
struct Service {
    endpoints: Failover,
    request_timeout: Duration,
    /// The key with the size of the cluster.
    size: String,
    /// The prefix of the members' keys.
    members: String,
}

impl Service {
    fn new(discovery: &Discovery) -> Result<Service, Error> {
        let (name, password) =
            (discovery.discovery_user.clone(), discovery.discovery_password.0.clone());
        let endpoints = Failover::new(&Config {
            endpoints: discovery.discovery_endpoints.clone(),
            tls: tls(discovery),
            credentials: match name.is_empty() || password.is_empty() {
                true => Credentials::None,
                false => Credentials::Password { name, password },
            },
            dial_timeout: Some(discovery.discovery_dial_timeout),
            keepalive_time: Some(discovery.discovery_keepalive_time).filter(|it| !it.is_zero()),
            keepalive_timeout: Some(discovery.discovery_keepalive_timeout),
            ..Config::default()
        });
        let cluster = format!("{REGISTRY}/{}", discovery.discovery_token);
        Ok(Service {
            endpoints: endpoints.map_err(|it| Error::Discovery(it.message))?,
            request_timeout: discovery.discovery_request_timeout,
            size: format!("{cluster}/_config/size"),
            members: format!("{cluster}/members"),
        })
    }

    /// The size of the cluster.
    async fn size(&self) -> Result<usize, Error> {
        let request = RangeRequest { key: self.size.clone().into(), ..Default::default() };
        let response = self.call(request).await;
        let Some(kv) = response.kvs.first() else {
            return Err(Error::Discovery(format!(
                "discovery: size key not found: put the number of members at {}",
                self.size
            )));
        };
        let size = std::str::from_utf8(&kv.value).ok().and_then(|text| text.parse().ok());
        size.filter(|size| *size > 0).ok_or_else(|| {
            let size = &self.size;
            Error::Discovery(format!("discovery: size key is bad: put a number above 0 at {size}"))
        })
    }

    async fn registered(&self) -> Registered {
        let request = RangeRequest {
            key: self.members.clone().into(),
            range_end: prefix_end(self.members.as_bytes()),
            ..Default::default()
        };
        let mut response = self.call(request).await;
        response.kvs.sort_by_key(|kv| kv.create_revision);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        let members = response.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value)));
        let revision = response.header.map_or(0, |header| header.revision);
        Registered { members: members.collect(), revision }
    }

    async fn register(&self, key: &str, value: &str) {
        let (key, value) = (key.to_owned(), value.to_owned());
        let request = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
        self.call(request).await;
    }

    /// Waits for a registration at or after `revision`.
    async fn next_registration(&self, revision: i64) -> Result<(), String> {
        let create = WatchCreateRequest {
            key: self.members.clone().into(),
            range_end: prefix_end(self.members.as_bytes()),
            start_revision: revision,
            ..Default::default()
        };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let open = |it: Connection| {
            let create = create.clone();
            async move { it.client.open(WATCH, &create).await }
        };
        let opened = self.endpoints.call(self.request_timeout, open).await;
        let mut responses = opened.map_err(|error| error.to_string())?;
        loop {
            let response: WatchResponse = responses.receive().await.map_err(|it| it.reason())?;
            if response.canceled {
                return Err(response.cancel_reason);
            }
            if !response.events.is_empty() {
                return Ok(());
            }
        }
    }

    /// Repeats a request until it succeeds.
    async fn call<R: Unary + Clone>(&self, request: R) -> R::Response {
        let attempt = |it: Connection| {
            let request = request.clone();
            async move { it.client.call(request).await }
        };
        let mut backoff = MIN_BACKOFF;
        loop {
            match self.endpoints.call(self.request_timeout, attempt).await {
                Ok(response) => return response,
                Err(error) => log_failure(&error.to_string()),
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }
}

/// `None` without any option for it. As in etcd, `host:port` and `unix:` then use no TLS.
fn tls(discovery: &Discovery) -> Option<Tls> {
    let files = [&discovery.discovery_cert, &discovery.discovery_key, &discovery.discovery_cacert];
    let is_given = files.iter().any(|file| file.is_some())
        || discovery.discovery_insecure_skip_tls_verify
        || !discovery.discovery_insecure_transport;
    is_given.then(|| Tls {
        cert_file: discovery.discovery_cert.clone(),
        key_file: discovery.discovery_key.clone(),
        trusted_ca_file: discovery.discovery_cacert.clone(),
        server_verification: match discovery.discovery_insecure_skip_tls_verify {
            true => ServerVerification::Skip,
            false => ServerVerification::Required,
        },
        ..Tls::default()
    })
}

/// Logs a failed request, which is tried again.
fn log_failure(error: &str) {
    tracing::warn!(error, "a request to the discovery service failed; retrying");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(members: &[&str], size: usize) -> bool {
        let members: Vec<(String, String)> =
            members.iter().map(|key| ((*key).to_owned(), String::new())).collect();
        ensure_not_full(&members, "own", size).is_err()
    }

    #[test]
    fn a_member_that_registers_too_late_is_refused() {
        assert!(!refused(&[], 1));
        assert!(!refused(&["a", "own"], 2));
        assert!(!refused(&["own", "a", "b"], 2));
        assert!(refused(&["a", "b"], 2));
        assert!(refused(&["a", "b", "own"], 2));
    }
}
