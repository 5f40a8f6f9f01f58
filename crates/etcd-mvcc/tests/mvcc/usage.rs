//! What keys and their histories take.

use std::ops::ControlFlow;

use etcd_mvcc::{Error, KeyUsage};

use crate::support::{TestStore, all, put, span, text};

fn usages(store: &TestStore, revision: i64, since: i64) -> Vec<(String, KeyUsage)> {
    let mut found = Vec::new();
    let walk = store.mvcc.reader().usage(span("a", "z"), revision, since).unwrap();
    let next = walk.run(|key, usage| {
        found.push((text(key), usage));
        ControlFlow::Continue(())
    });
    assert_eq!(next.unwrap(), None);
    found
}

fn live_bytes(store: &TestStore) -> u64 {
    store.range(&all()).unwrap().kvs.iter().map(|record| record.len() as u64).sum()
}

#[test]
fn a_history_of_many_steps_is_counted_once() {
    let mut store = TestStore::new();
    store.txn(|txn| (0..10_000).for_each(|_| drop(txn.put(put("hot", "value")).unwrap())));
    store.txn(|txn| (0..600).for_each(|at| drop(txn.put(put(&format!("k{at}"), "")).unwrap())));
    store.delete("k1", "k2");
    let found = usages(&store, 0, 0);
    assert_eq!(found.len(), 601);
    assert_eq!((&found[0].0[..], found[0].1.writes), ("hot", 10_000));
    let sum = |of: fn(&KeyUsage) -> u64| found.iter().map(|(_, usage)| of(usage)).sum::<u64>();
    assert_eq!(sum(|it| it.writes), 10_000 + 600 + 111);
    assert_eq!(sum(|it| it.live_bytes.unwrap_or(0).into()), live_bytes(&store));
    let rows = store.rows().iter().map(|(_, record)| record.len() as u64 / 2).sum::<u64>();
    assert_eq!(sum(|it| it.history_bytes), rows - live_bytes(&store));
}

#[test]
fn a_compaction_counts_before_it_is_carried_out_and_fails_a_walk_that_it_overtakes() {
    let mut store = TestStore::new();
    let revisions = ["1", "22", "333"].map(|value| store.put("a", value));
    let mvcc = store.mvcc.clone();
    let overtaken = mvcc.reader().usage(span("a", "z"), 0, 0).unwrap();
    let expected = usages(&store, 0, revisions[1]);
    assert_eq!(expected[0].1.writes, 1);
    store.compact(revisions[1]).unwrap();
    assert_eq!(usages(&store, 0, 0), expected);
    store.run_compactions();
    assert_eq!(usages(&store, 0, 0), expected);
    assert!(matches!(overtaken.run(|_, _| ControlFlow::Continue(())), Err(Error::Compacted)));
}
