//! What the quiet tenant, the neighbour and the operator do while the team's job runs.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use etcd_proto::etcdserverpb as pb;
use etcd_tests::Client;
use etcd_tests::client::Consistency;
use serde_json::json;

use super::round::{Access, Disturbance};
use super::world::{STORE_BYTES, World};

/// The quiet tenant pauses so long between its turns, which keeps its history small.
const QUIET_PAUSE: Duration = Duration::from_millis(10);

const LARGE_VALUES: usize = 4;
const LARGE_VALUE_BYTES: usize = 250_000;
/// Together they would store one and a half times the store's quota.
const COPYING_TXNS: usize = STORE_BYTES * 3 / 2 / (LARGE_VALUES * LARGE_VALUE_BYTES);
const LEAKED_LEASES: usize = 50;
const ADDED_TEAMS: usize = 30;

/// Runs the job beside the round's disturbances. The quiet tenant goes on until all have ended.
pub(super) fn around(world: &World<'_>, job: impl FnOnce()) {
    // The job then certainly meets the debt of a large response.
    if world.round.disturbances.contains(&Disturbance::Exports) {
        disturb(world, Disturbance::Exports);
    }
    thread::scope(|outer| {
        let (_running, ended) = channel::<()>();
        let quiet = move || {
            let client = world.client("quiet");
            while ended.recv_timeout(QUIET_PAUSE) == Err(RecvTimeoutError::Timeout) {
                take_quiet_turn(&client);
            }
            take_quiet_turn(&client);
        };
        outer.spawn(quiet);
        thread::scope(|inner| {
            for disturbance in &world.round.disturbances {
                inner.spawn(|| disturb(world, *disturbance));
            }
            job();
        });
    });
}

fn take_quiet_turn(client: &Client) {
    let lease = client.grant(0, 600).expect("the quiet tenant's grant");
    client.put_leased("/quiet/leader", "me", lease).expect("the quiet tenant's put");
    let found = client.get("/quiet/leader", Consistency::Linearizable);
    assert_eq!(found.expect("the quiet tenant's get").map(|it| it.lease), Some(lease));
    assert_eq!(client.get_prefix("/quiet/").expect("the quiet tenant's list").len(), 1);
    assert_eq!(client.keep_alive(lease).expect("the quiet tenant's renewal"), 600);
    client.revoke(lease).expect("the quiet tenant's revocation");
}

fn disturb(world: &World<'_>, disturbance: Disturbance) {
    match disturbance {
        Disturbance::Exports => export(world),
        Disturbance::CopiesValues => copy_values(world),
        Disturbance::LeaksLeases => leak_leases(world),
        // It needs the id of a lease, so the team's job calls `try_to_take`.
        Disturbance::TakesLeases => {}
        Disturbance::AddsTeams => {
            let team = |number| json!({"read-write": [format!("/new/{number}/")]});
            let teams = (0..ADDED_TEAMS).map(|number| (format!("new-{number}"), team(number)));
            world.apply(&json!({"users": serde_json::Map::from_iter(teams)}));
        }
    }
}

fn export(world: &World<'_>) {
    let output = world.etcdctl("neighbour").succeed(&["export", "--prefix", &world.prefix("team")]);
    let has_keys = output.lines().any(|line| line.starts_with(r#"{"key":"#));
    assert_eq!(has_keys, world.round.others == Access::Permissions);
}

fn copy_values(world: &World<'_>) {
    let client = world.client("neighbour");
    let copy = |number| {
        let key = format!("/neighbour/{number}");
        client.put(&key, &"v".repeat(LARGE_VALUE_BYTES)).expect("within the neighbour's quota");
        let put = pb::PutRequest { key: key.into(), ignore_value: true, ..Default::default() };
        pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
    };
    let success = (0..LARGE_VALUES).map(copy).collect();
    let txn = pb::TxnRequest { success, ..Default::default() };
    let clients = Vec::from_iter((0..COPYING_TXNS).map(|_| world.client("neighbour")));
    let refusals: Vec<String> = thread::scope(|scope| {
        let calls = clients.iter().map(|client| scope.spawn(|| client.txn(txn.clone())));
        let results = Vec::from_iter(calls).into_iter().map(|it| it.join().expect("no panic"));
        results.filter_map(Result::err).map(|refusal| refusal.message).collect()
    });
    assert!(!refusals.is_empty(), "the store has no room for all copies");
    let own_name = match world.round.others {
        Access::Permissions => "/neighbour/",
        Access::Keyspace => "the keyspace",
    };
    let is_own_fault = |refusal: &String| refusal.contains(own_name);
    assert!(refusals.iter().all(is_own_fault), "{refusals:#?}");
}

fn leak_leases(world: &World<'_>) {
    world.apply(&json!({"users": {"neighbour": {"max-leases": LEAKED_LEASES}}}));
    let client = world.client("neighbour");
    for _ in 0..LEAKED_LEASES {
        client.grant(0, 600).expect("within the neighbour's max-leases");
    }
    let refusal = client.grant(0, 600).expect_err("one lease too many");
    assert!(refusal.message.contains("max-leases"), "{refusal}");
}

/// The neighbour tries to end or block a lease of the team, if the round has that disturbance.
pub(super) fn try_to_take(world: &World<'_>, lease: i64) {
    if world.round.disturbances.contains(&Disturbance::TakesLeases) {
        let client = world.client("neighbour");
        client.put_leased("/neighbour/block", "", lease).expect_err("another team's lease");
        client.revoke(lease).expect_err("another team's lease");
    }
}
