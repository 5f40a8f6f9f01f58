//! History and undo through a proxy with a namespace see only its keys.

use super::setup::{grpc_proxy, single};
use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::backup::Archive;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Etcdctl, Signal};

#[test]
fn undo_writes_no_value_from_outside_the_namespace() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = single();
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    cluster.members[0].stop(Signal::TERM);
    archive.configure(&mut cluster.members[0], "10ms");
    let member = cluster.members[0].start_serving();
    archive.wait_for(1);
    let proxy = grpc_proxy(&cluster, &["--namespace=app/"]);
    let etcdctl = Etcdctl::ours().with_endpoints(&[&proxy.client_url]);
    for (key, value) in [("k/a", "outside"), ("app/k/a", "inside"), ("app/k/b", "kept")] {
        member.put(key, value).expect("a put");
    }
    let snapshot = cluster.home.path().join("snapshot.db");
    member.save_snapshot(&snapshot).expect("a snapshot");
    member.delete_prefix("app/k/a").expect("a deletion");
    let revision = member.put("other", "").expect("a put");
    archive.wait_for(revision);
    member.compact(CompactionRequest { revision, physical: true }).expect("a compaction");

    let history = etcdctl.succeed(&["history", "k/a", "--diff"]);
    assert!(
        history.contains("DELETE, k/a\n  - inside") && !history.contains("outside"),
        "{history}"
    );
    let source = format!("--from-snapshot={}", snapshot.display());
    assert!(etcdctl.fail(&["undo", "--prefix", "k/", &source, "--yes"]).contains("--namespace"));
    etcdctl.succeed(&["undo", "--prefix", "k/", "--to-revision=4", "--yes"]);
    assert_eq!(etcdctl.succeed(&["get", "--prefix", ""]), "k/a\ninside\nk/b\nkept\n");
    let sums = etcdctl.succeed(&["du", "--depth=1"]);
    let names =
        sums.lines().filter_map(|line| line.rsplit(' ').next()).filter(|it| it.contains('/'));
    assert_eq!(Vec::from_iter(names), ["k/", "k/a", "k/b"], "{sums}");
}
