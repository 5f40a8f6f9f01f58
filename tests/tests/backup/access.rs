//! The archive opens nothing to those whom the cluster would refuse, unless it is asked to.

use std::fs;
use std::path::PathBuf;

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::{Etcdctl, Member};
use serde_json::json;

use super::setup::{Setup, assert_fails, now};
use crate::tenants::{apply, limits};

fn enable_auth(setup: &Setup) -> Etcdctl {
    let etcdctl = Etcdctl::ours().with_endpoints(&setup.cluster.client_urls());
    for command in [
        "user add root:password",
        "user add ann:password",
        "role add reader",
        "role grant-permission reader read --prefix key",
        "user grant-role ann reader",
        "auth enable",
        "put last write --user=root:password",
    ] {
        etcdctl.succeed(&Vec::from_iter(command.split(' ')));
    }
    etcdctl
}

#[test]
fn only_root_reads_compacted_values_unless_a_feature_gate_is_off() {
    let mut setup = Setup::start(1);
    setup.upload(1);
    let time = now();
    setup.client().delete_prefix("key").expect("a deletion");
    let revision = setup.upload(2);
    setup.client().compact(CompactionRequest { revision, physical: true }).expect("a compaction");
    let etcdctl = enable_auth(&setup);
    setup.archive.wait_for(revision + 1);
    let history = |user| etcdctl.succeed(&["history", "key0", "--diff", user]);
    assert!(history("--user=root:password").contains("secret value"));
    let listed = history("--user=ann:password");
    assert!(listed.contains("only root") && !listed.contains("secret value"), "{listed}");
    for source in ["--to-revision=2".to_owned(), format!("--to={time}")] {
        let undo = |user| ["undo", "--prefix", "key", &source, "--dry-run", user];
        etcdctl.succeed(&undo("--user=root:password"));
        assert!(etcdctl.fail(&undo("--user=ann:password")).contains("compacted"));
    }

    setup.member().kill();
    setup.member().set_flag("--feature-gates", "RootOnlyArchive=false");
    setup.cluster.start_all();
    assert!(history("--user=ann:password").contains("secret value"));
}

#[test]
fn compacted_plain_secrets_are_withheld_once_all_are_encrypted() {
    let setup = Setup::start(1);
    let client = setup.client();
    let etcdctl = Etcdctl::ours().with_endpoints(&setup.cluster.client_urls());
    let put = |key: &str, value: &str| {
        let revision = client.put(&format!("/registry/{key}"), value).expect("a put");
        setup.wait_for_metric("etcd_backup_revision", revision as f64);
        revision
    };
    let plain = r#"{"apiVersion": "v1", "kind": "Any", "metadata": {}, "data": "hunter2"}"#;
    let [.., before] =
        ["secrets/prod/a", "secrets/prod/b", "configmaps/prod/a"].map(|key| put(key, plain));
    put("configmaps/prod/a", "changed");
    let revision = put("secrets/prod/a", "k8s:enc:aescbc:v1:key:a");
    client.compact(CompactionRequest { revision, physical: true }).expect("a compaction");
    let at = format!("--rev={before}");
    let get = |name| ["kube", "get", name, "-n", "prod", &at];
    assert!(etcdctl.succeed(&get("secret/a")).contains("hunter2"));

    put("secrets/prod/b", "k8s:enc:aescbc:v1:key:b");
    assert!(etcdctl.fail(&get("secret/a")).contains("withheld"));
    assert!(etcdctl.succeed(&get("configmap/a")).contains("hunter2"));
    let history = etcdctl.succeed(&["history", "--prefix", "/registry/secrets/", "--diff"]);
    assert_eq!(history.matches("is withheld").count(), 2, "{history}");
    assert!(!history.contains("hunter2"), "{history}");
    let source = format!("--to-revision={before}");
    let undo = etcdctl.run(&["undo", "--prefix", "/registry/", &source, "--yes", "--force"], "");
    let output = String::from_utf8_lossy(&undo.stdout);
    assert!(output.contains("1 to overwrite, 0 to delete, 2 to leave"), "{output}");
    assert!(!undo.status.success());

    let home = tempfile::tempdir().expect("a directory");
    let mut restored = Member::standalone(home.path());
    setup.archive.restore(&restored, &[&source]).expect("a restore");
    let secrets = restored.start_serving().get_prefix("/registry/secrets/").expect("a range");
    assert_eq!(Vec::from_iter(secrets.iter().map(|kv| &kv.value)), [plain, plain]);
}

/// Who can read `key0` after a restore with these flags.
fn readers(setup: &Setup, flags: &[&str]) -> Vec<&'static str> {
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    setup.archive.restore(&member, flags).expect("a restore");
    member.start_serving();
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    let reads = |user: &&str| {
        let login = if *user == "anybody" { String::new() } else { format!("{user}:password") };
        etcdctl.run(&["get", "key0", "--user", &login], "").status.success()
    };
    ["anybody", "ann", "root"].into_iter().filter(reads).collect()
}

/// Runs a command as root, and waits until the archive has it.
fn change(setup: &Setup, etcdctl: &Etcdctl, command: &str) {
    etcdctl.succeed(&Vec::from_iter(command.split(' ').chain(["--user=root:password"])));
    let uploaded = setup.metric("etcd_backup_revision");
    etcdctl.succeed(&["put", "last", "write", "--user=root:password"]);
    setup.wait_for_metric("etcd_backup_revision", uploaded + 1.0);
}

#[test]
fn a_restore_keeps_authentication_on_and_takes_the_newest_users() {
    let setup = Setup::start(1);
    setup.upload(1);
    let etcdctl = enable_auth(&setup);
    setup.wait_for_metric("etcd_backup_revision", 3.0);
    assert_eq!(readers(&setup, &["--to-revision=2"]), ["ann", "root"]);
    let output =
        setup.archive.command(&["restore", "--dry-run", "--to-revision=2", "--old-users"]).output();
    let said = String::from_utf8(output.expect("etcdutl").stderr).expect("text");
    assert!(said.contains("authentication is off"), "{said}");
    assert_eq!(readers(&setup, &["--to-revision=2", "--old-users"]), ["anybody", "ann", "root"]);

    change(&setup, &etcdctl, "role revoke-permission reader --prefix key");
    change(&setup, &etcdctl, "auth disable");
    assert_eq!(readers(&setup, &["--to-revision=3"]), ["root"]);

    // Nobody could manage the newest users.
    change(&setup, &etcdctl, "user delete root");
    assert_fails(setup.archive.run(&["restore", "--dry-run", "--to-revision=3"]), &["--old-users"]);
    assert_eq!(readers(&setup, &["--to-revision=3", "--old-users"]), ["ann", "root"]);
}

#[test]
fn a_restore_takes_the_limits_that_go_with_its_users() {
    let setup = Setup::start(1);
    let member = &setup.cluster.members[0];
    apply(member, "prefixes: {t/: {max-keys: 1, requests-per-second: 70}}");
    let revision = setup.upload(1);
    apply(member, "prefixes: {t/: {max-keys: 2}}");
    setup.upload(2);
    let target = format!("--to-revision={revision}");
    for (flags, keys) in [(&[&*target][..], 2), (&[&target, "--old-users"], 1)] {
        let home = tempfile::tempdir().expect("a directory");
        let mut restored = Member::standalone(home.path());
        setup.archive.restore(&restored, flags).expect("a restore");
        restored.start_serving();
        assert_eq!(limits(&restored), json!({"t/": {"requests-per-second": 70, "max-keys": keys}}));
    }
}

#[test]
fn a_restore_takes_the_newest_users_before_any_damage() {
    let mut setup = Setup::start(1);
    setup.upload(1);
    let etcdctl = enable_auth(&setup);
    setup.wait_for_metric("etcd_backup_revision", 3.0);
    change(&setup, &etcdctl, "user delete ann");
    change(&setup, &etcdctl, "put damaged value");
    setup.archive.wait_for(6);
    setup.member().kill();
    let with_records =
        |path: &PathBuf| fs::read(path).is_ok_and(|it| it.windows(4).any(|it| it == b"last"));
    let object = setup.objects("changes").into_iter().rfind(with_records).expect("an object");
    let mut bytes = fs::read(&object).expect("a file");
    *bytes.last_mut().expect("a byte") ^= 1;
    fs::write(&object, bytes).expect("a file");
    assert_fails(setup.archive.run(&["restore", "--dry-run"]), &["a restore can go up to"]);
    assert_eq!(readers(&setup, &["--to-revision=3"]), ["root"]);
}
