//! No request of a tenant reaches a key or a lease of anybody else.
//!
//! Two tenants send random requests to one member. Each sends them to a member of its own too, which
//! has no keyspaces. The responses and the events must be equal, apart from the gaps in the revisions,
//! and root must find everything else unchanged.

mod requests;
mod tenant;

use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::mvccpb::KeyValue;
use etcd_tests::parity::Operation;
use etcd_tests::process::server_is_ours;
use etcd_tests::random::{rng, rounds, usual_or_full};
use etcd_tests::{Client, Cluster, ClusterConfig, keyspaces};
use rand::RngExt as _;

use requests::{Draw, ROOTS_LEASE, TTL_SECONDS};
use tenant::Tenant;

/// The second keyspace begins where the first one ends.
const TENANTS: [(&str, &str); 2] = [("first", "/a/"), ("second", "/a0")];
/// They are at the borders of both keyspaces. A prefix itself would be a tenant's empty key.
const ROOTS_KEYS: [&str; 7] = ["\0", "/a", "/a/", "/a0", "/a1", "/b", "k"];
const REQUESTS_PER_ROUND: usize = 60;

/// What a tenant must not change.
#[derive(Debug, PartialEq)]
struct Foreign {
    keys: Vec<KeyValue>,
    leases: Vec<i64>,
}

#[test]
fn no_request_reaches_a_neighbours_key_or_lease() {
    if !server_is_ours() {
        return;
    }
    let config = ClusterConfig::loopback(1).flag("--unsafe-no-fsync");
    let shared =
        Cluster::start(&keyspaces::FLAGS.into_iter().fold(config.clone(), ClusterConfig::flag));
    let member = &shared.members[0];
    keyspaces::host_blocking(&member.client_url, &TENANTS);
    let root = keyspaces::client(&member.client_url, "root");
    root.grant(ROOTS_LEASE, TTL_SECONDS).expect("a lease");
    for key in ROOTS_KEYS {
        root.put_leased(key, "root's", ROOTS_LEASE).expect("a put");
    }
    let mut tenants = TENANTS.map(|(user, prefix)| Tenant::new(member, user, prefix, &config));

    let mut rng = rng();
    let rounds = rounds(usual_or_full(3, 100));
    for _ in 0..rounds {
        let watches = tenants.each_ref().map(|tenant| tenant.watch(member, tenant.next_revision()));
        let starts = tenants.each_ref().map(Tenant::next_revision);
        for _ in 0..REQUESTS_PER_ROUND {
            let tenant = &mut tenants[rng.random_range(..TENANTS.len())];
            send(&root, tenant, rng.random(), Draw::request);
        }
        for ((tenant, live), start) in tenants.iter_mut().zip(watches).zip(starts) {
            send(&root, tenant, 0, Draw::last_write);
            tenant.compare_events(live);
            tenant.compare_events(tenant.watch(member, start));
            // Watchers have no events left here, whose previous values a compaction could take.
            send(&root, tenant, rng.random(), Draw::compaction);
        }
    }
    // Guards against requests that are nearly all refused.
    assert!(tenants.iter().all(|tenant| tenant.next_revision() > 3 * rounds as i64));
}

fn send(root: &Client, tenant: &mut Tenant, seed: u64, draw: fn(&mut Draw) -> Operation) {
    let before = foreign(root, tenant);
    let request = tenant.compare_responses(seed, draw, &before.leases);
    assert_eq!(foreign(root, tenant), before, "{} has sent {request:?}", tenant.prefix);
}

fn foreign(root: &Client, tenant: &Tenant) -> Foreign {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let mut keys = root.range(all).expect("all keys").kvs;
    keys.retain(|kv| kv.key.strip_prefix(tenant.prefix.as_bytes()).is_none_or(<[u8]>::is_empty));
    let own_leases = tenant.leases();
    let mut leases = root.leases().expect("all leases");
    leases.retain(|lease| !own_leases.contains(lease));
    leases.sort_unstable();
    Foreign { keys, leases }
}
