//! `etcdutl verify` finds damage, and `etcdutl salvage` saves all else.

use super::damaged_files::files;
use super::marked_store::{KEYS, LARGE, VICTIM, fill, find, locate, overwrite, served};
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::process::{built_program, server_is_ours};
use etcd_tests::{Fixture, Member, Signal, data_directory};
use std::fs;
use std::process::Command;

fn etcdutl(member: &Member, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(built_program("etcdutl"))
        .args(arguments)
        .arg(&member.data_dir)
        .output()
        .expect("it starts");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// Damages a killed member, whose last put is only in its log. Returns how many keys its salvage has,
/// and whether it has that put.
#[track_caller]
fn check(damage: impl Fn(&Member), finding: &str) -> (usize, bool) {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    fill(&member.start_serving(), LARGE);
    member.stop(Signal::TERM);
    member.start_serving().put("last", "put").expect("a put");
    assert!(etcdutl(&member, &["verify"]).expect_err("it runs").contains("in use"));
    member.stop(Signal::KILL);
    assert_eq!(etcdutl(&member, &["verify"]).as_deref(), Ok("no damage found\n"));
    damage(&member);
    let (before, snapshot) = (files(&member.data_dir), fixture.home().join("snapshot"));
    let salvage = ["salvage", "--to", snapshot.to_str().expect("text")];
    for text in [
        etcdutl(&member, &["verify"]).expect_err("damage"),
        etcdutl(&member, &salvage).expect("a snapshot"),
    ] {
        assert!(text.contains(finding), "{text}");
    }
    assert!(etcdutl(&member, &salvage).expect_err("a second time").contains("it exists"));
    assert!(files(&member.data_dir) == before, "the source has changed");
    data_directory::restore(&member, &snapshot);
    let client = member.start_serving();
    let (right, wrong) = served(&client, LARGE);
    assert_eq!(wrong, 0);
    (right, client.get("last", Linearizable).expect("a get").is_some())
}

fn remove(member: &Member, name_part: &str) {
    for path in files(&member.data_dir).keys().filter(|it| it.to_string_lossy().contains(name_part))
    {
        fs::remove_file(member.data_dir.join(path)).expect("a file");
    }
}

#[test]
fn a_lost_value_is_named_and_its_key_deleted() {
    if server_is_ours() {
        assert_eq!(check(|member| overwrite(locate(member), b"damage"), VICTIM), (KEYS - 1, true));
    }
}

#[test]
fn blocks_after_a_lost_header_are_found_without_an_index_file() {
    let damage = |member: &Member| {
        remove(member, "revisions-f");
        let (file, offset) = locate(member);
        overwrite((file, offset - 256), &[0; 512]);
    };
    if server_is_ours() {
        assert_eq!(check(damage, "up to 2 rows are lost"), (KEYS - 2, true));
    }
}

#[test]
fn entries_after_a_damaged_one_that_was_applied_are_saved() {
    let damage = |member: &Member| {
        let segment = member.data_dir.join("member/log/0000000000000001.segment");
        overwrite((segment.clone(), find(&segment, VICTIM).expect("an entry")), b"damage");
    };
    if server_is_ours() {
        assert_eq!(check(damage, ".segment: records before"), (KEYS, true));
    }
}

#[test]
fn keys_are_saved_without_the_other_tables() {
    if server_is_ours() {
        assert_eq!(check(|member| remove(member, ".sst"), "table authUsers"), (KEYS, false));
    }
}
