//! What etcdctl shows when its watch loses its permission.

use etcd_proto::authpb::Permission;
use etcd_tests::process::{command_without_etcd_env, server_is_ours};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Process, Scrape};

#[test]
fn a_revoked_watch_ends_with_an_error_before_any_event() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
    let (client, url) = (cluster.members[0].client(), &cluster.members[0].client_url);
    client
        .add_role("reader", Permission { key: "k".into(), ..Default::default() })
        .expect("a role");
    for (user, role) in [("root", "root"), ("ann", "reader")] {
        client.add_user(user, "secret").expect("a user");
        client.grant_role(user, role).expect("a grant");
    }
    client.enable_auth().expect("authentication");
    let watches = [Etcdctl::newest(), Etcdctl::ours()].map(|etcdctl| {
        let mut command = command_without_etcd_env(etcdctl.program());
        command.args(["--endpoints", url, "--user=ann:secret", "watch", "k"]);
        Process::start("etcdctl", &command, tempfile::tempfile().expect("a temporary file"))
    });
    eventually("both watchers", || {
        (Scrape::of(url).value("etcd_debugging_mvcc_watcher_total") == 2.0).then_some(())
    });
    let root = Etcdctl::newest().with_endpoints(&[url]);
    root.succeed(&["--user=root:secret", "user", "revoke-role", "ann", "reader"]);
    for watch in watches {
        watch.wait_for_line(super::DENIED);
    }
}
