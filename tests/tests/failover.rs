//! The cluster keeps serving after its leader is killed or stopped.

use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Failure, History, Member, Signal};
use std::time::Duration;
use tonic::Code;

/// The timeout of one attempt. A put that was forwarded to the dead leader may get no response.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

const ROUNDS: usize = 4;

/// All errors that etcd returns during a leader loss.
const ETCD_FAILURES: &[(Code, &str)] = &[
    (Code::Unavailable, "etcdserver: no leader"),
    (Code::Unavailable, "etcdserver: leader changed"),
    (Code::Unavailable, "etcdserver: server stopped"),
    (Code::Unavailable, "etcdserver: request timed out"),
    (Code::Unavailable, "etcdserver: request timed out, possibly due to previous leader failure"),
    (Code::Unavailable, "etcdserver: request timed out, possibly due to connection lost"),
    (Code::DeadlineExceeded, "context deadline exceeded"),
    (Code::Cancelled, "etcdserver: request canceled"),
    (Code::Unknown, "raft proposal dropped"),
];

fn is_etcd_error(failure: &Failure) -> bool {
    let known = |(code, text): &(Code, &str)| failure.code == *code && failure.message == *text;
    // Clients do not retry "raft proposal dropped", so this server holds proposals back instead.
    let is_dropped = failure.code == Code::Unknown && server_is_ours();
    !is_dropped && ETCD_FAILURES.iter().any(known)
}

/// Retries a put until it succeeds. Every failure must be an etcd error or the client's own timeout.
fn wait_for_put(member: &Member) {
    let client = member.client().with_deadline(ATTEMPT_TIMEOUT);
    eventually("a put through another member", || {
        let result = client.put("after", "the leader's death");
        if let Err(failure) = &result {
            let is_client_timeout = failure.message.starts_with("no answer within");
            assert!(is_client_timeout || is_etcd_error(failure), "not an etcd error: {failure}");
        }
        result.ok()
    });
}

/// `partial_failures` checks that this server does not wait for the election timeout.
#[test]
fn a_put_through_another_member_succeeds_after_the_leader_was_killed() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    for _ in 0..ROUNDS {
        let leader = cluster.leader();
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        for at in others {
            let client = cluster.members[at].client();
            client.put("before", "the leader's death").expect("a healthy cluster");
        }
        cluster.members[leader].stop(Signal::KILL);
        others.into_iter().for_each(|at| wait_for_put(&cluster.members[at]));
        cluster.start_all();
    }
}

#[test]
fn clients_of_followers_see_only_etcd_errors_during_failover() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    for _ in 0..2 {
        let leader = cluster.leader();
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        let urls = others.map(|at| cluster.members[at].client_url.clone());
        let history = History::start_with_long_timeout(&urls, 6, "failover/");
        history.wait_for_more(20);
        cluster.members[leader].stop(Signal::KILL);
        history.wait_for_more(20);
        let record = history.finish();
        for (failure, after) in &record.failures {
            assert!(is_etcd_error(failure), "not an etcd error: {failure} ({after:?})");
        }
        cluster.start_all();
        let revision = cluster.wait_for_same_revision();
        assert!(revision > 1);
        for member in &cluster.members {
            let stored = member.client().get_prefix("failover/").expect("a serializable read");
            record.check(&member.name, &stored);
        }
        let clean = cluster.members[leader].client();
        clean.delete_prefix("failover/").expect("a healthy cluster");
    }
}

#[test]
fn a_leader_transfers_leadership_on_sigterm() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = cluster.leader();
    // The successor must be connected.
    cluster.members.iter().for_each(wait_for_put);
    let mut process = cluster.members[leader].take_process();
    process.stop(Signal::TERM);
    process.wait_for_line("leadership transfer finished");
    [1, 2].into_iter().for_each(|step| wait_for_put(&cluster.members[(leader + step) % 3]));
}
