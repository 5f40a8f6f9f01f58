//! A client of kube-apiserver: JSON over HTTP/2 with TLS and a token.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Result, bail};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::client::tonic_connection::dial;

/// One connection.
pub(crate) struct KubernetesClient {
    sender: SendRequest<Full<Bytes>>,
    address: SocketAddr,
    token: String,
}

impl KubernetesClient {
    pub(crate) async fn open(
        address: SocketAddr,
        trusted: CertificateDer<'static>,
        token: &str,
    ) -> Result<KubernetesClient> {
        let stream = dial(address).await?;
        let mut roots = RootCertStore::empty();
        roots.add(trusted)?;
        let mut tls = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        tls.alpn_protocols = vec![b"h2".to_vec()];
        let stream = TlsConnector::from(Arc::new(tls)).connect(address.ip().into(), stream).await?;
        let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        // Senders get the error when the connection closes.
        tokio::spawn(connection);
        Ok(KubernetesClient { sender, address, token: token.to_owned() })
    }

    /// Returns the object that the server responds with.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        object: Option<&Value>,
    ) -> Result<Value> {
        let body = self.stream(method, path, object).await?.collect().await?;
        Ok(serde_json::from_slice(&body.to_bytes())?)
    }

    /// Returns the body of a successful response as soon as it begins.
    pub(crate) async fn stream(
        &self,
        method: Method,
        path: &str,
        object: Option<&Value>,
    ) -> Result<Incoming> {
        let request = Request::builder()
            .method(&method)
            .uri(format!("https://{}{path}", self.address))
            .header(AUTHORIZATION, format!("Bearer {}", self.token))
            .header(CONTENT_TYPE, "application/json")
            .body(Full::from(object.map(Value::to_string).unwrap_or_default()))?;
        let (head, body) = self.sender.clone().send_request(request).await?.into_parts();
        if !head.status.is_success() {
            let reason = body.collect().await?.to_bytes();
            bail!("{method} {path}: {}: {}", head.status, String::from_utf8_lossy(&reason));
        }
        Ok(body)
    }
}
