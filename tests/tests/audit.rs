//! The audit log has the requests that its policy selects, survives what happens to its file, and stops no request.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use etcd_proto::etcdserverpb::{self as pb, request_op::Request};
use etcd_tests::process::{server_is_ours, server_program};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Client, Member, Scrape, Signal, StalledDisk, VolatileDisk, http_client};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::{Value, json};
use tempfile::TempDir;

/// After this time a member takes the file for stalled, and responds without the line.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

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

/// Makes a request whose line has 56 kB.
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
    post("history/usage", json!({"key": "Lw==", "range_end": "MA=="}));
    client.grant(0x2a, 600).expect("a lease");
    post("lock/lock", json!({"name": "bA==", "lease": 0x2a}));
    post("kv/txn", json!({"success": [{"request_put": {"key": "Yg==", "value": "Yg=="}}]}));
    post("kv/txn", json!({"success": [{"request_range": {"key": "Yg=="}}]}));
    client.revoke(7).expect_err("no such lease");
    client.defragment().expect("a defragmentation");
    // A stopping member waits only two seconds for the writer of the log.
    eventually("the last line", || lines(&path).pop().filter(|it| it["operation"] == "Defragment"));
    member.stop(Signal::TERM);
    let mut found = lines(&path);
    for line in found.iter_mut().flat_map(Value::as_object_mut) {
        assert!(line.remove("time").is_some());
        assert!(line.remove("address").is_some_and(|it| it.to_string().contains("127.0.0.1:")));
    }
    let expected = json!([
        {"operation": "Put", "ranges": [{"action": "put", "key": "a\n\x1b"}], "revision": 2, "result": "OK"},
        {"operation": "Range", "ranges": [{"action": "read", "key": "/", "end": "0"}], "result": "OK"},
        {"operation": "Usage", "ranges": [{"action": "read", "key": "/", "end": "0"}], "result": "OK"},
        {"operation": "LeaseGrant", "lease": "2a", "result": "OK"},
        {"operation": "Lock", "ranges": [{"action": "put", "key": "l/", "end": "l0"}], "revision": 3, "result": "OK"},
        {"operation": "Txn", "ranges": [{"action": "put", "key": "b"}], "revision": 4, "succeeded": true, "result": "OK"},
        {"operation": "LeaseRevoke", "lease": "7", "result": "NotFound", "error": "etcdserver: requested lease not found"},
        {"operation": "Defragment", "result": "OK"},
    ]);
    assert_eq!(Value::from(found), expected);
}

#[test]
fn a_line_is_in_the_file_before_its_response() {
    let Some((_home, mut member, path)) = prepare() else { return };
    member.set_flag("--unsafe-no-fsync", "true");
    let client = member.start_serving();
    let mut last_written = Instant::now();
    for _ in 0..200 {
        let revision = client.put("k", "v").expect("a put");
        let now = Instant::now();
        if lines(&path).iter().any(|line| line["revision"] == revision) {
            last_written = now;
        } else {
            assert!(last_written.elapsed() >= STALL_TIMEOUT, "revision {revision} has no line");
        }
    }
}

#[test]
fn the_line_of_an_acknowledged_put_survives_a_power_cut() {
    let Some((home, mut member, _)) = prepare() else { return };
    let disk = VolatileDisk::under(&mut member, home.path());
    let path = member.data_dir.with_file_name("audit.log");
    member.set_flag("--audit-log", &path.display().to_string());
    // Only the first put of a process cannot meet a stall that began before it.
    let revision = eventually("a first put without a stall", || {
        let (client, started) = (member.start_serving(), Instant::now());
        let revision = client.put("k", "v").expect("a put");
        let is_in_time = started.elapsed() < STALL_TIMEOUT;
        member.kill();
        is_in_time.then_some(revision)
    });
    disk.cut_power();
    disk.restore_power();
    assert!(lines(&path).iter().any(|line| line["revision"] == revision));
}

#[test]
fn lines_reach_the_file_while_its_sync_hangs_and_early_responses_are_counted() {
    let Some((home, mut member, path)) = prepare() else { return };
    let disk = StalledDisk::under(&mut member, home.path());
    member.set_flag("--audit-prefixes", "/secret/");
    let client = member.start_serving();
    let held = Instant::now();
    disk.hold();
    for count in 1..=3 {
        client.get_prefix("/secret/").expect("a range");
        assert!(held.elapsed() >= STALL_TIMEOUT, "the first response waits for the sync");
        eventually("the line", || (lines(&path).len() == count).then_some(()));
    }
    eventually("a sync", || disk.has_blocked_sync().then_some(()));
    let early_responses =
        || Scrape::of(&member.client_url).value("etcd_audit_early_responses_total");
    assert_eq!(early_responses(), 3.0);
    disk.release();
    eventually("a response that waits for its line again", || {
        let before = early_responses();
        client.get_prefix("/secret/").expect("a range");
        (early_responses() == before).then_some(())
    });
}

#[test]
fn half_a_line_of_an_earlier_process_is_ended_and_counted() {
    let Some((_home, mut member, path)) = prepare() else { return };
    for (earlier, lost) in [("", 0), ("{}\n", 0), ("{}\n{\"time\":\"20", 1)] {
        fs::write(&path, earlier).expect("a file");
        member.start_serving().put("k", "v").expect("a put");
        let text = eventually("the line", || {
            fs::read_to_string(&path).ok().filter(|it| it.contains("Put") && it.ends_with('\n'))
        });
        let broken = text.lines().filter(|line| serde_json::from_str::<Value>(line).is_err());
        assert_eq!(Vec::from_iter(broken), Vec::from_iter(earlier.lines().skip(1)), "{text}");
        assert_eq!(dropped(&member), lost);
        member.kill();
    }
}

#[test]
fn the_log_is_rotated_and_comes_back_when_it_is_moved_deleted_or_blocked() {
    let Some((home, mut member, path)) = prepare() else { return };
    member.set_flag("--audit-log-max-megabytes", "1");
    let client = member.start_serving();
    let put = || {
        let revision = client.put("k", "v").expect("a put");
        eventually("the line", || lines(&path).pop().filter(|it| it["revision"] == revision));
    };
    (0..45).for_each(|_| write_long_line(&client));
    put();
    let files = fs::read_dir(home.path()).expect("a directory").flatten();
    let rotated = files.filter(|it| it.file_name().to_string_lossy().starts_with("audit-"));
    let rotated = Vec::from_iter(
        rotated.map(|it| (it.metadata().expect("a file").len(), lines(&it.path()).len())),
    );
    assert!(
        rotated.len() == 2 && rotated.iter().all(|(bytes, _)| *bytes <= 1 << 20),
        "{rotated:?}"
    );
    assert_eq!(rotated[0].1 + rotated[1].1 + lines(&path).len(), 46);
    fs::rename(&path, home.path().join("moved")).expect("moved");
    put();
    fs::remove_file(&path).expect("removed");
    put();
    fs::remove_file(&path).and_then(|()| fs::create_dir(&path)).expect("blocked");
    client.put("k", "v").expect("a put");
    eventually("the metric", || (dropped(&member) == 1).then_some(()));
    fs::remove_dir(&path).expect("unblocked");
    assert_eq!(eventually("the count", || lines(&path).pop())["dropped"], 1);
}

#[test]
fn a_pipe_without_a_reader_stops_no_request_and_every_lost_line_is_counted() {
    const REQUESTS: u64 = 170;
    let Some((_home, mut member, path)) = prepare() else { return };
    rustix::fs::mkfifoat(rustix::fs::CWD, &path, rustix::fs::Mode::RWXU).expect("a pipe");
    let client = member.start_serving();
    (0..REQUESTS).for_each(|_| write_long_line(&client));
    assert!(dropped(&member) > 0);
    let pipe = fs::File::open(&path).expect("the pipe");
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

#[test]
fn unknown_callers_are_summed_up_and_a_lease_names_its_audited_keys() {
    const REQUESTS: u64 = 200;
    let Some((_home, mut member, _)) = prepare() else { return };
    for (flag, value) in [("log", "stderr"), ("events", "denied"), ("prefixes", "/secret/*")] {
        member.set_flag(&format!("--audit-{flag}"), value);
    }
    let client = member.start_serving();
    client.grant(7, 600).and_then(|_| client.put_leased("/secret/a", "", 7)).expect("a key");
    client.revoke(7).expect("a revocation");
    client
        .add_user("root", "secret")
        .and_then(|()| client.grant_role("root", "root"))
        .expect("root");
    client.enable_auth().expect("authentication");
    let compare = vec![pb::Compare { key: vec![1; 512].into(), ..Default::default() }; 128];
    for _ in 0..REQUESTS {
        client
            .txn(pb::TxnRequest { compare: compare.clone(), ..Default::default() })
            .expect_err("no user");
    }
    member.process().signal(Signal::TERM);
    let mut process = member.take_process();
    process.wait_for_exit();
    process.wait_for_line("\"repeated\"");
    let found = process.lines().into_iter().filter(|it| it.starts_with("{\"time\""));
    let found = Vec::from_iter(found.map(|it| serde_json::from_str::<Value>(&it).expect("JSON")));
    assert_eq!(
        [&found[1]["operation"], &found[1]["ranges"][0]["key"]],
        ["LeaseRevoke", "/secret/a"]
    );
    let counts = found[2..].iter().map(|line| line["repeated"].as_u64().unwrap_or(1));
    assert_eq!(counts.sum::<u64>(), REQUESTS);
    assert!(Value::from(found).to_string().len() < 100_000);
}

#[test]
fn the_last_lines_are_written_after_a_fatal_error() {
    let Some((_home, mut member, _)) = prepare() else { return };
    member.set_flag("--audit-log", "stderr");
    member.set_flag("--audit-events", "denied");
    // With this signal ignored, a write beyond the limit of a file's size is an error.
    let script = format!(r#"trap '' XFSZ; exec '{}' "$@""#, server_program().display());
    member.arguments.splice(..0, ["-c".to_owned(), script, "sh".to_owned()]);
    member.program = Some("sh".into());
    let client = member.start_serving();
    client.add_user("root", "secret").expect("a user");
    client.grant_role("root", "root").and_then(|()| client.enable_auth()).expect("authentication");
    // Their sum is written after a minute, or at the end.
    for _ in 0..30 {
        client.get_prefix("a").expect_err("no user");
    }
    let mut process = member.take_process();
    let pid = Pid::from_raw(process.id().try_into().expect("an id"));
    prlimit(pid, Resource::Fsize, Rlimit { current: Some(0), maximum: None }).expect("a limit");
    // A login writes to the Raft log.
    let login = br#"{"name": "root", "password": "secret"}"#;
    http_client::send("POST", &format!("{}/v3/auth/authenticate", member.client_url), &[], login);
    assert_eq!(process.wait_for_exit().code(), Some(1));
    process.wait_for_line("\"repeated\"");
}
