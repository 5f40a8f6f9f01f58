//! The audit log has the requests that its policy selects, survives what happens to its file, and delays nothing.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_proto::etcdserverpb::{self as pb, request_op::Request};
use etcd_tests::cluster::eventually;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Client, Member, Scrape, Signal, http_client};
use serde_json::{Value, json};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(60);

/// The complete lines of a log.
pub(crate) fn lines(path: &Path) -> Vec<Value> {
    let text = fs::read_to_string(path).unwrap_or_default();
    let complete = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    complete.map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn prepare() -> Option<(TempDir, Member, PathBuf)> {
    let home = TempDir::with_prefix("etcd-test-").expect("a directory");
    let (mut member, path) = (Member::standalone(home.path()), home.path().join("audit.log"));
    member.set_flag("--audit-log", &path.display().to_string());
    server_is_ours().then_some((home, member, path))
}

/// Makes a request whose line has 400 kB.
fn write_long_line(client: &Client) {
    let delete = pb::DeleteRangeRequest { key: vec![1; 512].into(), ..Default::default() };
    let failure = vec![pb::RequestOp { request: Some(Request::RequestDeleteRange(delete)) }; 128];
    client.txn(pb::TxnRequest { failure, ..Default::default() }).expect("a txn");
}

fn dropped(member: &Member) -> u64 {
    Scrape::of(&member.client_url).value("etcd_audit_dropped_lines_total") as u64
}

#[test]
fn grpc_and_json_are_logged_alike_and_reads_only_by_prefix() {
    let Some((_home, mut member, path)) = prepare() else { return };
    member.set_flag("--audit-prefixes", "/secret/");
    let client = member.start_serving();
    let post = |path: &str, body: Value| {
        let url = format!("{}/v3/{path}", member.client_url);
        let response = http_client::send("POST", &url, &[], body.to_string().as_bytes());
        assert_eq!(response.expect("a response").status, 200);
    };
    client.put("a\n\x1b", "value").expect("a put");
    client.get_prefix("a").expect("a range");
    client.get_prefix("/").expect("a range");
    client.grant(0x2a, 600).expect("a lease");
    post("lock/lock", json!({"name": "bA==", "lease": 0x2a}));
    post("kv/txn", json!({"success": [{"request_put": {"key": "Yg==", "value": "Yg=="}}]}));
    post("kv/txn", json!({"success": [{"request_range": {"key": "Yg=="}}]}));
    client.revoke(7).expect_err("no such lease");
    client.defragment().expect("a defragmentation");
    member.stop(Signal::TERM);
    let mut found = lines(&path);
    for line in found.iter_mut().flat_map(Value::as_object_mut) {
        assert!(line.remove("time").is_some());
        assert!(line.remove("address").is_some_and(|it| it.to_string().contains("127.0.0.1:")));
    }
    let expected = json!([
        {"operation": "Put", "ranges": [{"action": "put", "key": "a\n\x1b"}], "revision": 2, "result": "OK"},
        {"operation": "Range", "ranges": [{"action": "read", "key": "/", "end": "0"}], "result": "OK"},
        {"operation": "LeaseGrant", "lease": "2a", "result": "OK"},
        {"operation": "Lock", "ranges": [{"action": "put", "key": "l/", "end": "l0"}], "revision": 3, "result": "OK"},
        {"operation": "Txn", "ranges": [{"action": "put", "key": "b"}], "revision": 4, "succeeded": true, "result": "OK"},
        {"operation": "LeaseRevoke", "lease": "7", "result": "NotFound", "error": "etcdserver: requested lease not found"},
        {"operation": "Defragment", "result": "OK"},
    ]);
    assert_eq!(Value::from(found), expected);
}

#[test]
fn the_log_is_rotated_and_comes_back_when_it_is_moved_deleted_or_blocked() {
    let Some((home, mut member, path)) = prepare() else { return };
    member.set_flag("--audit-log-max-megabytes", "1");
    let client = member.start_serving();
    let put = || {
        let revision = client.put("k", "v").expect("a put");
        eventually(PATIENCE, "the line", || {
            lines(&path).pop().filter(|it| it["revision"] == revision)
        });
    };
    (0..5).for_each(|_| write_long_line(&client));
    put();
    let files = fs::read_dir(home.path()).expect("a directory").flatten();
    let rotated = files.filter(|it| it.file_name().to_string_lossy().starts_with("audit-"));
    assert_eq!(rotated.map(|it| lines(&it.path()).len()).collect::<Vec<_>>(), [2, 2]);
    fs::rename(&path, home.path().join("moved")).expect("moved");
    put();
    fs::remove_file(&path).expect("removed");
    put();
    fs::remove_file(&path).and_then(|()| fs::create_dir(&path)).expect("blocked");
    client.put("k", "v").expect("a put");
    eventually(PATIENCE, "the metric", || (dropped(&member) == 1).then_some(()));
    fs::remove_dir(&path).expect("unblocked");
    assert_eq!(eventually(PATIENCE, "the count", || lines(&path).pop())["dropped"], 1);
}

#[test]
fn a_stalled_file_stops_no_request_and_every_lost_line_is_counted() {
    const REQUESTS: u64 = 25;
    let Some((_home, mut member, path)) = prepare() else { return };
    rustix::fs::mkfifoat(rustix::fs::CWD, &path, rustix::fs::Mode::RWXU).expect("a pipe");
    let pipe = fs::File::options().read(true).write(true).open(&path).expect("the pipe");
    let client = member.start_serving();
    (0..REQUESTS).for_each(|_| write_long_line(&client));
    assert!(dropped(&member) > 0);
    let (sender, received) = std::sync::mpsc::channel();
    std::thread::spawn(move || BufReader::new(pipe).lines().try_for_each(|line| sender.send(line)));
    let (mut written, mut reported) = (0, 0);
    while written + reported < REQUESTS {
        let line = received.recv_timeout(PATIENCE).expect("a line").expect("text");
        match serde_json::from_str::<Value>(&line).expect("JSON")["dropped"].as_u64() {
            Some(count) => reported += count,
            None => written += 1,
        }
    }
    assert_eq!((written + reported, reported), (REQUESTS, dropped(&member)));
}
