//! The client of the source cluster, with failover between its endpoints.

use std::path::PathBuf;
use std::time::Duration;

use etcd_client_core::Client;
use etcd_client_core::config::{self, Config};
use etcd_client_core::error::{COMPACTED, Error as CallError};
use etcd_client_core::failover::{Connection, Failover, FailoverError};
use etcd_client_core::method::Unary;
use etcd_proto::etcdserverpb::{HashKvRequest, HashKvResponse, RangeRequest, ResponseHeader};
use etcd_transport::{ServerVerification, Tls};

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
const RESPONSE_BYTES_MAX: usize = 256 << 20;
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

/// The cluster that is copied.
pub(crate) struct Source {
    pub(crate) endpoints: Failover,
}

/// The header of a linearizable read. After it, the member has caught up.
pub(crate) async fn catch_up(client: &Client) -> Result<ResponseHeader, CallError> {
    let request = RangeRequest { key: ANY_KEY.into(), count_only: true, ..Default::default() };
    let header = client.call(request).await?.header;
    header.ok_or_else(|| CallError::Other("the response has no header".to_owned()))
}

impl Source {
    /// Creates the client, which connects lazily.
    ///
    /// # Errors
    /// An endpoint is not a URL, or a TLS file is unusable.
    pub(crate) fn new(options: &SourceOptions) -> Result<Source, Error> {
        let endpoints = options.endpoints.iter().map(|endpoint| endpoint.trim().to_owned());
        let log_in =
            |Credentials { name, password }| config::Credentials::Password { name, password };
        let endpoints = Failover::new(&Config {
            endpoints: endpoints.filter(|endpoint| !endpoint.is_empty()).collect(),
            tls: tls(options),
            credentials: options.credentials.clone().map(log_in).unwrap_or_default(),
            dial_timeout: Some(CONNECT_TIMEOUT),
            keepalive_time: Some(PING_INTERVAL),
            max_response_bytes: Some(RESPONSE_BYTES_MAX),
            ..Config::default()
        });
        Ok(Source { endpoints: endpoints.map_err(|it| Error::Options(it.message))? })
    }

    /// Makes the calls of `attempt` at one member.
    ///
    /// # Errors
    /// `Unreachable` if all attempts fail; `Rejected` on an error that is not retryable.
    pub(crate) async fn at_one_member<T>(
        &self,
        limit: Duration,
        attempt: impl AsyncFn(Connection) -> Result<T, CallError>,
    ) -> Result<T, Error> {
        let called = self.endpoints.call(limit, |connection| attempt(connection)).await;
        called.map_err(|error| match error {
            FailoverError::Unreachable(reasons) => Error::Unreachable(reasons),
            FailoverError::Rejected { endpoint, reason } => Error::Rejected { endpoint, reason },
        })
    }

    /// Makes one small call.
    pub(crate) async fn call<R: Unary + Clone>(&self, request: R) -> Result<R::Response, Error> {
        self.at_one_member(REQUEST_TIMEOUT, async |it| it.client.call(request.clone()).await).await
    }

    /// `None` if the revision of the request is compacted.
    async fn call_unless_compacted<R: Unary + Clone>(
        &self,
        limit: Duration,
        request: R,
    ) -> Result<Option<R::Response>, Error> {
        let attempt = async |it: Connection| match it.client.call(request.clone()).await {
            Err(error) if error.reason() == COMPACTED => Ok(None),
            response => response.map(Some),
        };
        self.at_one_member(limit, attempt).await
    }

    /// Fails if the current endpoint shows that the v2 API is in use. Snapshots and watches lack its keys, and
    /// a fence does not stop its writes. A failed request is only reported, since an endpoint may speak only gRPC.
    pub(crate) async fn ensure_no_v2_keys(&self, progress: &Progress) -> Result<(), Error> {
        let (dialer, connection) = self.endpoints.current();
        let endpoint = connection.endpoint();
        let response = dialer.get(endpoint, "/v2/keys", REQUEST_TIMEOUT).await;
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
             Migrate its clients to the v3 API. Then delete its keys, or restart etcd without --enable-v2"
        )))
    }

    /// The header of a linearizable read.
    pub(crate) async fn header(&self) -> Result<ResponseHeader, Error> {
        self.at_one_member(REQUEST_TIMEOUT, async |it| catch_up(&it.client).await).await
    }

    /// The current revision of the source.
    pub(crate) async fn revision(&self) -> Result<i64, Error> {
        Ok(self.header().await?.revision)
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
        Ok(self.call_unless_compacted(REQUEST_TIMEOUT, request).await?.is_some())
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
        self.call_unless_compacted(HASH_TIMEOUT, HashKvRequest { revision }).await
    }
}

/// `None` without any option for it.
fn tls(options: &SourceOptions) -> Option<Tls> {
    let SourceOptions { cacert, cert, key, insecure_skip_tls_verify, .. } = options.clone();
    let is_given = cacert.is_some() || cert.is_some() || key.is_some() || insecure_skip_tls_verify;
    is_given.then(|| Tls {
        cert_file: cert,
        key_file: key,
        trusted_ca_file: cacert,
        server_verification: match insecure_skip_tls_verify {
            true => ServerVerification::Skip,
            false => ServerVerification::Required,
        },
        ..Tls::default()
    })
}
