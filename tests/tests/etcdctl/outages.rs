//! Commands succeed while a member is cut off, and while users change.

use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Signal};

#[test]
fn commands_avoid_a_member_that_is_cut_off_and_write_once() {
    let mut cluster = Cluster::start(&ClusterConfig::namespaces().default_timeouts());
    let first = cluster.leader();
    let mut urls = cluster.client_urls();
    urls.rotate_left(first);
    let etcdctl = Etcdctl::ours().with_endpoints(&urls);
    let network = cluster.network.as_ref().expect("the members have namespaces");
    for other in [(first + 1) % 3, (first + 2) % 3] {
        network.block(first, other);
        network.block(other, first);
    }
    // At first the member believes that it leads.
    for _ in 0..6 {
        etcdctl.succeed(&["put", "key", "value"]);
        etcdctl.succeed(&["member", "list"]);
    }
    assert!(etcdctl.succeed(&["get", "key", "-w", "fields"]).contains("\"Version\" : 6\n"));

    cluster.members[(first + 1) % 3].stop(Signal::KILL);
    etcdctl.succeed(&["get", "key", "--consistency=s"]);
    etcdctl.succeed(&["member", "list", "--consistency=s"]);
}

#[test]
fn a_certificates_user_outlasts_changes_of_other_users() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1).client_tls());
    let certificates = cluster.certificates.as_ref().expect("the member uses TLS");
    let etcdctl = Etcdctl::ours().with_endpoints(&cluster.advertised_urls());
    let etcdctl = &etcdctl.with_authority(certificates).with_certificate(certificates);
    for user in ["root", "etcd client"] {
        etcdctl.succeed(&["user", "add", user, "--no-password"]);
        etcdctl.succeed(&["user", "grant-role", user, "root"]);
    }
    etcdctl.succeed(&["auth", "enable"]);
    std::thread::scope(|scope| {
        for thread in 0..8 {
            scope.spawn(move || {
                for round in 0..10 {
                    etcdctl.succeed(&["role", "add", &format!("{thread}-{round}")]);
                    etcdctl.succeed(&["put", "key", "value"]);
                }
            });
        }
    });
    assert!(etcdctl.succeed(&["get", "key", "-w", "fields"]).contains("\"Version\" : 80\n"));
}
