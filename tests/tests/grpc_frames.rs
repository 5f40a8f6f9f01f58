//! Where gRPC leaves a choice, a member and the proxy send what etcd sends, since clients rely on that.

use std::io::Read as _;

use etcd_proto::etcdserverpb::RangeResponse;
use etcd_proto::grpc_framing::{only_message, with_prefix};
use etcd_tests::process::server_is_ours;
use etcd_tests::raw_client::{Call, Outcome, RawClient};
use etcd_tests::{Cluster, wire};
use flate2::read::GzDecoder;
use http::HeaderMap;
use prost::Message as _;

use crate::proxies::setup::{grpc_proxy, single};

const MESSAGES: usize = 200;

fn at_member_and_proxy(check: impl Fn(&Cluster, &RawClient)) {
    let cluster = single();
    check(&cluster, &RawClient::connect(&cluster.members[0].client_url));
    if server_is_ours() {
        let proxy = grpc_proxy(&cluster, &[]);
        check(&cluster, &RawClient::connect(&proxy.client_url));
    }
}

fn create_watcher() -> Vec<u8> {
    wire::bytes(1, &wire::bytes(1, b"k"))
}

fn streams() -> [(&'static str, Vec<u8>); 2] {
    [("Watch/Watch", create_watcher()), ("Lease/LeaseKeepAlive", wire::number(1, 5))]
}

fn fields(headers: &HeaderMap) -> Vec<String> {
    let fields = headers.iter().filter(|(name, _)| name.as_str().starts_with("grpc-"));
    fields.map(|(name, value)| format!("{name}: {}", value.to_str().expect("ASCII"))).collect()
}

#[test]
fn each_message_of_a_stream_has_its_own_frame() {
    at_member_and_proxy(|cluster, client| {
        for (method, request) in streams() {
            let call = Call::new(method).bytes(&with_prefix(&request).repeat(MESSAGES));
            let (_, mut frames) = client.frames(call.unfinished()).expect("a response");
            let mut check_frames = || {
                for _ in 0..MESSAGES {
                    let data = frames.next().expect("a frame").into_data().expect("data");
                    assert!(only_message(&data).is_some(), "{method}: {} bytes", data.len());
                }
            };
            check_frames();
            if method == "Watch/Watch" {
                cluster.members[0].client().put("k", "v").expect("a put");
                check_frames();
            }
        }
    });
}

#[test]
fn a_status_has_its_code_and_then_its_text_with_plain_spaces() {
    at_member_and_proxy(|_, client| {
        let range = Call::new("KV/Range").message(&wire::bytes(1, b"k"));
        for call in [range, Call::new("Maintenance/Snapshot").message(&[])] {
            let (_, frames) = client.frames(call).expect("a response");
            let trailers = frames.last().expect("a frame").into_trailers().expect("trailers");
            assert_eq!(fields(&trailers), ["grpc-status: 0", "grpc-message: "]);
        }
        let (headers, _) = client.frames(Call::new("KV/Range").message(&[])).expect("a response");
        let refusal = ["grpc-status: 3", "grpc-message: etcdserver: key is not provided"];
        assert_eq!(fields(&headers), refusal);
    });
}

#[test]
fn a_stream_has_no_headers_before_its_first_message_and_ends_at_its_deadline() {
    // etcd resets the stream, unless its status is quicker.
    let is_late = |status: Option<HeaderMap>| {
        status.map_or(!server_is_ours(), |it| it.get("grpc-status").is_some_and(|it| it == "4"))
    };
    at_member_and_proxy(|_, client| {
        for (method, request) in streams() {
            let call = Call::new(method).header("grpc-timeout", b"300m").unfinished();
            assert!(is_late(client.frames(call.clone()).map(|(headers, _)| headers)), "{method}");
            let status = client.frames(call.message(&request)).and_then(|(headers, frames)| {
                frames.last().map_or(Some(headers), |last| last.into_trailers().ok())
            });
            assert!(is_late(status), "{method}");
        }
    });
}

#[test]
fn a_request_in_gzip_gets_its_response_in_gzip() {
    at_member_and_proxy(|cluster, client| {
        // The largest value is sent in pages.
        for (key, len) in [1, 100_000, 1_400_000].into_iter().enumerate() {
            let value = "v".repeat(len);
            cluster.members[0].client().put(&key.to_string(), &value).expect("a put");
            let range = wire::bytes(1, key.to_string().as_bytes());
            let call = Call::new("KV/Range").header("grpc-encoding", b"gzip").message(&range);
            let (headers, frames) = client.frames(call).expect("a response");
            assert_eq!(fields(&headers), ["grpc-encoding: gzip"]);
            let body = Vec::from_iter(frames.filter_map(|it| it.into_data().ok()).flatten());
            assert_eq!(body[0], 1, "the flag of a compressed message");
            let mut message = Vec::new();
            GzDecoder::new(&body[5..]).read_to_end(&mut message).expect("gzip");
            let response = RangeResponse::decode(&message[..]).expect("a response");
            assert!(response.kvs[0].value == value.as_bytes());
        }
        let renewals = with_prefix(&wire::number(1, 5)).repeat(MESSAGES);
        let call = Call::new("Lease/LeaseKeepAlive").header("grpc-encoding", b"gzip");
        let Outcome::Ok(messages) = client.send(call.bytes(&renewals)) else { panic!("an error") };
        assert_eq!(messages.len(), MESSAGES);
        assert!(messages.iter().all(|message| message.starts_with(b"\x1f\x8b")));
    });
}
