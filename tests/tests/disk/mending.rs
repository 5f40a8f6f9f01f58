//! The advice about a damaged value loses nothing more, and history and undo get past such a value.

use etcd_tests::backup::Archive;
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Etcdctl, Fixture, Member, Signal};
use serde_json::Value;

use super::marked_store::{KEYS, LARGE, VICTIM, fill, locate, overwrite, served};

/// Destroys the value that `fill` gave the victim in revision 2. Returns the line that the member logs about it.
fn damage(member: &mut Member) -> String {
    member.stop(Signal::TERM);
    overwrite(locate(member), &[0; 100]);
    member.start_serving();
    member.process().wait_for_line("keeps running")
}

fn etcdctl(member: &Member) -> Etcdctl {
    Etcdctl::ours().with_endpoints(&[&member.client_url])
}

/// The advice of the finding `damaged`; empty if there is none.
fn advice(member: &Member) -> Vec<String> {
    let report: Value = eventually("a report", || {
        let output = etcdctl(member).run(&["doctor", "-wjson", "--interval=1ms"], "");
        let report: Value = serde_json::from_slice(&output.stdout).ok()?;
        (report["quorum"] == true && report["unchecked"][0].is_null()).then_some(report)
    });
    let findings = report["findings"].as_array().expect("findings");
    let damaged = findings.iter().filter(|finding| finding["kind"] == "damaged");
    let lines = damaged.flat_map(|finding| finding["advice"].as_array().expect("advice"));
    lines.map(|line| line.as_str().expect("text").to_owned()).collect()
}

/// Runs the commands that doctor advises.
fn follow_advice(member: &Member) {
    for command in advice(member).iter().filter_map(|line| line.strip_prefix("etcdctl ")) {
        let command = command.replace("KEY", VICTIM);
        let output = etcdctl(member).run(&Vec::from_iter(command.split(' ')), "y\n");
        assert!(output.status.success(), "{command}: {output:?}");
    }
}

fn victim(client: &Client) -> bytes::Bytes {
    client.get(VICTIM, Linearizable).expect("a get").expect("the key").value
}

#[test]
fn a_key_whose_earlier_value_is_lost_is_not_put_again() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&[]);
    fill(&member.client(), LARGE);
    member.client().put(VICTIM, "today").expect("a put");
    let logged = damage(&mut member);
    assert!(logged.contains("do not put it again") && !logged.contains("a put of"), "{logged}");
    follow_advice(&member);
    assert_eq!(advice(&member), [""; 0]);
    assert_eq!(victim(&member.client()), "today");
}

#[test]
fn a_lost_current_value_is_named_and_taken_from_the_backup() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let archive = Archive::in_directory(&fixture.home().join("archive"));
    let mut member = fixture.member(&[]);
    archive.configure(&mut member, "10ms");
    fill(&member.start_serving(), LARGE);
    archive.wait_for(3);
    let revision = member.client().put("later", "").expect("a put");
    archive.wait_for(revision);
    damage(&mut member);
    let file = fixture.home().join("snapshot").display().to_string();
    let error = etcdctl(&member).fail(&["snapshot", "save", &file]);
    assert!(error.contains(VICTIM) && error.contains("a put of that key"), "{error}");
    assert!(!error.contains("restore"), "{error}");
    // First the value, and then the compaction.
    follow_advice(&member);
    follow_advice(&member);
    assert_eq!(advice(&member), [""; 0]);
    assert_eq!(served(&member.client(), LARGE), (KEYS, 0));
}

#[test]
fn undo_and_history_get_past_a_lost_value() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&[]);
    fill(&member.client(), LARGE);
    member.client().put(VICTIM, "today").expect("a put");
    member.client().delete_prefix("k").expect("a delete");
    damage(&mut member);
    let etcdctl = etcdctl(&member);

    let plain = etcdctl.succeed(&["history", VICTIM]);
    assert_eq!(Vec::from_iter(plain.lines().map(|line| &line[..2])), ["2,", "4,", "5,"], "{plain}");
    let diff = etcdctl.succeed(&["history", VICTIM, "--diff"]);
    assert!(diff.starts_with("2-2, -, -, -, UNKNOWN, (damaged"), "{diff}");
    assert!(diff.contains("  + today\n") && diff.ends_with("  - today\n"), "{diff}");

    let output = etcdctl.run(&["undo", "--prefix", "k", "--to-revision=3", "--yes"], "");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains(&format!("leave (value is damaged), {VICTIM}\n")), "{output:?}");
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(served(&member.client(), LARGE), (KEYS - 1, 0));
    etcdctl.succeed(&["undo", VICTIM, "--revision=5", "--yes"]);
    assert_eq!(victim(&member.client()), "today");
}
