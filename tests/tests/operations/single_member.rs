//! The log, signals, URLs and HTTP endpoints of one member.

use super::log_reader::{id, lines, wait_for};
use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Etcdctl, Fixture, Member, RawClient, Release, Scrape, Signal, http_client};
use flate2::read::GzDecoder;
use prost::Message as _;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

fn get(member: &Member, path: &str) -> http_client::Response {
    http_client::request("GET", &format!("{}{path}", member.client_url), &[]).expect("a response")
}

/// Sends bytes on a new connection.
fn send(member: &Member, bytes: &[u8]) -> TcpStream {
    let address = member.client_url.trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).expect("the member listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a time limit");
    stream.write_all(bytes).expect("sent");
    stream
}

#[test]
fn a_slow_read_is_logged_with_its_range_and_its_client() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--warning-apply-duration=1ns", "--bcrypt-cost=4"]);
    let client = member.client();
    client.put("key", "somevalue").expect("served");
    let range = |end: &'static str| pb::RangeRequest {
        key: "a".into(),
        range_end: end.into(),
        ..Default::default()
    };
    client.range(range("unary-end")).expect("served");
    let request = Some(pb::request_op::Request::RequestRange(range("txn-end")));
    client
        .txn(pb::TxnRequest { success: vec![pb::RequestOp { request }], ..Default::default() })
        .expect("served");
    let mut cases = vec![("read-only range ", "unary-end"), ("read-only txn ", "txn-end")];
    if server_is_ours() {
        let message = range("stream-end").encode_to_vec();
        let outcome = RawClient::connect(&member.client_url).call("KV/RangeStream", &message);
        assert_eq!(outcome.to_string(), "OK");
        cases.push(("read-only range ", "stream-end"));
    }
    for (prefix, end) in cases {
        let line = wait_for(
            &member,
            &["apply request took too long", end, "range_response_count:1", "size:"],
        );
        assert_eq!(line["prefix"], prefix);
        let remote = line["remote"].as_str().unwrap_or_default();
        assert_eq!(remote.starts_with("127.0.0.1:"), server_is_ours(), "{line}");
    }
    assert!(lines(&member, &["somevalue"]).is_empty());
    if server_is_ours() {
        client.add_user("root", "secret").expect("served");
        client.grant_role("root", "root").expect("served");
        client.enable_auth().expect("served");
        let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
        etcdctl.succeed(&["get", "a", "user-end", "--user=root:secret"]);
        assert_eq!(wait_for(&member, &["apply request took too long", "user-end"])["user"], "root");
    }
}

#[test]
fn compactions_and_defragmentations_are_logged() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--bootstrap-defrag-threshold-megabytes=2"]);
    let line = wait_for(&member, &["Skipping defragmentation"]);
    assert_eq!(line["bootstrap-defrag-threshold-bytes"], 2 << 20);
    let client = member.client();
    let revision = client.put("key", "value").expect("served");
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("served");
    assert_eq!(wait_for(&member, &["finished scheduled compaction"])["compact-revision"], revision);
    client.defragment().expect("served");
    wait_for(&member, &["\"finished defragment\""]);
}

#[test]
fn unused_signals_are_ignored() {
    let fixture = Fixture::new();
    let mut member = fixture.start(&[]);
    for signal in [Signal::USR1, Signal::USR2, Signal::ALARM] {
        member.process().signal(signal);
        member.client().put("key", "value").expect("the member still runs");
    }
    member.stop(Signal::TERM);
}

#[test]
fn urls_may_end_in_a_comment_and_give_etcds_member_id() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    for argument in member.arguments.iter_mut().filter(|argument| argument.contains("http://")) {
        // What systemd makes of `NAME="URL"  # comment`.
        argument.push_str("# this machine's\t(ü)");
    }
    let [ours, etcds] = [None, Some(Release::V3_7.server())].map(|program| {
        member.program = program;
        let listed = member.start_serving().members().expect("served").members;
        let id = id(&member);
        member.stop(Signal::KILL);
        member.delete_data();
        (id, listed)
    });
    assert_eq!(ours, etcds);
}

#[test]
fn the_build_is_in_the_first_line_in_the_version_and_in_a_metric() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let first = &lines(&member, &[])[0];
    let build = first["build-version"].as_str().expect("a version");
    assert!(get(&member, "/version").body.contains(&format!("\"build\":\"{build}\"")));
    let series = format!("etcd_build_info{{version=\"{build}\"}}");
    assert_eq!(Scrape::of(&member.client_url).value(&series), 1.0);
}

#[test]
fn excluded_checks_are_percent_decoded() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let (action, alarm) =
        (pb::alarm_request::AlarmAction::Activate as i32, pb::AlarmType::Corrupt as i32);
    member.client().alarm(pb::AlarmRequest { action, member_id: 1, alarm }).expect("raised");
    for (path, check) in [("/health", "%43ORRUPT"), ("/readyz", "data%5Fcorruption")] {
        assert_eq!(get(&member, path).status, 503);
        assert_eq!(get(&member, &format!("{path}?exclude={check}")).status, 200, "{path}");
    }
    if server_is_ours() {
        assert_eq!(wait_for(&member, &["alarm raised"])["alarm"], "CORRUPT");
    }
}

#[test]
fn metrics_are_compressed_for_clients_that_accept_it() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    for (accepted, is_compressed) in
        [("gzip", true), ("br, gzip; q=0.5", true), ("gzip;q=0", false), ("br", false)]
    {
        let request = format!("GET /metrics HTTP/1.0\r\nAccept-Encoding: {accepted}\r\n\r\n");
        let mut response = Vec::new();
        send(&member, request.as_bytes()).read_to_end(&mut response).expect("a response");
        let end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").expect("a head");
        let (head, body) = response.split_at(end + 4);
        let head = String::from_utf8_lossy(head).to_lowercase();
        assert_eq!(head.contains("content-encoding: gzip"), is_compressed, "{accepted}");
        let text = match is_compressed {
            true => std::io::read_to_string(GzDecoder::new(body)),
            false => std::io::read_to_string(body),
        };
        assert!(Scrape::read(&text.expect("text")).has("etcd_server_has_leader"));
    }
}

#[test]
fn the_announced_limit_of_streams_fits_a_signed_number() {
    // etcd announces it only with TLS.
    if !server_is_ours() {
        return;
    }
    assert_announced_streams(&["--memory-limit=200000GiB"], i32::MAX);
    assert_announced_streams(&["--memory-limit=1GiB"], 131_072);
    assert_announced_streams(&["--memory-limit=1GiB", "--max-concurrent-streams=50000"], 50_000);
}

#[track_caller]
fn assert_announced_streams(flags: &[&str], streams: i32) {
    let fixture = Fixture::new();
    let member = fixture.start(flags);
    let mut stream = send(&member, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0");
    let mut head = [0; 9];
    stream.read_exact(&mut head).expect("a SETTINGS frame");
    let mut settings = vec![0; head[2].into()];
    stream.read_exact(&mut settings).expect("its settings");
    assert!(
        settings.chunks(6).any(|it| it[..2] == [0, 3] && it[2..] == streams.to_be_bytes()),
        "{settings:?}"
    );
}

#[test]
fn a_wildcard_in_the_limits_file_is_warned_of() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let file = fixture.home().join("limits.yaml");
    std::fs::write(&file, "prefixes: {/a/*: {max-keys: 1}, /b/: {max-keys: 1}}").expect("written");
    let member = fixture.start(&[&format!("--limits-file={}", file.display())]);
    assert_eq!(wait_for(&member, &["no wildcards"])["names"], serde_json::json!(["/a/*"]));
}
