//! The gateway over TLS, with HTTP/1.1 and HTTP/2. Client certificates authenticate no user there.

use std::sync::Arc;

use bytes::Bytes;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Certificates, Cluster, ClusterConfig, http_client};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const H1: &[u8] = b"http/1.1";
const H2: &[u8] = b"h2";
/// The common name of the client certificate.
const CLIENT_NAME: &str = "etcd client";
const RANGE: (&str, &str) = ("kv/range", r#"{"key":"YQ=="}"#);

/// Adds the user `root`, enables authentication, and returns a token for root.
pub(crate) fn enable_auth(url: &str) -> String {
    let post = |path: &str, body: &str| {
        let response =
            http_client::send("POST", &format!("{url}/v3/auth/{path}"), &[], body.as_bytes());
        let response = response.expect("a response");
        assert_eq!(response.status, 200, "{path}: {}", response.body);
        response.body
    };
    post("user/add", "{\"name\":\"root\",\"password\":\"secret\"}");
    post("role/add", "{\"name\":\"root\"}");
    post("user/grant", "{\"user\":\"root\",\"role\":\"root\"}");
    post("enable", "{}");
    let response = post("authenticate", "{\"name\":\"root\",\"password\":\"secret\"}");
    let response: serde_json::Value = serde_json::from_str(&response).expect("JSON");
    response["token"].as_str().expect("a token").to_owned()
}

fn client_config(certificates: &Certificates, protocol: &[u8]) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&certificates.ca).expect("PEM")).expect("an authority");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.expect("versions").with_root_certificates(roots);
    let certificate = CertificateDer::from_pem_file(&certificates.client).expect("PEM");
    let key = PrivateKeyDer::from_pem_file(&certificates.client_key).expect("PEM");
    let mut config = config.with_client_auth_cert(vec![certificate], key).expect("they match");
    config.alpn_protocols = vec![protocol.to_vec()];
    config
}

/// Sends a request with the client certificate and `token`.
async fn post(
    cluster: &Cluster,
    protocol: &[u8],
    (path, body): (&str, &'static str),
    token: &str,
) -> (StatusCode, String) {
    let address = cluster.members[0].advertised_url.strip_prefix("https://").expect("TLS");
    let stream = TcpStream::connect(address).await.expect("the member listens");
    let config = client_config(super::certificates(cluster), protocol);
    let name = ServerName::try_from("127.0.0.1").expect("an address");
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.expect("TLS");
    let request = Request::post(format!("https://{address}/v3/{path}"))
        .header("host", address)
        .header("authorization", token)
        .body(Full::new(Bytes::from(body)))
        .expect("a request");
    let response = if protocol == H2 {
        let io = TokioIo::new(stream);
        let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), io);
        let (mut sender, connection) = handshake.await.expect("HTTP/2");
        tokio::spawn(connection);
        sender.send_request(request).await
    } else {
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.expect("HTTP/1.1");
        tokio::spawn(connection);
        sender.send_request(request).await
    };
    let (head, body) = response.expect("a response").into_parts();
    let body = body.collect().await.expect("the complete body").to_bytes();
    (head.status, String::from_utf8(body.to_vec()).expect("text"))
}

#[test]
fn a_certificate_with_a_common_name_needs_a_password_or_a_token_and_adds_no_right() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1).client_tls().flag("--bcrypt-cost=4"));
    let runtime = Runtime::new().expect("a runtime");
    let send = |protocol, request, token: &str| {
        runtime.block_on(async {
            timeout(PATIENCE, post(&cluster, protocol, request, token)).await.expect("no timeout")
        })
    };
    for protocol in [H1, H2] {
        let (status, body) = send(protocol, RANGE, "");
        assert_eq!(status, StatusCode::OK, "{body}");
        assert!(body.contains("\"revision\""), "{body}");
    }
    let client = cluster.members[0].client();
    client.add_user("ann", "secret").expect("a user");
    client.add_user(CLIENT_NAME, "secret").expect("a user");
    client.grant_role(CLIENT_NAME, "root").expect("a grant");
    let root_token = enable_auth(&cluster.members[0].client_url);
    let rejection = "CommonName of client sending a request against gateway will be ignored and \
                    not used as expected";
    for protocol in [H1, H2] {
        let (status, body) = send(protocol, RANGE, "");
        assert!(status == StatusCode::BAD_REQUEST && body.contains(rejection), "{status}: {body}");
        // etcd refuses these too, with plain text.
        if server_is_ours() {
            let error: serde_json::Value = serde_json::from_str(&body).expect("JSON");
            assert_eq!(error["message"], "etcdserver: user name is empty");
            assert_eq!(send(protocol, RANGE, &root_token).0, StatusCode::OK);
            assert_eq!(send(protocol, RANGE, "wrong").0, StatusCode::UNAUTHORIZED);
            let login = ("auth/authenticate", r#"{"name":"ann","password":"secret"}"#);
            let login: serde_json::Value =
                serde_json::from_str(&send(protocol, login, "").1).expect("JSON");
            let token = login["token"].as_str().expect("a token");
            assert_eq!(send(protocol, RANGE, token).0, StatusCode::FORBIDDEN);
        }
    }
}
