//! Commands while a member is cut off, and while users change.

use etcd_tests::wait::eventually;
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
fn a_snapshot_of_a_member_without_a_quorum_fails_only_while_another_one_is_ahead() {
    let mut cluster = Cluster::start(&ClusterConfig::namespaces().default_timeouts());
    let first = cluster.leader();
    let others = [(first + 1) % 3, (first + 2) % 3];
    let urls = cluster.client_urls();
    let home = cluster.home.path().to_owned();
    let save = |member: usize, name: &str| {
        let file = home.join(name);
        let etcdctl = Etcdctl::ours().with_endpoints(&[&urls[member]]);
        let output = etcdctl.run(&["snapshot", "save", &file.to_string_lossy()], "");
        let log = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(file.is_file(), "{log}");
        (output.status.success(), log)
    };
    let network = cluster.network.as_ref().expect("the members have namespaces");
    for other in others {
        network.block(first, other);
        network.block(other, first);
    }
    let majority = Etcdctl::ours().with_endpoints(&others.map(|other| &urls[other]));
    majority.succeed(&["get", "key"]);

    // The majority may be in another election at any moment.
    let log = eventually("a save that fails", || match save(first, "cut-off.db") {
        (false, log) => Some(log),
        (true, log) => {
            assert!(log.contains("no other member was found that serves"), "{log}");
            None
        }
    });
    assert!(others.iter().any(|other| log.contains(&urls[*other])), "{log}");
    eventually("a save without a warning", || {
        let (is_success, log) = save(others[0], "current.db");
        assert!(is_success, "{log}");
        (!log.contains("no quorum")).then_some(())
    });

    // Without a quorum, the other member still has the later write. The put is repeated after an election.
    let writer = Etcdctl::ours().with_endpoints(&[&urls[others[0]]]);
    eventually("a put", || writer.run(&["put", "key", "later"], "").status.success().then_some(()));
    cluster.members[others[1]].stop(Signal::KILL);
    let read = |name| std::fs::read(home.join(name)).expect("a snapshot");
    let good = read("current.db");
    let (is_success, log) = save(first, "current.db");
    assert!(!is_success && log.contains(&urls[others[0]]), "{log}");
    assert!(read("current.db") == good, "the good snapshot was replaced");
    assert!(log.contains("current.db.stale") && !read("current.db.stale").is_empty(), "{log}");

    cluster.members[others[0]].stop(Signal::KILL);
    let (is_success, log) = save(first, "survivor.db");
    assert!(is_success && log.contains("no other member was found that serves"), "{log}");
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
