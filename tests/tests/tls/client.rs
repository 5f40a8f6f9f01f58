//! A client with configurable TLS versions, cipher suites, ALPN and certificates.

use bytes::{BufMut, Bytes, BytesMut};
use etcd_proto::etcdserverpb::PutRequest;
use etcd_test_certificates::{Authority, Identity};
use etcd_tests::wait::PATIENCE;
use etcd_transport::AnyServer;
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CipherSuite, ClientConfig, RootCertStore, SupportedProtocolVersion};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::Builder;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// A client's TLS settings. Every call opens a new connection.
#[derive(Clone)]
pub(crate) struct TlsClient {
    roots: Option<Arc<RootCertStore>>,
    identity: Option<Identity>,
    alpn: Vec<Vec<u8>>,
    versions: Vec<&'static SupportedProtocolVersion>,
    suites: Vec<CipherSuite>,
}

impl TlsClient {
    /// Trusts `authority` and presents no certificate.
    pub(crate) fn trusting(authority: &Authority) -> TlsClient {
        let mut client = TlsClient::insecure();
        client.trust(&authority.file());
        client
    }

    /// Accepts any server certificate.
    pub(crate) fn insecure() -> TlsClient {
        TlsClient {
            roots: None,
            identity: None,
            alpn: Vec::new(),
            versions: rustls::ALL_VERSIONS.to_vec(),
            suites: Vec::new(),
        }
    }

    /// Trusts one more authority.
    pub(crate) fn trust(&mut self, file: &Path) {
        let mut roots = self.roots.as_deref().cloned().unwrap_or_else(RootCertStore::empty);
        let certificate = CertificateDer::from_pem_file(file).expect("a PEM file");
        roots.add(certificate).expect("an authority");
        self.roots = Some(Arc::new(roots));
    }

    pub(crate) fn with_identity(&self, identity: &Identity) -> TlsClient {
        TlsClient { identity: Some(identity.clone()), ..self.clone() }
    }

    pub(crate) fn with_alpn(&self, protocols: &[&str]) -> TlsClient {
        let alpn = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        TlsClient { alpn, ..self.clone() }
    }

    pub(crate) fn with_version(&self, version: &'static SupportedProtocolVersion) -> TlsClient {
        TlsClient { versions: vec![version], ..self.clone() }
    }

    pub(crate) fn with_suite(&self, suite: CipherSuite) -> TlsClient {
        TlsClient { suites: vec![suite], ..self.clone() }
    }

    /// Sends `GET path` over HTTP/1.1. Returns the local address and the response body.
    pub(crate) fn get_with_address(
        &self,
        port: u16,
        path: &str,
    ) -> (SocketAddr, Result<String, String>) {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.expect("a listener");
            let local_address = socket.local_addr().expect("an address");
            let name = ServerName::from(std::net::IpAddr::from(Ipv4Addr::LOCALHOST));
            let response = async { http_get(self.handshake(socket, name).await?, path).await };
            (local_address, with_timeout(response).await)
        })
    }

    /// Sends `GET path` over HTTP/1.1 and returns the response body.
    pub(crate) fn get(&self, port: u16, path: &str) -> Result<String, String> {
        self.get_with_address(port, path).1
    }

    /// Sends `GET path` over a Unix socket, with the server name `localhost`.
    pub(crate) fn get_over_unix_socket(&self, file: &Path, path: &str) -> Result<String, String> {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(with_timeout(async {
            let socket = UnixStream::connect(file).await.map_err(|error| error.to_string())?;
            let name = ServerName::try_from("localhost").expect("a name");
            http_get(self.handshake(socket, name).await?, path).await
        }))
    }

    /// Puts keys over gRPC, on one connection.
    pub(crate) fn put(&self, port: u16, keys: &[String]) -> Result<(), String> {
        let client = self.with_alpn(&["h2"]);
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(with_timeout(async {
            let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await;
            let socket = socket.map_err(|error| format!("connect: {error}"))?;
            let name = ServerName::from(std::net::IpAddr::from(Ipv4Addr::LOCALHOST));
            put_all(client.handshake(socket, name).await?, port, keys).await
        }))
    }

    async fn handshake<S>(
        &self,
        socket: S,
        name: ServerName<'static>,
    ) -> Result<TlsStream<S>, String>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let connector = TlsConnector::from(Arc::new(self.config()));
        connector.connect(name, socket).await.map_err(|error| format!("handshake: {error}"))
    }

    fn config(&self) -> ClientConfig {
        let mut provider = aws_lc_rs::default_provider();
        if !self.suites.is_empty() {
            provider.cipher_suites.retain(|suite| self.suites.contains(&suite.suite()));
        }
        let provider = Arc::new(provider);
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&self.versions)
            .expect("versions and suites that fit");
        let builder = match &self.roots {
            Some(roots) => builder.with_root_certificates(Arc::clone(roots)),
            None => {
                let any = Arc::new(AnyServer::new(provider));
                builder.dangerous().with_custom_certificate_verifier(any)
            }
        };
        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some(identity) => {
                let chain = CertificateDer::from_pem_file(&identity.certificate).expect("PEM");
                let key = PrivateKeyDer::from_pem_file(&identity.key).expect("PEM");
                // The key need not match the certificate.
                let key = aws_lc_rs::sign::any_supported_type(&key).expect("a key");
                let pair = SingleCertAndKey::from(CertifiedKey::new(vec![chain], key));
                builder.with_client_cert_resolver(Arc::new(pair))
            }
        };
        config.alpn_protocols.clone_from(&self.alpn);
        config.resumption = Resumption::disabled();
        config
    }
}

async fn with_timeout<T>(exchange: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    timeout(PATIENCE, exchange).await.unwrap_or_else(|_| Err("timed out".to_owned()))
}

async fn http_get<S>(mut stream: TlsStream<S>, path: &str) -> Result<String, String>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let request = format!("GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n");
    // A rejected client may only see the error when it reads.
    let _ = stream.write_all(request.as_bytes()).await;
    let mut response = Vec::new();
    let read = stream.read_to_end(&mut response).await;
    let response = String::from_utf8_lossy(&response).into_owned();
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.starts_with("HTTP/1.1 200") => Ok(body.to_owned()),
        _ => Err(format!("unexpected response {response:?}, {:?}", read.err())),
    }
}

async fn put_all<S>(stream: TlsStream<S>, port: u16, keys: &[String]) -> Result<(), String>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let failed = |error: hyper::Error| format!("HTTP/2: {error}");
    let connected = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
    let (mut sender, connection) = connected.map_err(failed)?;
    tokio::spawn(connection);
    for key in keys {
        let key = Bytes::from(key.clone());
        let message = PutRequest { value: key.clone(), key, ..PutRequest::default() };
        let message = message.encode_to_vec();
        let mut frame = BytesMut::new();
        frame.put_u8(0);
        frame.put_u32(u32::try_from(message.len()).expect("a short message"));
        frame.put_slice(&message);
        let request = Request::post(format!("https://127.0.0.1:{port}/etcdserverpb.KV/Put"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Full::new(frame.freeze()))
            .expect("a request");
        sender.ready().await.map_err(failed)?;
        let (head, body) = sender.send_request(request).await.map_err(failed)?.into_parts();
        let body = body.collect().await.map_err(failed)?;
        let trailers = body.trailers().cloned().unwrap_or_default();
        let status = trailers.get("grpc-status").or_else(|| head.headers.get("grpc-status"));
        if status.is_none_or(|status| status != "0") {
            return Err(format!("put: {status:?} {:?}", trailers.get("grpc-message")));
        }
    }
    Ok(())
}
