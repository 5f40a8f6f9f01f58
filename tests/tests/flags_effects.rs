//! The observable effects of the flags for logging, memory locking, discovery and profiling.

use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Fixture, Member, Scrape, Signal, http_client, ports};
use serde_json::Value;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long to wait to confirm that something does not happen.
const QUIET_PERIOD: Duration = Duration::from_millis(300);

/// Parses a JSON log line.
fn fields(line: &str) -> Value {
    serde_json::from_str(line).expect("a line is JSON")
}

#[test]
fn a_slow_request_is_logged_with_its_key_but_not_its_value() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--warning-unary-request-duration=1ns"]);
    member.client().put("somekey", "somevalue").expect("the member serves");
    let line = member.process().wait_for_line("/etcdserverpb.KV/Put");
    assert!(!line.contains("somevalue"), "{line}");
    let line = fields(&line);
    assert_eq!(
        (line["level"].as_str(), line["msg"].as_str()),
        (Some("warn"), Some("request stats"))
    );
    assert_eq!(line["request count"], 1);
    assert_eq!(line["request size"], 20);
    assert!(
        line["request content"].as_str().is_some_and(|text| text.contains("somekey")),
        "{line}"
    );
    assert!(line["remote"].as_str().is_some_and(|text| text.starts_with("127.0.0.1:")), "{line}");
    for field in ["start time", "time spent"] {
        assert!(line[field].is_string(), "{field}: {line}");
    }
    member.client().members().expect("the member serves");
    let line = member.process().wait_for_line("/etcdserverpb.Cluster/MemberList");
    assert_eq!(fields(&line)["request count"], -1);
}

#[test]
fn a_fast_request_is_not_logged() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--warning-unary-request-duration=1h"]);
    member.client().put("k", "v").expect("the member serves");
    assert_eq!(member.process().find_line("request stats", QUIET_PERIOD), None);
}

#[test]
fn a_slow_apply_is_logged() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--warning-apply-duration=1ns"]);
    member.client().put("somekey", "somevalue").expect("the member serves");
    let line = member.process().wait_for_line("somekey");
    assert!(!line.contains("somevalue"), "{line}");
    let line = fields(&line);
    assert_eq!(line["msg"], "apply request took too long");
    assert_eq!((line["level"].as_str(), &line["expected-duration"]), (Some("warn"), &"1ns".into()));
    assert!(line["took"].is_string(), "{line}");
}

/// Returns the files in `directory` whose names have this prefix and suffix.
fn files(directory: &Path, start: &str, end: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let is_wanted = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with(start) && name.ends_with(end)
    };
    paths.filter(is_wanted).collect()
}

#[test]
fn a_full_log_file_is_rotated_and_compressed() {
    let fixture = Fixture::new();
    let log = fixture.home().join("member.log");
    fs::write(&log, vec![b'\n'; 1 << 20]).expect("a full file");
    let mut member = fixture.member(&[
        &format!("--log-outputs={}", log.display()),
        "--enable-log-rotation",
        "--log-rotation-config-json={\"maxsize\":1,\"maxbackups\":1,\"compress\":true}",
    ]);
    member.start();
    eventually("a compressed log file", || {
        (files(fixture.home(), "member-", ".log.gz").len() == 1).then_some(())
    });
    eventually("lines in the new file", || {
        let text = fs::read_to_string(&log).ok()?;
        text.contains("ready to serve client requests").then_some(())
    });
    member.stop(Signal::TERM);
}

#[test]
fn memory_mlock_locks_memory() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-mlock"]);
    let status = fs::read_to_string(format!("/proc/{}/status", member.process().id()));
    let status = status.expect("the process runs");
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:")).expect("a line");
    let kilobytes: u64 = locked.trim().trim_end_matches(" kB").parse().expect("a number");
    assert!(kilobytes > 0, "{locked}");
}

#[test]
fn flags_without_effect_are_logged_in_one_line_with_reasons() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--max-wals=7", "--backend-batch-limit=1"]);
    let line = fields(&member.process().wait_for_line("have no effect here"));
    for flag in ["max-wals", "backend-batch-limit"] {
        assert!(line[flag].as_str().is_some_and(|why| !why.is_empty()), "{flag}: {line}");
    }
}

#[test]
fn readiness_is_sent_to_an_abstract_socket() {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    let fixture = Fixture::new();
    let name = fixture.home().file_name().expect("a unique name").display().to_string();
    let address = SocketAddr::from_abstract_name(&name).expect("a short name");
    let socket = UnixDatagram::bind_addr(&address).expect("the name is free");
    socket.set_nonblocking(true).expect("a socket");
    let mut member = fixture.member(&[]);
    member.environment.push(("NOTIFY_SOCKET".to_owned(), format!("@{name}")));
    member.start_serving();
    let mut message = [0; 7];
    eventually("a notification", || socket.recv(&mut message).ok());
    assert_eq!(&message, b"READY=1");
}

#[test]
fn empty_token_options_count_as_not_given() {
    let fixture = Fixture::new();
    let key = fixture.home().join("key");
    std::fs::write(&key, "secret").expect("written");
    let key = key.display();
    fixture.start(&[&format!("--auth-token=jwt,sign-method=HS256,pub-key=,priv-key={key},ttl=")]);
}

/// Configures a member that finds its peers through the discovery `service`.
fn discovery_member(fixture: &Fixture, name: &str, service: &Member) -> Member {
    let mut member = fixture.member(&[]);
    name.clone_into(&mut member.name);
    for (url, port) in
        [(&mut member.client_url, ports::free()), (&mut member.peer_url, ports::free())]
    {
        *url = format!("http://127.0.0.1:{port}");
    }
    member.advertised_url.clone_from(&member.client_url);
    member.data_dir = fixture.home().join(format!("{name}.etcd"));
    member.arguments = vec![
        format!("--name={name}"),
        format!("--data-dir={}", member.data_dir.display()),
        format!("--listen-client-urls={}", member.client_url),
        format!("--advertise-client-urls={}", member.client_url),
        format!("--listen-peer-urls={}", member.peer_url),
        format!("--initial-advertise-peer-urls={}", member.peer_url),
        "--discovery-token=token".to_owned(),
        format!("--discovery-endpoints={}", service.client_url),
    ];
    member
}

#[test]
fn members_find_each_other_at_a_discovery_service() {
    let fixture = Fixture::new();
    let service = fixture.start(&[]);
    let mut early = discovery_member(&fixture, "early", &service);
    early.start();
    let status = early.take_process().wait_for_exit();
    assert_eq!(status.code(), Some(1), "the cluster size is not configured");
    let size = "/_etcd/registry/token/_config/size";
    service.client().put(size, "3").expect("the member serves");
    let mut members: Vec<Member> =
        ["a", "b", "c"].iter().map(|name| discovery_member(&fixture, name, &service)).collect();
    for member in &mut members[..2] {
        member.start();
    }
    assert!(members[0].stays_unready(QUIET_PERIOD), "one is missing");
    members[2].start();
    for member in &members {
        member.wait_until_ready();
    }
    let names = eventually("all names", || {
        let list = members[0].client().members().ok()?.members;
        let names: Vec<String> = list.into_iter().map(|member| member.name).collect();
        names.iter().all(|name| !name.is_empty()).then_some(names)
    });
    assert_eq!(names.len(), 3, "{names:?}");
    let mut late = discovery_member(&fixture, "late", &service);
    late.start();
    late.process().wait_for_line("discovery: cluster is full");
    assert_eq!(late.take_process().wait_for_exit().code(), Some(1));
    // A member that has data skips discovery.
    members[1].stop(Signal::TERM);
    members[1].start();
    members[1].wait_until_ready();
}

/// Returns a response body, which may be binary.
fn download(url: &str, path: &str) -> Vec<u8> {
    let address = url.strip_prefix("http://").expect("a plain URL");
    let mut stream = TcpStream::connect(address).expect("the member listens");
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").expect("the request is sent");
    let mut response = Vec::new();
    stream.read_to_end(&mut response).expect("a response");
    let body =
        response.windows(4).position(|end| end == b"\r\n\r\n").expect("the end of the headers");
    response.split_off(body + 4)
}

#[test]
fn enable_pprof_serves_a_cpu_profile() {
    let fixture = Fixture::new();
    let get = |member: &Member, path: &str| {
        http_client::request("GET", &format!("{}{path}", member.client_url), &[])
            .expect("a response")
    };
    let mut member = fixture.start(&[]);
    assert_eq!(get(&member, "/debug/pprof/cmdline").status, 404);
    let vars = get(&member, "/debug/vars");
    assert_eq!(vars.header("content-type"), "application/json; charset=utf-8");
    let vars: Value = serde_json::from_str(&vars.body).expect("JSON");
    assert!(vars["cmdline"].is_array() && vars["file_descriptor_limit"].is_number(), "{vars}");
    member.stop(Signal::TERM);

    member.arguments.push("--enable-pprof".to_owned());
    member.start();
    member.wait_until_ready();
    assert!(get(&member, "/debug/pprof/cmdline").body.contains("--enable-pprof"));
    let is_done = AtomicBool::new(false);
    let profile = std::thread::scope(|scope| {
        let busy = scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                member.client().put("k", "v").expect("the member serves");
            }
        });
        let profile = download(&member.client_url, "/debug/pprof/profile?seconds=1");
        is_done.store(true, Ordering::Relaxed);
        busy.join().expect("it serves all the time");
        profile
    });
    let mut bytes = Vec::new();
    let mut decoder = flate2::read::GzDecoder::new(&profile[..]);
    decoder.read_to_end(&mut bytes).expect("it is compressed");
    for text in ["samples", "cpu", "nanoseconds"] {
        let found = bytes.windows(text.len()).any(|part| part == text.as_bytes());
        assert!(found, "{text}");
    }
    // The profile contains this project's function names.
    let found = bytes.windows(4).any(|part| part == b"etcd");
    assert!(found, "no function is named");
}

#[test]
fn a_password_on_the_command_line_is_redacted() {
    // A real etcd shows it.
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let flags = ["--enable-pprof", "--discovery-user=me:word-a", "--discovery-password=word-b"];
    let member = fixture.start(&flags);
    let mut shown = vec![member.process().lines().join("\n")];
    for path in ["/debug/vars", "/debug/pprof/cmdline"] {
        let response = http_client::request("GET", &format!("{}{path}", member.client_url), &[]);
        shown.push(response.expect("a response").body);
    }
    for text in shown {
        assert!(text.contains("discovery-password") && text.contains("***"), "{text}");
        assert!(!text.contains("word-a") && !text.contains("word-b"), "{text}");
    }
}

#[test]
fn a_heap_profile_names_the_allocating_functions() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--enable-pprof"]);
    let client = member.client();
    for number in 0..2000 {
        client.put(&format!("k{number}"), &"v".repeat(2000)).expect("a put");
    }
    let heap =
        http_client::request("HEAD", &format!("{}/debug/pprof/heap", member.client_url), &[]);
    if heap.expect("a response").status == 501 {
        assert!(server_is_ours(), "etcd always has it");
        let reason = download(&member.client_url, "/debug/pprof/heap");
        assert!(reason.starts_with(b"heap: the allocator does not sample"), "it says why");
        check_go_only_profiles_rejected(&member);
        return;
    }
    let profile = download(&member.client_url, "/debug/pprof/heap");
    let mut bytes = Vec::new();
    let mut decoder = flate2::read::GzDecoder::new(&profile[..]);
    decoder.read_to_end(&mut bytes).expect("it is compressed");
    for text in ["inuse_space", "bytes", "etcd"] {
        let found = bytes.windows(text.len()).any(|part| part == text.as_bytes());
        assert!(found, "{text}");
    }
    if server_is_ours() {
        check_go_only_profiles_rejected(&member);
    }
}

/// Checks that profiles specific to the Go runtime return 501 with a reason.
#[track_caller]
fn check_go_only_profiles_rejected(member: &Member) {
    for name in ["allocs", "block", "goroutine", "mutex", "symbol", "threadcreate", "trace"] {
        let url = format!("{}/debug/pprof/{name}", member.client_url);
        let response = http_client::request("GET", &url, &[]).expect("a response");
        assert_eq!(response.status, 501, "{name}");
        assert!(response.body.starts_with(&format!("{name}: ")), "{response:?}");
    }
}

#[test]
fn log_times_follow_the_time_zone() {
    let fixture = Fixture::new();
    // A file of RFC 8536 for a zone that is always 9 hours east of UTC.
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let data = [&b"TZif"[..], &[0; 16], &counts, &(9_i32 * 3600).to_be_bytes(), b"\0\0JST\0"];
    let zone = fixture.home().join("zone");
    fs::write(&zone, data.concat()).expect("a file");
    let mut member = fixture.member(&[]);
    member.environment.push(("TZ".to_owned(), format!(":{}", zone.display())));
    let before = chrono::Utc::now();
    member.start();
    let line = fields(&member.process().wait_for_line("ready to serve client requests"));
    let text = line["ts"].as_str().expect("a time");
    assert!(text.ends_with("+0900"), "{text}");
    let time = chrono::DateTime::parse_from_str(text, "%Y-%m-%dT%H:%M:%S%.6f%z").expect("a time");
    assert!(before <= time && time <= chrono::Utc::now(), "{text}");
}

#[test]
fn repeated_feature_gates_add_up() {
    let fixture = Fixture::new();
    let member = fixture.start(&[
        "--feature-gates=InitialCorruptCheck=true",
        "--feature-gates=CompactHashCheck=true",
    ]);
    let scrape = Scrape::of(&member.client_url);
    for gate in ["InitialCorruptCheck", "CompactHashCheck"] {
        let series = format!("etcd_server_feature_enabled{{name=\"{gate}\",stage=\"ALPHA\"}}");
        assert_eq!(scrape.value(&series), 1.0, "{gate}");
    }
}

#[test]
fn an_ipv4_mapped_listen_address_means_ipv4() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    let mapped = member.client_url.replace("127.0.0.1", "[::ffff:127.0.0.1]");
    member.set_flag("--listen-client-urls", &mapped);
    member.start_serving().put("k", "v").expect("the member serves");
}
