//! Opens connections to members.

use std::path::PathBuf;
use std::time::Duration;

use crate::config::GrpcProxyFlags;
use etcd_proto::grpc_framing::with_prefix;
use etcd_transport::{
    ClientTls, DialOptions, Dialer, Error, Keepalive, Proxies, ServerVerification,
    SharedConnection, Tls,
};
use http_body_util::Full;
use tokio::time::timeout;
use tonic::body::Body;

use crate::grpc::caller::Caller;
use crate::grpc::methods;

/// How long connecting may take, as in etcd.
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// gRPC's shortest interval of pings. etcd closes connections that ping much more often.
const MIN_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// What a `--dial-keepalive-timeout` of zero means.
const FALLBACK_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// How the proxy reaches members.
pub(crate) struct Connector {
    pub(crate) dialer: Dialer,
    /// The proxy's client certificate and its file.
    certificate: Option<(ClientTls, PathBuf)>,
    /// The scheme of endpoints that have none.
    scheme: &'static str,
    keepalive: Keepalive,
}

impl Connector {
    pub(crate) async fn new(flags: &GrpcProxyFlags) -> Result<Connector, Error> {
        let settings = flags.member_tls.settings();
        if settings.as_ref().is_some_and(|tls| tls.server_verification == ServerVerification::Skip)
        {
            tracing::warn!(
                "--insecure-skip-tls-verify was given, this grpc proxy process skips authentication \
                 of etcd server TLS certificates. This option should be enabled only for testing \
                 purposes."
            );
        }
        let (scheme, cert_file, tls) = match settings {
            Some(settings) => ("https", settings.cert_file.clone(), Some(settings.client()?)),
            // Without system roots, only URLs with TLS are refused.
            None => ("http", None, Tls::default().client().ok()),
        };
        let given = |duration: Duration| (!duration.is_zero()).then_some(duration);
        let keepalive = Keepalive {
            interval: given(flags.dial_keepalive_time).map(|time| time.max(MIN_KEEPALIVE_INTERVAL)),
            timeout: given(flags.dial_keepalive_timeout).unwrap_or(FALLBACK_KEEPALIVE_TIMEOUT),
            while_idle: flags.permit_without_stream,
        };
        let certificate = tls.clone().zip(cert_file);
        let options = DialOptions { tls, connect_timeout: DIAL_TIMEOUT, ..DialOptions::default() };
        let dialer =
            Dialer::new(options).with_proxies(Proxies::from_env().for_grpc()).with_socket_names();
        let connector = Connector { dialer, certificate, scheme, keepalive };
        connector.check_certificate().await?;
        Ok(connector)
    }

    /// The URL of an endpoint, if it can be dialled.
    pub(crate) fn url(&self, endpoint: &str) -> Result<String, Error> {
        let url = match endpoint.contains("://") {
            true => endpoint.to_owned(),
            false => format!("{}://{endpoint}", self.scheme),
        };
        self.dialer.check_url(&url).map(|()| url)
    }

    /// Connects, and waits until the member responds. The kernel also accepts connections for a
    /// member that is starting or hangs.
    pub(crate) async fn connect(&self, url: &str) -> Result<SharedConnection, Error> {
        // The certificate may be replaced at any time.
        self.check_certificate().await?;
        let connection = self.dialer.shared_connection(url, self.keepalive).await?;
        self.check_certificate().await?;
        let body = Body::new(Full::new(with_prefix(&[])));
        let probe = connection.send(Caller::default().request(methods::HEALTH_CHECK, body));
        timeout(DIAL_TIMEOUT, probe).await.map_err(|_| Error::Exchange {
            url: url.to_owned(),
            reason: format!("no answer within {DIAL_TIMEOUT:?}"),
        })??;
        Ok(connection)
    }

    /// Refuses a certificate that names a user: every client without a token would be that user.
    async fn check_certificate(&self) -> Result<(), Error> {
        let Some((tls, file)) = &self.certificate else { return Ok(()) };
        let Some(name) = tls.common_name().await else { return Ok(()) };
        Err(Error::TlsSettings(format!(
            "cert has non empty Common Name ({name}): {}",
            file.display()
        )))
    }
}
