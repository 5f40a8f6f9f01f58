//! Leases expire neither early nor late, even when the leader changes.

use etcd_tests::client::Consistency;
use etcd_tests::peer_latency::{Link, PeerLatency};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{Stopwatch, eventually, within};
use etcd_tests::{
    Call, Client, Cluster, ClusterConfig, Etcdctl, Member, Network, Outcome, RawClient, Signal,
    Slowdown, wire,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

/// An expired lease is revoked within this time: the leader checks twice a second.
const REVOKE_DELAY: Duration = Duration::from_secs(2);

/// A new leader is elected within this time of the old one's death.
const ELECTION_TIME: Duration = Duration::from_secs(4);

/// The least TTL is one and a half election timeouts, rounded up.
const MIN_TTL: i64 = 8;

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).expect("a positive number"))
}

fn clients(cluster: &Cluster) -> Vec<Client> {
    cluster.members.iter().map(Member::client).collect()
}

fn put_keys(client: &Client, lease: i64, keys: &[&str]) -> i64 {
    let put = |key: &&str| client.put_leased(key, "1", lease).expect("a put");
    keys.iter().map(put).last().expect("a key")
}

#[track_caller]
fn has_key(client: &Client, key: &str) -> bool {
    client.get(key, Consistency::Linearizable).expect("a healthy member").is_some()
}

/// Waits until a lease is revoked and returns the time at which that was observed.
#[track_caller]
fn wait_for_expiry(client: &Client, lease: i64, limit: Duration) -> Instant {
    within(limit, "the expiry of a lease", || {
        let left = client.time_to_live(lease).ok()?.ttl;
        (left == -1 && !client.leases().ok()?.contains(&lease)).then(Instant::now)
    })
}

#[test]
fn a_lease_is_granted_renewed_inspected_and_revoked_through_any_member() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let clients = clients(&cluster);
    for (at, client) in clients.iter().enumerate() {
        let other = &clients[(at + 1) % 3];
        let lease = client.grant(0, 30).expect("a lease");
        assert!(lease > 0, "{lease}");
        let key = format!("key-{at}");
        put_keys(client, lease, &[&key]);
        for client in &clients {
            let sent = Instant::now();
            assert_eq!(client.keep_alive(lease), Ok(30));
            let response = client.time_to_live(lease).expect("a response");
            let least = 29 - sent.elapsed().as_secs().cast_signed();
            assert!((least..30).contains(&response.ttl), "{response:?}");
            assert_eq!((response.id, response.granted_ttl), (lease, 30));
            assert_eq!(response.keys, std::slice::from_ref(&key));
        }
        other.revoke(lease).expect("the lease exists");
        for client in &clients {
            assert_eq!(client.keep_alive(lease), Ok(0));
            assert_eq!(client.time_to_live(lease).expect("a response").ttl, -1);
            assert!(!has_key(client, &key));
        }
        let again = client.revoke(lease).expect_err("it is gone");
        assert_eq!(again.message, "etcdserver: requested lease not found");
    }
    assert_eq!(clients[0].grant(-5, -5), Ok(-5));
    assert_eq!(clients[1].time_to_live(-5).expect("a response").granted_ttl, MIN_TTL);
}

#[test]
fn a_lease_lives_only_while_it_is_renewed_through_a_follower() {
    const TTL: i64 = MIN_TTL;
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let follower = &clients(&cluster)[(cluster.leader() + 1) % 3];
    let asked = Instant::now();
    let (kept, lost) = (follower.grant(1, TTL), follower.grant(2, TTL));
    let (kept, lost) = (kept.expect("a lease"), lost.expect("a lease"));
    put_keys(follower, kept, &["kept"]);
    let revision = put_keys(follower, lost, &["c", "a", "b"]);
    let expired = within(seconds(TTL) + REVOKE_DELAY, "the expiry of a lease", || {
        assert_eq!(follower.keep_alive(kept), Ok(TTL));
        (follower.time_to_live(lost).expect("a response").ttl == -1).then(Instant::now)
    });
    assert!(expired - asked >= seconds(TTL), "it expired too early");
    assert!(has_key(follower, "kept") && !has_key(follower, "a") && !has_key(follower, "c"));
    assert_eq!(cluster.wait_for_same_revision(), revision + 1, "one revision deletes all its keys");
    assert_eq!(follower.put("kept", "loose"), Ok(revision + 2));
    wait_for_expiry(follower, kept, seconds(TTL) + REVOKE_DELAY);
    assert!(has_key(follower, "kept"), "a put without the lease detaches the key");
}

#[test]
fn a_new_leader_resets_a_lease_to_its_full_ttl() {
    const TTL: i64 = 6;
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let follower = cluster.members[(leader + 1) % 3].client();
    let lease = follower.grant(0, TTL).expect("a lease");
    let revision = put_keys(&follower, lease, &["b", "a", "c"]);
    // Let most of the TTL elapse before killing the leader.
    eventually("most of the TTL to elapse", || {
        (follower.time_to_live(lease).expect("a response").ttl <= 1).then_some(())
    });
    cluster.members[leader].stop(Signal::KILL);
    let died = Instant::now();
    let response = eventually("the new leader's response", || {
        follower.time_to_live(lease).ok().filter(|response| response.ttl >= 0)
    });
    assert_eq!((response.granted_ttl, response.keys.len()), (TTL, 3));
    assert!(response.ttl + 1 >= TTL, "the TTL is reset: {response:?}");
    cluster.members[leader].start();
    cluster.members[leader].wait_until_ready();
    let expired = wait_for_expiry(&follower, lease, ELECTION_TIME + seconds(TTL) + REVOKE_DELAY);
    assert!(expired - died >= seconds(TTL), "it expired after {:?}", expired - died);
    assert_eq!(cluster.wait_for_same_revision(), revision + 1, "once, and in one revision");
    for client in clients(&cluster) {
        assert!(!has_key(&client, "a") && !has_key(&client, "b") && !has_key(&client, "c"));
        assert_eq!(client.leases(), Ok(vec![]));
        assert_eq!(client.keep_alive(lease), Ok(0));
    }
    assert_eq!(follower.put("after", "1"), Ok(revision + 2));
}

#[test]
fn a_continuously_renewed_lease_survives_failovers() {
    const TTL: i64 = 4;
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let lease = cluster.members[0].client().grant(0, TTL).expect("a lease");
    put_keys(&cluster.members[0].client(), lease, &["mine"]);
    for _ in 0..3 {
        let leader = cluster.leader();
        let followers = [(leader + 1) % 3, (leader + 2) % 3];
        let clients = followers.map(|at| cluster.members[at].client());
        cluster.members[leader].stop(Signal::KILL);
        let died = Instant::now();
        // Keep renewing past the expiry time that the old leader had for the lease.
        let mut renewed = 0;
        while died.elapsed() < seconds(TTL) + REVOKE_DELAY {
            for client in &clients {
                // Renewals fail during the election.
                if let Ok(ttl) = client.keep_alive(lease) {
                    assert_eq!(ttl, TTL, "it is gone {:?} after the leader", died.elapsed());
                    renewed += 1;
                }
            }
        }
        assert!(renewed > 10, "renewed {renewed} times");
        assert!(has_key(&clients[0], "mine"));
        cluster.members[leader].start();
        cluster.members[leader].wait_until_ready();
    }
}

#[test]
fn leases_survive_a_quorum_loss_longer_than_their_ttl() {
    const TTL: i64 = 4;
    const LEASES: i64 = 5;
    let cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let followers = [(leader + 1) % 3, (leader + 2) % 3].map(|at| &cluster.members[at]);
    let client = cluster.members[leader].client();
    for lease in 1..=LEASES {
        client.grant(lease, TTL).expect("a lease");
    }
    for lease in 1..=LEASES {
        assert_eq!(client.keep_alive(lease), Ok(TTL));
    }
    followers.iter().for_each(|member| member.process().signal(Signal::STOP));
    // Wait until all leases have expired by the leader's clock: its next check would revoke them.
    std::thread::sleep(seconds(TTL) * 2);
    followers.iter().for_each(|member| member.process().signal(Signal::CONT));
    for lease in 1..=LEASES {
        let renewed = eventually("a renewal", || client.keep_alive(lease).ok());
        assert_eq!(renewed, TTL, "lease {lease} is gone");
    }
}

/// etcd lets the lease expire.
#[test]
fn a_lease_survives_a_pause_of_the_only_member() {
    const TTL: i64 = 3;
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    let lease = client.grant(0, TTL).expect("a lease");
    member.process().pause();
    // The pause outlasts the lease.
    std::thread::sleep(seconds(TTL + 1));
    member.process().signal(Signal::CONT);
    assert_eq!(eventually("a renewal", || client.keep_alive(lease).ok()), TTL);
}

/// The round trip rises slowly, so that responses keep arriving, and then falls at once.
#[test]
fn spikes_of_latency_keep_no_lease_alive() {
    const TTL: i64 = 8;
    const STEP: Duration = Duration::from_millis(200);
    const STEPS_BETWEEN_SPIKES: u32 = 28;
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    let latency = PeerLatency::between(&mut cluster, Duration::ZERO);
    cluster.start_all();
    let client = cluster.members[cluster.leader()].client();
    put_keys(&client, client.grant(0, TTL).expect("a lease"), &["lock"]);
    let start = Instant::now();
    eventually("the expiry of a lease", || {
        let step = start.elapsed().div_duration_f64(STEP) as u32 % STEPS_BETWEEN_SPIKES;
        let round_trip = if step < 18 { STEP * step.min(12) } else { Duration::ZERO };
        latency.set(Link { round_trip, ..Link::default() });
        client.get("lock", Consistency::Serializable).ok()?.is_none().then_some(())
    });
}

#[test]
fn a_stale_leader_neither_renews_leases_nor_reports_them_expired() {
    const TTL: i64 = 2;
    let cluster = Cluster::start(&ClusterConfig::namespaces().default_timeouts());
    let network = cluster.network.as_ref().expect("namespaces");
    let old = cluster.leader();
    let next = (old + 1) % 3;
    let client = cluster.members[next].client();
    let lease = client.grant(0, TTL).expect("a lease");
    let target = cluster.members[next].id();
    let (name, url) = (network.name(old).to_owned(), cluster.members[old].client_url.clone());
    network.drop_inbound(old);
    let later = Arc::new(AtomicI64::new(0));
    let granted = later.clone();
    // A client on the old leader's own machine.
    let local = std::thread::spawn(move || {
        Network::enter(&name);
        let local = Client::new(&url).with_deadline(Duration::from_millis(200));
        // The call cannot complete until the old leader hears from the new one.
        let _ = local.move_leader(target);
        let started = Instant::now();
        let (mut held_until, mut denied) = (started, 0);
        while started.elapsed() < seconds(TTL) * 2 {
            let sent = Instant::now();
            if local.keep_alive(lease) == Ok(TTL) {
                held_until = sent + seconds(TTL);
            }
            let later = granted.load(Ordering::Acquire);
            denied += i32::from(later != 0 && local.keep_alive(later) == Ok(0));
        }
        (held_until, denied)
    });
    // A request sent before the election may hang waiting for the old leader.
    let short_deadline_client =
        cluster.members[next].client().with_deadline(Duration::from_secs(1));
    let new_lease = eventually("another leader", || short_deadline_client.grant(0, 60).ok());
    later.store(new_lease, Ordering::Release);
    let expired = wait_for_expiry(&client, lease, ELECTION_TIME + seconds(TTL) + REVOKE_DELAY);
    let (held_until, denied) = local.join().expect("no panic");
    assert!(expired >= held_until, "it expired {:?} too early", held_until - expired);
    assert_eq!(denied, 0, "a live lease was reported as expired");
}

#[test]
fn one_client_renews_very_many_leases_at_once_through_a_follower() {
    // More unread messages than the HTTP/2 library buffers.
    const RENEWALS: usize = 40_000;
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let follower = &cluster.members[(cluster.leader() + 1) % 3];
    let lease = follower.client().grant(0, 60).expect("a lease");
    let renewal = wire::number(1, lease);
    let call = Call::new("Lease/LeaseKeepAlive");
    let call = (0..RENEWALS).fold(call, |call, _| call.message(&renewal));
    match RawClient::connect(&follower.client_url).send(call) {
        Outcome::Ok(responses) => assert_eq!(responses.len(), RENEWALS),
        other => panic!("{other}"),
    }
}

#[test]
fn leases_and_their_keys_survive_killing_all_members() {
    const TTL: i64 = 10;
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let client = cluster.members[0].client();
    let lease = client.grant(0, TTL).expect("a lease");
    let long = client.grant(0, 1000).expect("a lease");
    let revision = put_keys(&client, lease, &["a", "b"]);
    client.put("a", "loose").expect("a put");
    for member in &mut cluster.members {
        member.stop(Signal::KILL);
    }
    let restarted = Instant::now();
    cluster.start_all();
    let client = cluster.members[0].client();
    let response = eventually("the new leader's response", || client.time_to_live(lease).ok());
    assert_eq!((response.granted_ttl, response.keys), (TTL, vec!["b".into()]));
    let expired = wait_for_expiry(&client, lease, ELECTION_TIME + seconds(TTL) + REVOKE_DELAY);
    assert!(expired - restarted >= seconds(TTL));
    assert!(has_key(&client, "a") && !has_key(&client, "b"));
    assert_eq!(cluster.wait_for_same_revision(), revision + 2);
    assert_eq!(client.leases(), Ok(vec![long]));
}

#[test]
fn mass_lease_expiry_does_not_delay_puts() {
    const LEASES: usize = 1500;
    const TTL: i64 = 4;
    const GRANTERS: usize = 10;
    // Without syncs, the writes of other programs do not delay a put.
    let cluster = Cluster::start(&ClusterConfig::loopback(1).flag("--unsafe-no-fsync"));
    let (member, mut slowdown) = (&cluster.members[0], Slowdown::start());
    let grant = || {
        let client = member.client();
        for _ in 0..LEASES / GRANTERS {
            // The lease may expire before its put.
            eventually("a key with a lease", || {
                let lease = client.grant(0, TTL).ok()?;
                client.put_leased(&format!("many/{lease}"), "1", lease).ok()
            });
        }
    };
    std::thread::scope(|scope| (0..GRANTERS).for_each(|_| drop(scope.spawn(grant))));
    let (client, mut slowest) = (member.client(), Duration::ZERO);
    let limit = seconds(TTL) + REVOKE_DELAY * 10 * slowdown.factor();
    within(limit, "the expiry of all leases", || {
        let stopwatch = Stopwatch::start();
        client.put("other", "1").expect("a put");
        slowest = slowest.max(stopwatch.running_time());
        client.leases().expect("a list").is_empty().then_some(())
    });
    assert_eq!(client.get_prefix("many/").expect("a list").len(), 0);
    assert!(slowest < Duration::from_millis(500) * slowdown.factor(), "a put took {slowest:?}");
}

#[test]
fn etcdctl_manages_leases() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let etcdctl = Etcdctl::newest().with_endpoints(&cluster.advertised_urls());
    let granted = etcdctl.succeed(&["lease", "grant", "60"]);
    let id = granted.split(' ').nth(1).expect("lease ID granted").to_owned();
    assert_eq!(granted, format!("lease {id} granted with TTL(60s)\n"));
    etcdctl.succeed(&["put", "a", "1", "--lease", &id]);
    assert_eq!(etcdctl.succeed(&["lease", "list"]), format!("found 1 leases\n{id}\n"));
    let renewed = etcdctl.succeed(&["lease", "keep-alive", "--once", &id]);
    assert_eq!(renewed, format!("lease {id} keepalived with TTL(60)\n"));
    let response = etcdctl.succeed(&["lease", "timetolive", "--keys", &id]);
    let (head, tail) = response.split_once("remaining(").expect("the remaining TTL");
    assert_eq!(head, format!("lease {id} granted with TTL(60s), "));
    assert!(tail.ends_with("s), attached keys([a])\n"), "{response}");
    assert_eq!(etcdctl.succeed(&["lease", "revoke", &id]), format!("lease {id} revoked\n"));
    assert_eq!(etcdctl.succeed(&["get", "a"]), "");
    let response = etcdctl.succeed(&["lease", "timetolive", &id]);
    assert_eq!(response, format!("lease {id} already expired\n"));
    let expired = etcdctl.succeed(&["lease", "keep-alive", &id]);
    assert_eq!(expired, format!("lease {id} expired or revoked.\n"));
}
