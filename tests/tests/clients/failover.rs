//! Leases, locks and elections, while one leader is killed and the next one is stopped.

use etcd_proto::etcdserverpb::RangeRequest;
use etcd_tests::drivers::Driver;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Signal};

use super::comparison::{Case, Side, compare};

/// The time to live of the clients' leases. etcd takes up to seven seconds to stop.
const TTL_SECONDS: i64 = 20;

pub(super) fn a_lease_outlasts_failovers(case: Case) {
    let keys = compare(case, |side| {
        let mut cluster = start(side, 3);
        let mut holder = session(side, &cluster, "holder");
        holder.insist("attach /leased");
        fail_over(&mut cluster, || ());
        let client = cluster.members[0].client();
        eventually("a read", || client.get_prefix("/leased").ok()).len()
    });
    assert_eq!(keys, 1);
}

pub(super) fn a_lock_outlasts_failovers(case: Case) {
    is_handed_over_after_failovers(case, "lock /queue", "unlock");
}

pub(super) fn an_election_outlasts_failovers(case: Case) {
    is_handed_over_after_failovers(case, "campaign /queue value", "resign");
}

fn is_handed_over_after_failovers(case: Case, take: &str, release: &str) {
    let had_two_holders = compare(case, |side| {
        let mut cluster = start(side, 3);
        let mut holder = session(side, &cluster, "holder");
        let mut waiter = session(side, &cluster, "waiter");
        holder.insist(take);
        let keys = count_keys(&cluster);
        let mut is_taken = false;
        // Some libraries queue with a key, and the others give up and are asked again.
        eventually("a waiter", || {
            is_taken = waiter.poll(take);
            (is_taken || waiter.has_had_error() || count_keys(&cluster) > keys).then_some(())
        });
        fail_over(&mut cluster, || is_taken = is_taken || waiter.poll(take));
        if !is_taken {
            holder.insist(release);
            waiter.insist(take);
        }
        is_taken
    });
    assert!(!had_two_holders);
}

pub(super) fn an_observer_waits_for_a_first_leader(case: Case) {
    compare(case, |side| {
        let cluster = start(side, 1);
        let mut observer = session(side, &cluster, "observer");
        let mut candidate = session(side, &cluster, "candidate");
        observer.run("observe /queue");
        // eetcd misses the first leader on etcd too.
        for command in ["campaign /queue first", "resign", "campaign /queue second"] {
            candidate.run(command);
        }
        eventually("the second leader", || (observer.leader() == Some("second")).then_some(()));
    });
}

/// The default timeouts keep etcd's elections much shorter than the leases.
fn start(side: &Side, size: usize) -> Cluster {
    let mut cluster = side.prepare(&ClusterConfig::loopback(size).default_timeouts());
    side.start(&mut cluster);
    cluster
}

fn session(side: &Side, cluster: &Cluster, name: &str) -> Driver {
    let mut driver = side.connect(cluster, name);
    driver.insist(&format!("session {TTL_SECONDS}"));
    driver
}

fn count_keys(cluster: &Cluster) -> i64 {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let client = cluster.members[0].client();
    eventually("a read", || client.range(all.clone()).ok()).count
}

/// Replaces two leaders, and waits until a lease that nobody renews would have expired. Calls `meanwhile` often.
fn fail_over(cluster: &mut Cluster, mut meanwhile: impl FnMut()) {
    for signal in [Signal::KILL, Signal::TERM] {
        let leader = cluster.leader();
        cluster.members[leader].stop(signal);
        meanwhile();
        cluster.leader();
        cluster.start_all();
        meanwhile();
    }
    let client = cluster.members[0].client();
    // A new leader adds an election timeout to each lease.
    let unrenewed = eventually("a lease", || client.grant(0, TTL_SECONDS + 3).ok());
    eventually("its expiry", || {
        meanwhile();
        client.leases().ok().filter(|leases| !leases.contains(&unrenewed))
    });
}
