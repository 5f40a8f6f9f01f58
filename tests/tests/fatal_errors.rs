//! On a fatal error, at startup or later, a member logs one clear message, exits with the right
//! code, and damages no data.

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::client::Consistency;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Certificates, Client, Fixture, Member, Process, Signal};
use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Starts a member that must log `part` and exit with `code`. With code 1, `part` must be in the
/// last line.
#[track_caller]
fn check_start_fails(member: &mut Member, code: i32, part: &str) {
    member.start();
    let mut process = member.take_process();
    let status = process.wait_for_exit();
    process.wait_for_line(part);
    assert_eq!(status.code(), Some(code), "the exit code");
    let lines = process.lines();
    // The operator must get an error message, not a stack trace.
    for crash_marker in ["panicked at", "stack backtrace", "goroutine "] {
        let shown = lines.iter().find(|line| line.contains(crash_marker));
        assert_eq!(shown, None, "the server crashed");
    }
    if code == 1 {
        let last = lines.last().expect("a message");
        let has_message = last.to_lowercase().contains(&part.to_lowercase());
        assert!(has_message, "the last line is not the message: {last}");
        check_one_message(&process);
    }
}

/// Checks that this server logs exactly one error or fatal line, so an operator is alerted once.
#[track_caller]
fn check_one_message(process: &Process) {
    if server_is_ours() {
        let is_error = |line: &String| {
            ["error", "fatal"].iter().any(|at| line.contains(&format!("\"level\":\"{at}\"")))
        };
        let lines: Vec<String> = process.lines().into_iter().filter(is_error).collect();
        assert_eq!(lines.len(), 1, "one message: {lines:#?}");
    }
}

#[track_caller]
fn check_value(client: &Client, key: &str, value: &str) {
    let kv = client.get(key, Consistency::Linearizable).expect("the member serves");
    assert_eq!(kv.expect("the key is there").value, value);
}

#[test]
fn an_unknown_flag_is_reported_by_name() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    member.arguments.push("--no-such-flag=1".to_owned());
    check_start_fails(&mut member, 2, "flag provided but not defined: -no-such-flag");
    assert!(!member.data_dir.exists(), "nothing was written");
}

#[test]
fn an_unparsable_value_is_reported_with_its_flag() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    member.arguments.push("--election-timeout=soon".to_owned());
    check_start_fails(&mut member, 2, "invalid value \"soon\" for flag -election-timeout");
}

#[test]
fn an_invalid_setting_is_reported_as_in_etcd() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    member.arguments.push("--election-timeout=100".to_owned());
    check_start_fails(
        &mut member,
        1,
        "--election-timeout[100ms] should be at least as 5 times as --heartbeat-interval[100ms]",
    );
}

#[test]
fn a_name_missing_from_the_initial_cluster_is_reported_as_in_etcd() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    member.set_flag("--name", "someone-else");
    check_start_fails(&mut member, 1, "couldn't find local name");
}

#[test]
fn a_malformed_configuration_file_is_reported_with_the_line() {
    let fixture = Fixture::new();
    let file = fixture.home().join("etcd.yml");
    fs::write(&file, "name: alone\ndata-dir: [unclosed\nlog-level: info\n").expect("a file");
    let mut member = fixture.member(&[]);
    member.arguments = vec![format!("--config-file={}", file.display())];
    check_start_fails(&mut member, 1, "line");

    if server_is_ours() {
        let file = fixture.home().join("etcd.conf");
        fs::write(&file, "#[Member]\nETCD_NAME=\"alone\"\nwhat is this\n").expect("a file");
        let mut member = fixture.member(&[]);
        member.arguments = vec![format!("--config-file={}", file.display())];
        check_start_fails(&mut member, 1, "etcd.conf:3");
    }
}

#[test]
fn a_port_in_use_is_reported() {
    let fixture = Fixture::new();
    for which in ["--listen-client-urls", "--listen-peer-urls"] {
        let mut member = fixture.member(&[]);
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let address = taken.local_addr().expect("its address");
        member.set_flag(which, &format!("http://{address}"));
        check_start_fails(&mut member, 1, "bind: address already in use");
    }
}

#[test]
fn a_mismatched_or_missing_tls_key_is_reported() {
    let fixture = Fixture::new();
    let directory = fixture.home().join("ssl");
    let certificates = Certificates::new(&directory, &[IpAddr::from(Ipv4Addr::LOCALHOST)]);
    let mut member = fixture.member(&[]);
    let url = member.client_url.replace("http:", "https:");
    for (flag, value) in [
        ("--listen-client-urls", url.as_str()),
        ("--advertise-client-urls", url.as_str()),
        ("--cert-file", &certificates.server.to_string_lossy()),
        ("--key-file", &certificates.client_key.to_string_lossy()),
    ] {
        member.set_flag(flag, value);
    }
    check_start_fails(&mut member, 1, "does not match");

    member.set_flag("--key-file", &directory.join("missing.pem").to_string_lossy());
    check_start_fails(&mut member, 1, "no such file or directory");
}

#[test]
fn a_data_directory_below_a_regular_file_is_reported() {
    let fixture = Fixture::new();
    let file = fixture.home().join("file");
    fs::write(&file, "not a directory").expect("a file");
    let mut member = fixture.member(&[]);
    member.set_flag("--data-dir", &file.join("below").to_string_lossy());
    check_start_fails(&mut member, 1, "not a directory");
    assert_eq!(fs::read(&file).expect("the file"), b"not a directory");
}

#[test]
fn an_unreadable_data_directory_is_left_unchanged() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    let log = member.data_dir.join("member/wal/0000000000000000-0000000000000000.wal");
    let database = member.data_dir.join("member/snap/db");
    for file in [&log, &database] {
        fs::create_dir_all(file.parent().expect("a directory")).expect("a directory");
        fs::write(file, [0xa5; 8192]).expect("a file");
    }
    member.start();
    let mut process = member.take_process();
    let status = process.wait_for_exit();
    assert!(!status.success(), "it must not run on data that it cannot read");
    assert!(process.find_line("ready to serve", Duration::ZERO).is_none());
    for file in [&log, &database] {
        assert_eq!(fs::read(file).expect("still there"), [0xa5; 8192], "{}", file.display());
    }
    if server_is_ours() {
        assert_eq!(status.code(), Some(1), "the exit code");
        check_one_message(&process);
        let last = process.lines().pop().expect("a message");
        assert!(last.contains(&*member.data_dir.to_string_lossy()), "it names the path: {last}");
    }
}

#[test]
fn a_member_restarted_without_its_wal_dir_does_not_create_a_new_log() {
    if !server_is_ours() {
        // A real etcd creates a new log.
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    member.set_flag("--wal-dir", &fixture.home().join("elsewhere").to_string_lossy());
    let client = member.start_serving();
    client.put("key", "value").expect("the member serves");
    member.stop(Signal::TERM);
    let with_log = member.arguments.clone();
    member.arguments.retain(|argument| !argument.starts_with("--wal-dir"));
    check_start_fails(&mut member, 1, "if --wal-dir was given before, give the same again");
    member.arguments = with_log;
    check_value(&member.start_serving(), "key", "value");
}

/// The value that the tests corrupt. These bytes occur nowhere else in the data directory.
const NEEDLE: &str = "needle-0d1f5a";

#[test]
fn a_damaged_log_is_noticed_and_the_rest_of_the_data_is_left_alone() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    let client = member.start_serving();
    client.put("before", "value").expect("the member serves");
    client.put("needle", NEEDLE).expect("the member serves");
    client.put("after", "value").expect("the member serves");
    member.stop(Signal::KILL);

    // Corrupt every copy of the value, including the one in the log, which is read at startup.
    let occurrences = find(&member.data_dir, NEEDLE.as_bytes());
    assert!(!occurrences.is_empty(), "the value is nowhere in {}", member.data_dir.display());
    for (path, offset) in &occurrences {
        flip(path, *offset);
    }
    member.start();
    let mut process = member.take_process();
    let status = process.wait_for_exit();
    assert!(
        process.find_line("ready to serve", Duration::ZERO).is_none(),
        "it serves corrupt data"
    );
    assert_eq!(status.code(), Some(1), "the exit code");
    let keywords = ["crc mismatch", "checksum", "corrupt"];
    let lines = process.lines().join("\n").to_lowercase();
    assert!(keywords.iter().any(|word| lines.contains(word)), "it does not say what is wrong");

    for (path, offset) in &occurrences {
        flip(path, *offset);
    }
    let client = member.start_serving();
    check_value(&client, "before", "value");
    check_value(&client, "needle", NEEDLE);
    check_value(&client, "after", "value");
}

#[test]
fn corruption_found_by_a_compaction_is_logged_and_not_fatal() {
    if !server_is_ours() {
        // A real etcd's database has no checksums.
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    let client = member.start_serving();
    // The value is large enough to be written to a revision file immediately.
    let value = NEEDLE.repeat(1000);
    client.put("needle", &value).expect("the member serves");
    let occurrences = find(&member.data_dir.join("member/state"), NEEDLE.as_bytes());
    let (path, offset) = occurrences.first().expect("it was written");
    flip(path, *offset);
    let revision = client.put("needle", "another").expect("the member serves");
    client.compact(CompactionRequest { revision, physical: true }).expect("a compaction");
    assert_eq!(client.get_prefix("needle").expect("a list")[0].value, "another");
    let message = member.process().wait_for_line("a damaged block");
    assert!(message.contains(&*path.to_string_lossy()), "it names the path: {message}");
}

/// Returns the path and offset of every occurrence of `needle` in the files under `directory`.
fn find(directory: &Path, needle: &[u8]) -> Vec<(PathBuf, u64)> {
    let mut occurrences = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            occurrences.extend(find(&path, needle));
            continue;
        }
        let bytes = fs::read(&path).expect("a file");
        for (offset, window) in bytes.windows(needle.len()).enumerate() {
            if window == needle {
                occurrences.push((path.clone(), offset as u64));
            }
        }
    }
    occurrences
}

/// Flips one bit of a byte. A second call restores it.
fn flip(path: &Path, offset: u64) {
    let file = File::options().read(true).write(true).open(path).expect("a file");
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).expect("it was just read there");
    file.write_all_at(&[byte[0] ^ 0x20], offset).expect("it can be written");
}
