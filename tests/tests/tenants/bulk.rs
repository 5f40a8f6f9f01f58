//! Bulk commands finish within their rates, and change nothing if a quota has no room for them.

use std::process::Output;

use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Fixture, Member, Signal};
use serde_json::json;

use super::{apply, etcdctl};
use crate::proxies::setup::grpc_proxy;

const OVER_RATE: &str = "etcdserver: rate limit exceeded, try again later";

/// An export of `t/` with so many keys that start with `start`.
fn export(start: &str, keys: usize, value_bytes: usize) -> String {
    let line =
        |number| json!({"key": format!("{start}{number:03}"), "value": "v".repeat(value_bytes)});
    let lines = (0..keys).map(line).chain([json!({"end": {"prefix": "t/"}})]);
    lines.map(|line| format!("{line}\n")).collect()
}

fn import(member: &Member, file: &str, flags: &[&str]) -> Output {
    etcdctl(member).run(&[&["import", "-", "--yes"], flags].concat(), file)
}

#[track_caller]
fn assert_ends(output: &Output, code: i32, text: &str) {
    let printed = [&output.stdout[..], &output.stderr[..]].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(
        output.status.code() == Some(code) && printed.contains(text),
        "{}: {printed}",
        output.status
    );
}

fn count(member: &Member, prefix: &str) -> usize {
    member.client().get_prefix(prefix).expect("a range").len()
}

fn revision(member: &Member) -> i64 {
    member.client().status().expect("a status").header.expect("a header").revision
}

/// Makes the member refuse all requests for `t/` for a quarter of an hour.
fn use_up_rate(member: &Member) {
    apply(member, "prefixes: {t/: {bytes-per-second: 1000}}");
    member.client().put("t/debt", &"v".repeat(1_000_000)).expect("the first put");
}

#[test]
fn each_bulk_command_says_that_it_waits_and_then_finishes() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let client = member.client();
    let before = client.put("t/undone", "old").expect("a put");
    client.put("t/undone", "new").expect("a put");
    client.put("source/key", "v").expect("a put");
    let file = fixture.home().join("export.jsonl").display().to_string();
    std::fs::write(&file, export("t/imported/", 3, 1)).expect("a file");
    use_up_rate(&member);
    let spawn = |command: &str| etcdctl(&member).spawn(&Vec::from_iter(command.split(' ')));
    let mut commands = [
        &format!("undo t/undone --to-revision={before} --yes"),
        &format!("import {file} --yes"),
        "export --prefix t/un",
        "history t/undone",
        "ls t/",
        "du t/",
        "put t/plain v",
    ]
    .map(spawn);
    let mirror =
        spawn(&format!("make-mirror --prefix=source/ --dest-prefix=t/copy/ {}", member.client_url));
    for command in commands.iter().chain([&mirror]) {
        assert!(command.wait_for_line("waiting to repeat").contains(OVER_RATE));
    }
    apply(&member, "prefixes: {t/: {bytes-per-second: 0}}");
    for command in &mut commands {
        assert!(command.wait_for_exit().success(), "{:?}", command.lines());
    }
    eventually("the mirrored key", || (count(&member, "t/copy/") == 1).then_some(()));
    assert_eq!(count(&member, "t/imported/"), 3);
    assert_eq!(client.get_prefix("t/undone").expect("a range")[0].value, "old");
    assert_eq!(client.get_prefix("t/plain").expect("a range")[0].version, 1);
}

#[test]
fn a_plain_command_ends_at_its_timeout_with_the_refusal() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    use_up_rate(&member);
    for command in [&["put", "t/key", "v"][..], &["get", "t/key"], &["txn"]] {
        let arguments = [command, &["--command-timeout=5s"]].concat();
        let output = etcdctl(&member).run(&arguments, "\nput t/key v\n\n\n");
        assert_ends(&output, 1, OVER_RATE);
    }
}

#[test]
fn a_signal_ends_the_wait_of_an_import_which_knows_what_it_has_written() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    apply(&member, "prefixes: {t/: {bytes-per-second: 1000}}");
    let file = fixture.home().join("export.jsonl").display().to_string();
    std::fs::write(&file, export("t/", 2, 400_000)).expect("a file");
    let mut import = etcdctl(&member).spawn(&["import", &file, "--yes"]);
    import.wait_for_line("takes about 800 s");
    import.wait_for_line("waiting to repeat");
    import.signal(Signal::TERM);
    assert_eq!(import.wait_for_exit().code(), Some(5));
    import.wait_for_line("interrupted");
    let lines = import.lines();
    assert!(
        lines.contains(&"1 written".to_owned()) && !lines.concat().contains("perhaps"),
        "{lines:?}"
    );
}

#[test]
fn no_txn_takes_more_than_a_second_of_the_rate() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    apply(&member, "prefixes: {t/: {bytes-per-second: 100000}, copy/: {bytes-per-second: 100000}}");
    assert_ends(&import(&member, &export("t/", 4, 40_000), &[]), 0, "4 written");
    assert_eq!(revision(&member), 1 + 2);
    let command = ["make-mirror", "--prefix=t/", "--dest-prefix=copy/", &member.client_url];
    let _mirror = etcdctl(&member).spawn(&command);
    eventually("two more txns", || (revision(&member) == 1 + 2 + 2).then_some(()));
}

#[test]
fn a_plan_that_exceeds_a_quota_changes_nothing_and_one_that_fits_deletes_first() {
    if !server_is_ours() {
        return;
    }
    for quota in ["max-keys: 200", "max-bytes: 2000"] {
        let fixture = Fixture::new();
        let member = fixture.start(&[]);
        let undo = |revision: i64, flag| {
            let to = format!("--to-revision={revision}");
            etcdctl(&member).run(&["undo", "--prefix", "t/", &to, "--yes", flag], "")
        };
        assert_ends(&import(&member, &export("t/big/", 300, 1), &[]), 0, "300 written");
        let big = revision(&member);
        assert_ends(&import(&member, &export("t/old/", 150, 1), &["--prune"]), 0, "450 written");
        apply(&member, &format!("prefixes: {{t/: {{{quota}}}}}"));
        let old = revision(&member);
        let refused = import(&member, &export("t/new/", 201, 1), &["--prune"]);
        assert_ends(&refused, 1, "nothing was written: max-");
        let forced = import(&member, &export("t/new/", 201, 1), &["--prune", "--force"]);
        assert_ends(&forced, 1, "nothing was written: max-");
        assert_ends(&undo(big, "--force"), 1, r#"of the prefix "t/" is 200"#);
        assert_eq!(revision(&member), old);

        assert_ends(&import(&member, &export("t/new/", 200, 1), &["--prune"]), 0, "350 written");
        assert_ends(&import(&member, &export("t/all/", 200, 1), &["--prune"]), 0, "400 written");
        assert_ends(&undo(old, "--force"), 0, "350 written");
        assert_eq!([count(&member, "t/"), count(&member, "t/old/")], [150, 150]);
    }
}

#[test]
fn a_plan_for_a_prefix_with_too_much_history_deletes_nothing() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--quota-backend-bytes=16777216", "--unsafe-no-fsync"]);
    apply(&member, "prefixes: {t/: {max-keys: 200}, t/quiet/: {max-keys: 9}}");
    assert_ends(&import(&member, &export("t/old/", 150, 1), &[]), 0, "150 written");
    let client = member.client();
    let value = "v".repeat(200_000);
    assert!((0..100).any(|_| client.put("t/state", &value).is_err()));
    // That put was refused before it could make the store nearly full.
    client.put("other", &value.repeat(2)).expect("a key without limits");
    let refused = import(&member, &export("t/updated/", 150, 1), &["--prune", "--force"]);
    assert_ends(&refused, 1, r#"nothing was written: the prefix "t/" has"#);
    assert_eq!(count(&member, "t/old/"), 150);
    assert_ends(&import(&member, &export("t/quiet/", 1, 1), &[]), 0, "1 written");
}

#[test]
fn a_job_that_a_quota_stops_says_what_it_has_written() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    assert_ends(&import(&member, &export("t/", 300, 1), &[]), 0, "300 written");
    apply(&member, "prefixes: {t/: {max-bytes: 1800}, copy/: {max-keys: 100}}");
    // The plan does not know how much of it the reserve takes.
    let stopped = import(&member, &export("t/", 300, 2), &["--force"]);
    assert_ends(&stopped, 1, "Warning: max-bytes of the prefix");
    assert_ends(&stopped, 1, "The keys that were not written are as they were");
    let command = [
        "make-mirror",
        "--prefix=t/",
        "--dest-prefix=copy/",
        "--max-txn-ops=40",
        &member.client_url,
    ];
    assert_ends(&etcdctl(&member).run(&command, ""), 1, "80 keys were written");
    assert_eq!(count(&member, "copy/"), 80);
}

#[test]
fn force_overrides_a_quota_that_only_seems_to_apply_behind_a_namespace() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    apply(&cluster.members[0], "prefixes: {t/: {max-keys: 1}}");
    let proxy = grpc_proxy(&cluster, &["--namespace=app/"]);
    assert_ends(&import(&proxy, &export("t/", 2, 1), &["--force"]), 0, "Warning: max-keys");
    assert_eq!(count(&cluster.members[0], "app/t/"), 2);
}

#[test]
fn the_exit_code_of_a_dry_run_tells_changes_from_errors() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let file = export("t/", 1, 1);
    let compare = |file: &str| import(&member, file, &["--dry-run", "--exit-code"]);
    assert_ends(&compare(&file), 1, "1 to create");
    assert_ends(&import(&member, &file, &["--exit-code"]), 128, "needs --dry-run");
    assert_ends(&import(&member, &file, &[]), 0, "1 written");
    assert_ends(&compare(&file), 0, "0 to create");
    assert_ends(&compare("no export"), 3, "nothing was written");
    let missing = etcdctl(&member).run(&["import", "missing", "--dry-run", "--exit-code"], "");
    assert_ends(&missing, 2, "no such file");
}
