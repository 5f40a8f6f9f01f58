//! What a lone member has after a crash, if its log is of no use.

use etcd_tests::operator::{command, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Fixture, Member, Signal, data_directory};
use std::fs;
use std::path::Path;
use std::process::Command;

use super::marked_store::{find, overwrite};

const SEGMENT: &str = "member/log/0000000000000001.segment";

/// Puts values of a kilobyte, and returns the last revision.
fn put(member: &Member, count: usize) -> i64 {
    let client = member.client();
    let put = |n| client.put(&format!("k/{n}"), &format!("value {n}.{:1000}", "")).expect("a put");
    (0..count).map(put).last().expect("a put")
}

fn revision_of(directory: &Path, words: &str) -> Option<i64> {
    let output = command(words).arg(directory).args(["-w", "json"]).output().ok()?;
    let json: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
    json["revision"].as_i64().or(json["hashRevision"].as_i64())
}

/// Salvages and restores a member, and returns the number of its keys.
fn rescue(member: &mut Member, finding: &str) -> usize {
    let snapshot = member.data_dir.with_extension("db");
    let text = succeed(command("salvage --to").args([&snapshot, &member.data_dir]));
    assert!(text.contains(finding), "{text}");
    data_directory::restore(member, &snapshot);
    member.start_serving().get_prefix("k/").expect("a range").len()
}

#[test]
fn a_quiet_member_has_its_writes_in_its_state() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let (revision, copy) = (put(&member, 20), fixture.home().join("copy/member"));
    fs::create_dir_all(&copy).expect("a directory");
    let directory = copy.parent().expect("a parent");
    eventually("a flush", || {
        let _ = fs::remove_dir_all(copy.join("state"));
        member.process().pause();
        let state = member.data_dir.join("member/state");
        succeed(Command::new("cp").args(["-a", "--sparse=always"]).args([&state, &copy]));
        member.process().signal(Signal::CONT);
        (revision_of(directory, "snapshot status") == Some(revision)).then_some(())
    });
    let output = command("hashkv").arg(directory).output().expect("it runs");
    assert!(String::from_utf8_lossy(&output.stderr).contains("has no raft log"), "{output:?}");
}

#[test]
fn commands_see_the_writes_that_are_only_in_the_log() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&[]);
    let revision = put(&member, 20);
    member.stop(Signal::KILL);
    for words in ["snapshot status", "hashkv"] {
        assert_eq!(revision_of(&member.data_dir, words), Some(revision), "{words}");
    }
}

#[test]
fn one_flipped_bit_in_the_log_costs_no_write() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&[]);
    put(&member, 30);
    member.stop(Signal::KILL);
    let segment = member.data_dir.join(SEGMENT);
    overwrite((segment.clone(), find(&segment, "value 9.").expect("an entry")), b"w");
    assert_eq!(rescue(&mut member, "one bit has flipped"), 30);
}

#[test]
fn revisions_that_no_flush_has_listed_are_saved_without_the_log() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&["--unsafe-no-fsync"]);
    put(&member, 700);
    member.stop(Signal::KILL);
    fs::remove_file(member.data_dir.join(SEGMENT)).expect("a segment");
    // Up to 256 KiB were only in memory.
    let keys = rescue(&mut member, "Snapshot saved");
    assert!(keys >= 400, "{keys}");
}
