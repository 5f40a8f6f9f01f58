//! All members are killed while a large transaction is in flight.

use etcd_tests::wire::bytes;
use etcd_tests::{Cluster, ClusterConfig, Outcome, RawClient, random};
use rand::RngExt as _;
use std::time::{Duration, Instant};

use super::{check_equal, kill_all};

/// The puts of one transaction, close to the operation limit. The last one is in a nested
/// transaction, which shares the limit with its parent.
const PUTS: usize = 126;
const VALUE_BYTES: usize = 12_000;
const ROUNDS: usize = 8;
/// The kill comes at a random time in this window. A transaction takes a fraction of it.
const KILL_WINDOW: Duration = Duration::from_millis(120);

#[test]
fn a_large_transaction_is_applied_completely_or_not_at_all() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let mut random = random::rng();
    for round in 0..ROUNDS {
        let raw = RawClient::connect(&cluster.members[round % 3].client_url);
        let prefix = format!("round{round}/");
        let kill_at = Instant::now() + KILL_WINDOW.mul_f64(random.random());
        let call = raw.open(etcd_tests::Call::new("KV/Txn").message(&transaction(&prefix)));
        while Instant::now() < kill_at {
            std::thread::yield_now();
        }
        kill_all(&mut cluster);
        let outcome = call.wait();
        cluster.start_all();
        cluster.wait_for_same_revision();
        for member in &cluster.members {
            let keys = member.client().get_prefix(&prefix).expect("it serves");
            let is_complete =
                keys.len() == PUTS && keys.iter().all(|kv| kv.value.len() == VALUE_BYTES);
            assert!(is_complete || keys.is_empty(), "{} keys on {}", keys.len(), member.name);
            let revisions: std::collections::BTreeSet<i64> =
                keys.iter().map(|kv| kv.mod_revision).collect();
            assert!(revisions.len() <= 1, "one transaction, one revision: {revisions:?}");
            if matches!(outcome, Outcome::Ok(_)) {
                assert!(is_complete, "it was acknowledged, and {} has nothing of it", member.name);
            }
        }
        check_equal(&cluster);
    }
}

/// Encodes a transaction close to the limits on bytes and operations.
fn transaction(prefix: &str) -> Vec<u8> {
    let put = |index: usize| {
        let key = format!("{prefix}{index:03}");
        bytes(2, &[bytes(1, key.as_bytes()), bytes(2, &vec![b'v'; VALUE_BYTES])].concat())
    };
    let operation = |content: Vec<u8>| bytes(2, &content);
    let mut txn: Vec<u8> = (0..PUTS - 1).flat_map(|index| operation(put(index))).collect();
    let inner = operation(put(PUTS - 1));
    txn.extend(operation(bytes(4, &inner)));
    assert!(txn.len() < 1_572_864 && txn.len() > 1_500_000, "{} bytes", txn.len());
    txn
}
