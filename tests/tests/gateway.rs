//! The JSON gateway returns the same responses as that of a real etcd.

use etcd_tests::process::server_is_ours;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Certificates, Cluster, ClusterConfig, Fixture, http_client, http_script, random};
use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;

mod framing;
mod tls;
mod websocket;

fn scripts_dir() -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "scripts", "http"].iter().collect()
}

/// Generates one test per script: `bad_bodies` runs `bad-bodies.txt`.
macro_rules! scripts {
    ($($name:ident)*) => {
        mod the_gateway_answers_like_etcd {
            $(
                #[test]
                fn $name() {
                    super::check(stringify!($name));
                }
            )*
        }

        const NAMES: &[&str] = &[$(stringify!($name)),*];
    };
}

fn check(name: &str) {
    http_script::check(&scripts_dir().join(name.replace('_', "-")).with_extension("txt"));
}

scripts! {
    auth
    bad_bodies
    cluster
    downgrade
    every_path
    headers
    kv
    leases
    locks
    maintenance
    members
    paths
    routes
    streams
}

#[test]
fn every_script_has_its_test() {
    let entries = fs::read_dir(scripts_dir()).expect("the scripts are there");
    let files = entries.map(|entry| entry.expect("an entry").path());
    let files: BTreeSet<String> = files
        .map(|file| file.file_stem().expect("a name").to_string_lossy().replace('-', "_"))
        .collect();
    let names: BTreeSet<String> = NAMES.iter().map(|&name| name.to_owned()).collect();
    assert_eq!(files, names);
}

fn range(url: &str) -> (u16, String) {
    let url = format!("{url}/v3/kv/range");
    let response = http_client::send("POST", &url, &[], b"{\"key\":\"YQ==\"}").expect("a response");
    (response.status, response.header("content-type").to_owned())
}

#[test]
fn a_disabled_gateway_returns_404() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1).flag("--enable-grpc-gateway=false"));
    let text = "text/plain; charset=utf-8".to_owned();
    assert_eq!(range(&cluster.members[0].client_url), (404, text));
}

#[test]
fn json_is_served_on_the_client_http_urls() {
    let url = format!("http://127.0.0.1:{}", etcd_tests::ports::free());
    let cluster = Cluster::start(
        &ClusterConfig::loopback(1).flag(&format!("--listen-client-http-urls={url}")),
    );
    assert_eq!(range(&url), (200, "application/json".to_owned()));
    let response = http_client::send(
        "POST",
        &format!("{}/v3/kv/range", cluster.members[0].client_url),
        &[],
        b"{}",
    );
    assert!(
        response.is_none_or(|response| response.status == 404),
        "the other port speaks gRPC only"
    );
}

/// Returns random bytes, random JSON characters or `good`, with up to three bytes mutated.
fn fuzzed_body(rng: &mut StdRng, good: &str) -> Vec<u8> {
    const JSON_BYTES: &[u8] = b"{}[]\",:\\u0123e+-.truefalsn \n";
    let mut body: Vec<u8> = match rng.random_range(0..3) {
        0 => (0..rng.random_range(0..100)).map(|_| rng.random()).collect(),
        1 => (0..60).map(|_| JSON_BYTES[rng.random_range(0..JSON_BYTES.len())]).collect(),
        _ => good.as_bytes().to_vec(),
    };
    for _ in 0..rng.random_range(0..4) {
        if !body.is_empty() {
            let at = rng.random_range(0..body.len());
            body[at] = rng.random();
        }
    }
    body
}

#[test]
fn every_fuzzed_request_gets_a_response() {
    /// Calls that are harmless however their bodies are mutated.
    const CALLS: &[(&str, &str)] = &[
        ("kv/range", "{\"key\":\"YQ==\",\"range_end\":\"Yg==\",\"limit\":\"5\",\"sort_order\":1}"),
        (
            "kv/txn",
            "{\"compare\":[{\"key\":\"YQ==\",\"version\":\"1\"}],\
             \"success\":[{\"request_put\":{\"key\":\"YQ==\"}}]}",
        ),
        ("lease/timetolive", "{\"ID\":\"5\",\"keys\":true}"),
        ("lease/keepalive", "{\"ID\":\"5\"}"),
        ("cluster/member/list", "{\"linearizable\":true}"),
        ("auth/user/get", "{\"name\":\"\\u0041\\ud83d\\ude00\"}"),
    ];
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let url = &cluster.members[0].client_url;
    let mut rng = random::rng();
    for round in 0..600 {
        let (path, good) = CALLS[round % CALLS.len()];
        let body = fuzzed_body(&mut rng, good);
        let shown = String::from_utf8_lossy(&body).into_owned();
        let response = http_client::send("POST", &format!("{url}/v3/{path}"), &[], &body);
        let response = response.unwrap_or_else(|| panic!("no answer to {path} {shown:?}"));
        assert!(matches!(response.status, 200 | 400 | 404), "{path} {shown:?}: {response:?}");
        // The gateway ignores everything after the first JSON value.
        let mut values = serde_json::Deserializer::from_slice(&body).into_iter::<Value>();
        if response.status == 400 && values.next().is_some_and(|value| value.is_err()) {
            assert!(response.body.contains("\"code\":3,"), "{path} {shown:?}: {response:?}");
        }
    }
    assert_eq!(range(url).0, 200);
}

#[test]
fn an_oversized_body_is_rejected_before_it_is_fully_read() {
    // A real etcd reads the entire body.
    if !server_is_ours() {
        return;
    }
    /// Four times the maximum size of a gRPC request.
    const MAX_BODY_BYTES: usize = 4 * (1_572_864 + (512 << 10));
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let address = member.client_url.strip_prefix("http://").expect("a plain URL");
    let mut stream = TcpStream::connect(address).expect("the member listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a time limit");
    // The client announces a much longer body than it sends.
    let head =
        format!("POST /v3/kv/put HTTP/1.1\r\nHost: {address}\r\nContent-Length: 268435456\r\n\r\n");
    stream.write_all(head.as_bytes()).expect("the request is sent");
    stream.write_all(&vec![b' '; MAX_BODY_BYTES + 1]).expect("the request is sent");
    let mut status = [0; 12];
    stream.read_exact(&mut status).expect("a response to the partial body");
    assert_eq!(str::from_utf8(&status), Ok("HTTP/1.1 429"));
}

#[test]
fn deeply_nested_txns_are_served_or_rejected_without_a_crash() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let url = format!("{}/v3/kv/txn", cluster.members[0].client_url);
    // The limit of 128 operations applies to all nesting levels together.
    for (depth, status) in [(20, 200), (127, 200), (3000, 400), (20_000, 400)] {
        let body = "{\"success\":[{\"request_txn\":".repeat(depth) + "{}" + &"}]}".repeat(depth);
        let response = http_client::send("POST", &url, &[], body.as_bytes()).expect("a response");
        assert_eq!(response.status, status, "{depth}: {response:?}");
    }
    assert_eq!(range(&cluster.members[0].client_url).0, 200);
}

fn certificates(cluster: &Cluster) -> &Certificates {
    cluster.certificates.as_ref().expect("the plan has TLS")
}
