//! The client of the source cluster, with failover between its endpoints.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use etcd_proto::etcdserverpb::auth_client::AuthClient;
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_proto::etcdserverpb::{
    AuthenticateRequest, HashKvRequest, HashKvResponse, RangeRequest, ResponseHeader,
};
use etcd_transport::{ClientTls, DialOptions, Dialer, ServerVerification, Tls};
use tokio::sync::OnceCell;
use tokio::time::timeout;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::Error;
use crate::progress::Progress;

/// The timeout of small requests.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of `HashKV`, which reads all keys.
const HASH_TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// etcd treats pings that are less than five seconds apart as abuse.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum size of a response. The source fragments watch responses, but not single events.
pub(crate) const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The key for requests of which only the response header matters.
const ANY_KEY: &[u8] = b"\0";
/// Texts in the response for the root of the v2 API. The first means that it has keys, and the
/// second that reading them needs a password.
const V2_MARKERS: [&str; 2] = [r#""nodes":["#, r#""errorCode":110,"#];

/// In a request, revision 0 means the latest revision.
const LAST_REVISION: i64 = 0;

/// The options for connecting to the source.
#[derive(Debug, Clone, Default)]
pub struct SourceOptions {
    /// URLs, or hosts with ports.
    pub endpoints: Vec<String>,
    /// The CA bundle that verifies the source's certificates.
    pub cacert: Option<PathBuf>,
    /// The client certificate.
    pub cert: Option<PathBuf>,
    /// The key of the client certificate.
    pub key: Option<PathBuf>,
    /// Skips the verification of the source's certificates.
    pub insecure_skip_tls_verify: bool,
    /// The user, if the source has authentication enabled.
    pub credentials: Option<Credentials>,
}

/// A user of the source, who must have its role `root`.
#[derive(Clone)]
pub struct Credentials {
    /// The user.
    pub name: String,
    /// The password.
    pub password: String,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Credentials").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Sends requests to one endpoint, and fails over to the next one on an error.
pub(crate) struct Source {
    dialer: Dialer,
    endpoints: Vec<String>,
    credentials: Option<Credentials>,
    connection: Mutex<Connection>,
}

/// A connection to one endpoint.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    /// The index of the endpoint.
    index: usize,
    pub(crate) channel: Channel,
    /// Shared by all requests on this connection, since each login costs the source a bcrypt.
    login: Arc<OnceCell<Result<Option<Token>, Status>>>,
}

type Token = MetadataValue<Ascii>;

impl Connection {
    fn new(index: usize, channel: Channel) -> Connection {
        Connection { index, channel, login: Arc::default() }
    }

    /// Logs in, unless that was done. There is no token if authentication is not enabled.
    async fn log_in(&self, credentials: &Credentials) -> Result<(), Status> {
        let login = self.login.get_or_init(async || {
            let Credentials { name, password } = credentials.clone();
            let request = AuthenticateRequest { name, password };
            match AuthClient::new(self.channel.clone()).authenticate(request).await {
                Ok(response) => {
                    let token = response.into_inner().token.parse().map(Some);
                    token.map_err(|_| Status::internal("the token has invalid characters"))
                }
                Err(status) if status.code() == Code::FailedPrecondition => Ok(None),
                Err(status) => Err(status),
            }
        });
        login.await.as_ref().map(drop).map_err(Status::clone)
    }

    fn token(&self) -> Option<&Token> {
        self.login.get()?.as_ref().ok()?.as_ref()
    }

    /// Builds a request with the token and `hasleader` in its metadata.
    pub(crate) fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(token) = self.token() {
            request.metadata_mut().insert("token", token.clone());
        }
        // With this, a member that has lost its leader returns an error instead of hanging.
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        request
    }

    /// Returns the cluster's revision. The read is linearizable, so the member has caught up too.
    pub(crate) async fn revision(&self) -> Result<i64, Status> {
        Ok(self.header().await?.revision)
    }

    async fn header(&self) -> Result<ResponseHeader, Status> {
        let request = RangeRequest { key: ANY_KEY.into(), count_only: true, ..Default::default() };
        let response = KvClient::new(self.channel.clone()).range(self.request(request)).await?;
        let header = response.into_inner().header;
        header.ok_or_else(|| Status::internal("the response has no header"))
    }
}

impl Source {
    /// Creates the client, which connects lazily.
    ///
    /// # Errors
    /// An endpoint is not a URL, or a TLS file is unusable.
    pub(crate) fn new(options: &SourceOptions) -> Result<Source, Error> {
        let SourceOptions { cacert, cert, key, insecure_skip_tls_verify, .. } = options;
        let has_tls =
            cacert.is_some() || cert.is_some() || key.is_some() || *insecure_skip_tls_verify;
        let scheme = if has_tls { "https://" } else { "http://" };
        let endpoints = options.endpoints.iter().map(|endpoint| endpoint.trim());
        let endpoints = endpoints.filter(|endpoint| !endpoint.is_empty()).map(|endpoint| {
            if endpoint.contains("://") {
                endpoint.to_owned()
            } else {
                format!("{scheme}{endpoint}")
            }
        });
        let endpoints: Vec<String> = endpoints.collect();
        let is_secure =
            |endpoint: &String| endpoint.starts_with("https") || endpoint.starts_with("unixs");
        let tls = match endpoints.iter().any(is_secure) {
            true => Some(client_tls(options)?),
            false => None,
        };
        let dialer = Dialer::new(DialOptions {
            tls,
            connect_timeout: CONNECT_TIMEOUT,
            keepalive_interval: PING_INTERVAL,
            ..DialOptions::default()
        });
        let channels = endpoints.iter().map(|endpoint| dialer.channel(&[endpoint]));
        let channels = channels.collect::<Result<Vec<_>, _>>().map_err(options_error)?;
        let Some(channel) = channels.into_iter().next() else {
            return Err(Error::Options("no endpoint of the source is given".to_owned()));
        };
        let connection = Mutex::new(Connection::new(0, channel));
        Ok(Source { dialer, endpoints, credentials: options.credentials.clone(), connection })
    }

    /// Tries `rpc` on the endpoints in turn, with at most one attempt more than there are
    /// endpoints.
    ///
    /// # Errors
    /// `Unreachable` if all attempts fail; `Rejected` on an error that is not retryable.
    pub(crate) async fn call<T>(
        &self,
        limit: Duration,
        rpc: impl AsyncFn(&Connection) -> Result<T, Status>,
    ) -> Result<T, Error> {
        let mut reasons = Vec::new();
        for _ in 0..=self.endpoints.len() {
            let connection = self.connection.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let result = timeout(limit, async {
                if let Some(credentials) = &self.credentials {
                    connection.log_in(credentials).await?;
                }
                rpc(&connection).await
            });
            let result = result.await;
            let result = result.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
            let status = match result {
                Ok(result) => return Ok(result),
                Err(status) => status,
            };
            let endpoint = self.endpoints[connection.index].clone();
            let reason = Dialer::reason(&status);
            self.fail_over(&connection);
            // Authentication may have been enabled since the login. A client certificate then names
            // another user.
            let lacks_token = self.credentials.is_some()
                && connection.token().is_none()
                && (reason.contains("user name is empty")
                    || status.code() == Code::PermissionDenied);
            if !is_retryable(&status) && !lacks_token {
                return Err(Error::Rejected { endpoint, reason });
            }
            reasons.push(format!("{endpoint}: {reason}"));
        }
        reasons.dedup();
        Err(Error::Unreachable(reasons.join("; ")))
    }

    /// Switches to the next endpoint, unless another request has already done so.
    pub(crate) fn fail_over(&self, connection: &Connection) {
        let mut current = self.connection.lock().unwrap_or_else(PoisonError::into_inner);
        if Arc::ptr_eq(&current.login, &connection.login) {
            let index = (connection.index + 1) % self.endpoints.len();
            let channel = self.dialer.channel(&[&self.endpoints[index]]);
            *current = Connection::new(index, channel.expect("it was checked at the start"));
        }
    }

    /// The endpoint of a connection.
    pub(crate) fn endpoint(&self, connection: &Connection) -> &str {
        &self.endpoints[connection.index]
    }

    /// Fails if the current endpoint shows that the v2 API is in use. Snapshots and watches lack its keys, and
    /// a fence does not stop its writes. A failed request is only reported, since an endpoint may speak only gRPC.
    pub(crate) async fn ensure_no_v2_keys(&self, progress: &Progress) -> Result<(), Error> {
        let index = self.connection.lock().unwrap_or_else(PoisonError::into_inner).index;
        let endpoint = &self.endpoints[index];
        let response = self.dialer.get(endpoint, "/v2/keys", REQUEST_TIMEOUT).await;
        if let Err(error) = &response {
            progress.print(&format!(
                "not checked: keys of the v2 API, which are not copied. Only etcd 3.4 and 3.5 can have any ({error})"
            ));
        }
        let body = response.map(|it| it.into_body()).unwrap_or_default();
        if !V2_MARKERS.iter().any(|marker| String::from_utf8_lossy(&body).contains(marker)) {
            return Ok(());
        }
        Err(Error::Options(format!(
            "{endpoint}/v2/keys has data of the v2 API, which ended with etcd 3.5, and cannot be copied. \
             Move its clients to the v3 API. Then delete its keys, or restart etcd without --enable-v2"
        )))
    }

    /// The header of a linearizable read.
    pub(crate) async fn header(&self) -> Result<ResponseHeader, Error> {
        self.call(REQUEST_TIMEOUT, async |connection| connection.header().await).await
    }

    /// The current revision of the source.
    pub(crate) async fn revision(&self) -> Result<i64, Error> {
        self.call(REQUEST_TIMEOUT, async |connection| connection.revision().await).await
    }

    /// Finds the compact revision, which no response reports, by a binary search for the first
    /// readable revision between `known` (the previous result) and `current`.
    pub(crate) async fn compact_revision(&self, known: i64, current: i64) -> Result<i64, Error> {
        let (mut first, mut end) = (known.max(1), current);
        let mut middle = first;
        while first < end {
            if self.is_readable(middle).await? {
                end = middle;
            } else {
                first = middle + 1;
            }
            middle = i64::midpoint(first, end);
        }
        Ok(if end <= 1 { known } else { end })
    }

    async fn is_readable(&self, revision: i64) -> Result<bool, Error> {
        let key = ANY_KEY.into();
        let request = RangeRequest { key, revision, count_only: true, ..Default::default() };
        self.call(REQUEST_TIMEOUT, async |connection| {
            let mut client = KvClient::new(connection.channel.clone());
            match client.range(connection.request(request.clone())).await {
                Ok(_) => Ok(true),
                Err(status) if is_compacted(&status) => Ok(false),
                Err(status) => Err(status),
            }
        })
        .await
    }

    /// Returns the hash of all uncompacted changes up to `revision`. `None` if the source cannot
    /// compute it: it was compacted beyond `revision`, or at `revision` and has advanced since.
    ///
    /// `compact_revision` is the source's. A source that was compacted at `revision` returns the
    /// hash from before the compaction, with an older compact revision. It computes a new hash only
    /// for its latest revision.
    pub(crate) async fn hash_kv(
        &self,
        revision: i64,
        compact_revision: i64,
    ) -> Result<Option<HashKvResponse>, Error> {
        let hash = self.hash_up_to(revision).await?;
        if hash.as_ref().is_none_or(|hash| hash.compact_revision >= compact_revision) {
            return Ok(hash);
        }
        let is_last = self.revision().await? == revision;
        let hash = if is_last { self.hash_up_to(LAST_REVISION).await? } else { None };
        Ok(hash.filter(|hash| hash.header.as_ref().is_some_and(|it| it.revision == revision)))
    }

    async fn hash_up_to(&self, revision: i64) -> Result<Option<HashKvResponse>, Error> {
        self.call(HASH_TIMEOUT, async |connection| {
            let mut client = MaintenanceClient::new(connection.channel.clone());
            match client.hash_kv(connection.request(HashKvRequest { revision })).await {
                Ok(response) => Ok(Some(response.into_inner())),
                Err(status) if is_compacted(&status) => Ok(None),
                Err(status) => Err(status),
            }
        })
        .await
    }
}

fn client_tls(options: &SourceOptions) -> Result<ClientTls, Error> {
    let server_verification = match options.insecure_skip_tls_verify {
        true => ServerVerification::Skip,
        false => ServerVerification::Required,
    };
    let tls = Tls {
        cert_file: options.cert.clone(),
        key_file: options.key.clone(),
        trusted_ca_file: options.cacert.clone(),
        server_verification,
        ..Tls::default()
    };
    tls.client().map_err(options_error)
}

fn options_error(error: etcd_transport::Error) -> Error {
    Error::Options(error.to_string())
}

/// Whether a retry, here or at another endpoint, may succeed. This includes a stale token: etcd
/// reports it as invalid or, if users have changed since, as an old auth revision.
fn is_retryable(status: &Status) -> bool {
    match status.code() {
        Code::FailedPrecondition => status.message().contains("not supported for learner"),
        Code::PermissionDenied | Code::Unimplemented => false,
        Code::InvalidArgument => status.message().contains("revision of auth store is old"),
        _ => true,
    }
}

/// Whether the revision was compacted. A future revision has the code `OutOfRange` too.
fn is_compacted(status: &Status) -> bool {
    status.code() == Code::OutOfRange && status.message().contains("compacted")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_endpoint_may_serve_what_a_learner_refuses() {
        let is_retried = |text| is_retryable(&Status::failed_precondition(text));
        assert!(is_retried("etcdserver: rpc not supported for learner"));
        assert!(!is_retried("etcdserver: user name not found"));
    }
}
