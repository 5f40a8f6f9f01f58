//! A peer that does not belong to the cluster is rejected with a logged reason, and the cluster
//! keeps serving.

use etcd_tests::cluster::peer_tls_flags;
use etcd_tests::wait::eventually;
use etcd_tests::{
    Certificates, Cluster, ClusterConfig, History, Member, NetworkNamespace, Signal, ports,
};
use std::io::{ErrorKind, Read as _};
use std::net::TcpListener;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// How long to wait after the rejection to confirm that the peer does not become ready.
const UNREADY_PERIOD: Duration = Duration::from_secs(4);

/// A cluster with peer TLS under write load. One follower is stopped, so its URLs are free.
struct Fixture {
    cluster: Cluster,
    /// The indexes of the running members.
    members: [usize; 2],
    /// The index of the stopped follower.
    stopped: usize,
    history: History,
    /// The term before the foreign peer came.
    term: u64,
}

impl Fixture {
    fn start() -> Fixture {
        let mut cluster = Cluster::start(&ClusterConfig::loopback(3).tls());
        let leader = cluster.leader();
        let stopped = (leader + 1) % 3;
        let members = [leader, (leader + 2) % 3];
        cluster.members[stopped].stop(Signal::TERM);
        let urls = members.map(|at| cluster.members[at].client_url.clone());
        let history = History::start_with_long_timeout(&urls, 2, "during/");
        history.wait_for_more(10);
        let term = term_of(&cluster, leader);
        Fixture { cluster, members, stopped, history, term }
    }

    /// Configures a member with the stopped follower's name and URLs, but without its data.
    fn foreign_peer(&self) -> Member {
        let original = &self.cluster.members[self.stopped];
        let mut foreign_peer =
            Member::new("stranger", self.cluster.home.path(), NetworkNamespace::Current);
        foreign_peer.client_url.clone_from(&original.client_url);
        foreign_peer.peer_url.clone_from(&original.peer_url);
        foreign_peer.arguments.clone_from(&original.arguments);
        let data_dir = foreign_peer.data_dir.display().to_string();
        foreign_peer.set_flag("--data-dir", &data_dir);
        foreign_peer
    }

    /// Starts a peer that has founded its cluster unaware of this one, because it did not trust the certificates.
    fn start_with_own_cluster(&self, foreign_peer: &mut Member) {
        let directory = self.cluster.home.path().join("other-authority");
        let others = Certificates::new(&directory, &[IpAddr::from(Ipv4Addr::LOCALHOST)]);
        let arguments = foreign_peer.arguments.clone();
        foreign_peer.set_flag("--peer-trusted-ca-file", &others.ca.to_string_lossy());
        foreign_peer.start();
        foreign_peer.process().wait_for_line("now serving peer");
        foreign_peer.kill();
        foreign_peer.arguments = arguments;
        foreign_peer.start();
    }

    /// Waits until each running member has logged `line`.
    fn wait_for_rejections(&self, line: &str) {
        for at in self.members {
            self.cluster.members[at].process().wait_for_line(line);
        }
    }

    /// Checks that the peer stays unready, the member list and the term are unchanged, and no put has failed.
    fn check_undisturbed(self, foreign_peer: &Member) {
        assert!(foreign_peer.stays_unready(UNREADY_PERIOD), "a foreign peer serves clients");
        self.history.wait_for_more(50);
        for at in self.members {
            let list = self.cluster.members[at].client().members().expect("a member answers");
            let mut names: Vec<_> = list.members.into_iter().map(|m| m.name).collect();
            names.sort();
            assert_eq!(names, ["m1", "m2", "m3"]);
            assert_eq!(term_of(&self.cluster, at), self.term);
        }
        let record = self.history.finish();
        assert!(record.failures.is_empty(), "puts failed: {:?}", record.failures);
    }
}

fn term_of(cluster: &Cluster, member: usize) -> u64 {
    cluster.members[member].client().status().expect("a status").raft_term
}

#[test]
fn a_member_with_another_cluster_token_is_rejected_on_both_sides() {
    let fixture = Fixture::start();
    let mut foreign_peer = fixture.foreign_peer();
    foreign_peer.set_flag("--initial-cluster-token", "another-cluster");
    fixture.start_with_own_cluster(&mut foreign_peer);
    foreign_peer.process().wait_for_line("cluster id mismatch");
    fixture.wait_for_rejections("cluster id mismatch");
    fixture.check_undisturbed(&foreign_peer);
}

#[test]
fn a_member_with_another_initial_cluster_is_rejected_on_both_sides() {
    let fixture = Fixture::start();
    let mut foreign_peer = fixture.foreign_peer();
    let peer_url = format!("https://127.0.0.1:{}", ports::free());
    let cluster = format!("{},m4={peer_url}", fixture.cluster.initial_cluster());
    for (flag, value) in [
        ("--name", "m4"),
        ("--listen-peer-urls", &peer_url),
        ("--initial-advertise-peer-urls", &peer_url),
        ("--initial-cluster", &cluster),
    ] {
        foreign_peer.set_flag(flag, value);
    }
    fixture.start_with_own_cluster(&mut foreign_peer);
    foreign_peer.process().wait_for_line("cluster id mismatch");
    foreign_peer.process().wait_for_line("request sent was ignored due to cluster ID mismatch");
    fixture.wait_for_rejections("cluster id mismatch");
    fixture.check_undisturbed(&foreign_peer);
}

#[test]
fn a_peer_with_an_untrusted_certificate_is_rejected_on_both_sides() {
    let fixture = Fixture::start();
    let directory = fixture.cluster.home.path().join("other-authority");
    let others = Certificates::new(&directory, &[IpAddr::from(Ipv4Addr::LOCALHOST)]);
    let mut foreign_peer = fixture.foreign_peer();
    for flag in peer_tls_flags(&others) {
        let (flag, value) = flag.split_once('=').expect("a flag and its value");
        foreign_peer.set_flag(flag, value);
    }
    // The peer trusts the cluster's CA, but the cluster does not trust the peer's.
    let ca = fixture.cluster.certificates.as_ref().expect("the cluster has TLS").ca.clone();
    foreign_peer.set_flag("--peer-trusted-ca-file", &ca.to_string_lossy());
    foreign_peer.start();
    fixture.wait_for_rejections("rejected connection on peer endpoint");
    foreign_peer.process().wait_for_line("certificate");
    fixture.check_undisturbed(&foreign_peer);
}

#[test]
fn a_member_that_lost_its_data_cannot_bootstrap_again() {
    let fixture = Fixture::start();
    let mut foreign_peer = fixture.foreign_peer();
    // On a small machine the writers would take the time that the peers need for their answers.
    fixture.history.finish();
    // As in etcd, the peers have a second to answer, and a member that hears from none of them goes on.
    let mut process = eventually("an answer within a second", || {
        foreign_peer.start();
        let process = foreign_peer.take_process();
        if process.find_line("starting local member", Duration::from_secs(60)).is_none() {
            return Some(process);
        }
        drop(process);
        foreign_peer.delete_data();
        None
    });
    let status = process.wait_for_exit();
    process.wait_for_line("has already been bootstrapped");
    assert_eq!(status.code(), Some(1));
    for at in fixture.members {
        fixture.cluster.members[at].client().put("after", "").expect("the cluster serves");
        assert_eq!(term_of(&fixture.cluster, at), fixture.term);
    }
}

/// Members that start together have bound their ports, but do not answer yet.
#[test]
fn a_new_member_asks_all_its_silent_peers_at_once() {
    if !etcd_tests::process::server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    // On a busy machine a request may time out before this test has looked.
    eventually("two open requests at each peer", || {
        let peers = [1, 2].map(|at| {
            TcpListener::bind(cluster.members[at].peer_url.trim_start_matches("http://"))
        });
        let [Ok(first), Ok(second)] = peers else { return None };
        let member = &mut cluster.members[0];
        member.start();
        let requests = [&first, &first, &second, &second].map(|peer| peer.accept().unwrap().0);
        let are_open = requests.into_iter().all(|mut request| {
            request.set_nonblocking(true).unwrap();
            request.read_to_end(&mut Vec::new()).is_err_and(|it| it.kind() == ErrorKind::WouldBlock)
        });
        member.stop(Signal::KILL);
        // It may have no data yet.
        let _ = std::fs::remove_dir_all(&member.data_dir);
        are_open.then_some(())
    });
}
