//! Discovery through another etcd: each initial member registers there under a token, and waits
//! until all are registered.

use std::time::Duration;

use etcd_config::Discovery;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::auth_client::AuthClient;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    AuthenticateRequest, PutRequest, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest,
};
use etcd_transport::{DialOptions, Dialer, Proxies, ServerVerification, Tls};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::Error;

/// The prefix of all keys.
const REGISTRY: &str = "/_etcd/registry";
/// The bounds of the exponential backoff between attempts.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(32);
/// The minimum time between pings, as in Go's gRPC. etcd disconnects clients that ping too often.
const MIN_KEEPALIVE: Duration = Duration::from_secs(10);
/// The time between pings if the flag turns them off.
const NO_KEEPALIVE: Duration = Duration::from_secs(365 * 24 * 3600);
const AUTH_NOT_ENABLED: &str = "etcdserver: authentication is not enabled";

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
    channel: Channel,
    request_timeout: Duration,
    user: Option<AuthenticateRequest>,
    /// The key with the size of the cluster.
    size: String,
    /// The prefix of the members' keys.
    members: String,
}

impl Service {
    fn new(discovery: &Discovery) -> Result<Service, Error> {
        let dialer = Dialer::new(DialOptions {
            tls: Some(tls(discovery).client()?),
            connect_timeout: discovery.discovery_dial_timeout,
            keepalive_interval: keepalive_interval(discovery.discovery_keepalive_time),
            keepalive_timeout: discovery.discovery_keepalive_timeout,
            ..DialOptions::default()
        });
        let dialer = dialer.with_proxies(Proxies::from_env().for_grpc()).with_socket_names();
        let has_user =
            !discovery.discovery_user.is_empty() && !discovery.discovery_password.0.is_empty();
        let user = has_user.then(|| AuthenticateRequest {
            name: discovery.discovery_user.clone(),
            password: discovery.discovery_password.0.clone(),
        });
        let cluster = format!("{REGISTRY}/{}", discovery.discovery_token);
        Ok(Service {
            channel: dialer.channel(&urls(discovery))?,
            request_timeout: discovery.discovery_request_timeout,
            user,
            size: format!("{cluster}/_config/size"),
            members: format!("{cluster}/members"),
        })
    }

    /// The size of the cluster.
    async fn size(&self) -> Result<usize, Error> {
        let request = RangeRequest { key: self.size.clone().into(), ..Default::default() };
        let response = self.retry(|| self.range(request.clone())).await;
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
            range_end: end_of_prefix(&self.members),
            ..Default::default()
        };
        let mut response = self.retry(|| self.range(request.clone())).await;
        response.kvs.sort_by_key(|kv| kv.create_revision);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        let members = response.kvs.iter().map(|kv| (text(&kv.key), text(&kv.value)));
        let revision = response.header.map_or(0, |header| header.revision);
        Registered { members: members.collect(), revision }
    }

    async fn register(&self, key: &str, value: &str) {
        let (key, value) = (key.to_owned(), value.to_owned());
        let request = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
        self.retry(|| async {
            let request = self.with_token(request.clone()).await?;
            KvClient::new(self.channel.clone()).put(request).await
        })
        .await;
    }

    /// Waits for a registration at or after `revision`.
    async fn next_registration(&self, revision: i64) -> Result<(), Status> {
        let create = WatchCreateRequest {
            key: self.members.clone().into(),
            range_end: end_of_prefix(&self.members),
            start_revision: revision,
            ..Default::default()
        };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // The sender stays alive, as the watch would end with the request stream.
        let (requests, stream) = tokio::sync::mpsc::channel(1);
        let sent = requests.send(create).await;
        sent.map_err(|_| Status::internal("the watch request stream is closed"))?;
        let stream = tokio_stream::wrappers::ReceiverStream::new(stream);
        let request = self.with_token(stream).await?;
        let mut responses =
            WatchClient::new(self.channel.clone()).watch(request).await?.into_inner();
        while let Some(response) = responses.message().await? {
            if response.canceled {
                return Err(Status::cancelled(response.cancel_reason));
            }
            if !response.events.is_empty() {
                return Ok(());
            }
        }
        Err(Status::unavailable("the watch ended"))
    }

    async fn range(&self, request: RangeRequest) -> Result<tonic::Response<RangeResponse>, Status> {
        let request = self.with_token(request).await?;
        KvClient::new(self.channel.clone()).range(request).await
    }

    /// Repeats a request until it succeeds.
    async fn retry<T, A>(&self, attempt: impl Fn() -> A) -> T
    where
        A: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let mut backoff = MIN_BACKOFF;
        loop {
            match tokio::time::timeout(self.request_timeout, attempt()).await {
                Ok(Ok(response)) => return response.into_inner(),
                Ok(Err(status)) => log_failure(&status),
                Err(_) => log_failure(&Status::deadline_exceeded("no answer in time")),
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Adds the token of the configured user, if there is one and the service has authentication enabled.
    async fn with_token<T>(&self, message: T) -> Result<Request<T>, Status> {
        let mut request = Request::new(message);
        if let Some(user) = &self.user {
            let mut client = AuthClient::new(self.channel.clone());
            let token = match client.authenticate(user.clone()).await {
                Err(status) if status.message() == AUTH_NOT_ENABLED => return Ok(request),
                response => response?.into_inner().token,
            };
            let token = AsciiMetadataValue::try_from(token);
            let token = token.map_err(|_| Status::internal("the token is not text"))?;
            request.metadata_mut().insert("token", token);
        }
        Ok(request)
    }
}

/// The endpoints as URLs. As in etcd, `host:port` and `unix:` use TLS if a TLS option is given or the first
/// endpoint uses it.
fn urls(discovery: &Discovery) -> Vec<String> {
    let endpoints = &discovery.discovery_endpoints;
    let files = [&discovery.discovery_cert, &discovery.discovery_key, &discovery.discovery_cacert];
    let uses_tls = files.iter().any(|file| file.is_some())
        || discovery.discovery_insecure_skip_tls_verify
        || !discovery.discovery_insecure_transport
        || endpoints
            .first()
            .is_some_and(|url| url.starts_with("https:") || url.starts_with("unixs:"));
    let url = |endpoint: &String| match endpoint.split_once(':') {
        Some(("unix", path)) if uses_tls => format!("unixs:{path}"),
        Some(("unix" | "unixs", _)) => endpoint.clone(),
        _ if endpoint.contains("://") => endpoint.clone(),
        _ if uses_tls => format!("https://{endpoint}"),
        _ => format!("http://{endpoint}"),
    };
    endpoints.iter().map(url).collect()
}

fn keepalive_interval(configured: Duration) -> Duration {
    if configured.is_zero() { NO_KEEPALIVE } else { configured.max(MIN_KEEPALIVE) }
}

fn tls(discovery: &Discovery) -> Tls {
    Tls {
        cert_file: discovery.discovery_cert.clone(),
        key_file: discovery.discovery_key.clone(),
        trusted_ca_file: discovery.discovery_cacert.clone(),
        server_verification: match discovery.discovery_insecure_skip_tls_verify {
            true => ServerVerification::Skip,
            false => ServerVerification::Required,
        },
        ..Tls::default()
    }
}

/// The first key after all keys with `prefix`, which must end in a letter.
fn end_of_prefix(prefix: &str) -> bytes::Bytes {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end.into()
}

/// Logs a failed request, which is tried again.
fn log_failure(status: &Status) {
    let error = Dialer::reason(status);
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
    fn pings_are_at_least_ten_seconds_apart() {
        let intervals = [2, 30, 0].map(Duration::from_secs).map(keepalive_interval);
        assert_eq!(intervals, [Duration::from_secs(10), Duration::from_secs(30), NO_KEEPALIVE]);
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
