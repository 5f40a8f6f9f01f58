//! `etcdctl kube undo` reads the archive only if it must, and tells what that withholds.

use std::fs;

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::Etcdctl;

use super::setup::Setup;

const LIVE: &str = r#"{"apiVersion": "v1", "kind": "Any", "metadata": {}}"#;
const TERMINATING: &str =
    r#"{"apiVersion": "v1", "kind": "Any", "metadata": {"deletionTimestamp": "t"}}"#;
const UNDO: [&str; 4] = ["kube", "undo", "namespace/prod", "--yes"];

fn etcdctl(setup: &Setup) -> Etcdctl {
    Etcdctl::ours().with_endpoints(&setup.cluster.client_urls())
}

fn put(setup: &Setup, key: &str, value: &str) {
    setup.client().put(&format!("/registry/{key}"), value).expect("a put");
}

fn delete(setup: &Setup, key: &str) {
    etcdctl(setup).succeed(&["del", &format!("/registry/{key}")]);
}

/// Leaves all earlier revisions to the archive.
fn compact(setup: &Setup) {
    let revision = setup.upload(1);
    setup.client().compact(CompactionRequest { revision, physical: true }).expect("a compaction");
}

#[test]
fn a_recent_deletion_is_undone_without_a_look_at_the_archive() {
    let mut setup = Setup::start(1);
    put(&setup, "namespaces/prod", LIVE);
    compact(&setup);
    put(&setup, "namespaces/prod", TERMINATING);
    delete(&setup, "namespaces/prod");
    for object in setup.objects("changes") {
        fs::write(object, "damage").expect("a file");
    }
    assert!(etcdctl(&setup).succeed(&UNDO).contains("1 written"));
    let log = setup.member().process().lines();
    assert!(!log.iter().any(|line| line.contains("cannot read history")), "{log:?}");
}

#[test]
fn a_namespace_that_comes_back_without_its_withheld_secrets_is_a_failure() {
    let setup = Setup::start(1);
    put(&setup, "namespaces/prod", LIVE);
    put(&setup, "secrets/prod/db", LIVE);
    put(&setup, "secrets/other/db", "k8s:enc:aescbc:v1:key:cipher");
    put(&setup, "namespaces/prod", TERMINATING);
    delete(&setup, "secrets/prod/db");
    // The store has only the end of this deletion.
    compact(&setup);
    put(&setup, "namespaces/prod", TERMINATING);
    delete(&setup, "namespaces/prod");

    let undo = etcdctl(&setup).run(&UNDO, "");
    let output = String::from_utf8_lossy(&undo.stdout);
    assert!(output.contains("(plain value is withheld), /registry/secrets/prod/db"), "{output}");
    assert!(output.contains("1 written"), "{output}");
    assert!(!undo.status.success());
    let error = etcdctl(&setup).fail(&["kube", "undo", "secret/db", "-n", "prod", "--yes"]);
    assert!(error.contains("withheld"), "{error}");
}
