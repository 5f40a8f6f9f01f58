//! A huge or deep file in place of a key, a configuration or a value is refused by its bound.

use std::fs::File;
use std::path::Path;

use etcd_tests::process::{command_without_etcd_env, server_is_ours, server_program};
use etcd_tests::{Etcdctl, Fixture};

/// Runs a program with a file as its input, and expects it to fail for this reason.
#[track_caller]
fn check(program: &Path, input: &Path, arguments: &str, reason: &str) {
    let mut command = command_without_etcd_env(program);
    command.current_dir(input.parent().expect("a directory")).args(arguments.split(' '));
    let output = command.stdin(File::open(input).expect("a file")).output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && text.contains(reason), "{arguments}: {text:.2000}");
}

#[test]
fn each_program_names_the_bound_of_a_wrong_file() {
    if !server_is_ours() {
        return;
    }
    let (fixture, files) = (Fixture::new(), tempfile::tempdir().expect("a directory"));
    let member = fixture.start(&[]);
    let huge = files.path().join("huge");
    File::create(&huge).and_then(|file| file.set_len(400 << 20)).expect("a sparse file");
    // The brackets in its texts close nothing.
    let nested = format!("users: {{a: {}", r#"{read: ["]}"], <<: "#.repeat(20_000));
    std::fs::write(files.path().join("deep"), nested).expect("a file");
    let (large, deep) = ("is larger than", "nested more than 64 levels deep");

    let listen = "--listen-peer-urls=unix://peer:1 --listen-client-urls=unixs://client:1 \
                  --advertise-client-urls=unixs://client:1";
    for (flags, reason) in [
        ("--cert-file=huge --key-file=huge", large),
        ("--auto-tls --auth-token=jwt,sign-method=RS256,priv-key=huge", large),
        ("--auto-tls --limits-file=huge", large),
        ("--auto-tls --limits-file=deep", deep),
        ("--config-file=deep", deep),
    ] {
        check(&server_program(), &huge, &format!("{listen} {flags}"), reason);
    }
    let (etcdctl, url) = (Etcdctl::ours(), &member.client_url);
    for (arguments, reason) in [
        ("put k", "standard input is too large"),
        ("txn", "standard input is too large"),
        ("user add u --interactive=false", large),
        ("--user=u get k", "password: a line is larger than"),
    ] {
        check(etcdctl.program(), &huge, &format!("--endpoints={url} {arguments}"), reason);
    }
    let secure = url.replace("http:", "https:");
    check(etcdctl.program(), &huge, &format!("--endpoints={secure} --cacert=huge get k"), large);
    let etcdutl = etcdctl.program().with_file_name("etcdutl");
    check(&etcdutl, &huge, "preflight --manifest=huge", large);
    check(&etcdutl, &huge, "preflight --manifest=deep", deep);
}
