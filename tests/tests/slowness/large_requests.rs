//! Large requests do not occupy the threads that serve other clients.
//!
//! The member has one worker thread. The tests compare its counters with those of the other threads,
//! which does not depend on the speed or the load of the machine.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Client, Fixture, Member};
use pb::request_op::Request;
use std::collections::BTreeMap;
use std::fs;

/// A counter of a thread: its file in `/proc`, and the index of its word there.
type Counter = (&'static str, usize);
const PROCESSOR_TIME: Counter = ("schedstat", 0);
const BYTES_READ: Counter = ("io", 1);

#[test]
fn a_delete_of_many_keys_leaves_the_worker_free() {
    check([40, 500, 0], PROCESSOR_TIME, |client| {
        assert_eq!(client.delete_prefix("k").expect("a delete"), 20_000);
    });
}

#[test]
fn a_range_of_many_large_values_leaves_the_worker_free() {
    check([100, 3, 100 << 10], BYTES_READ, |client| {
        assert_eq!(client.get_prefix("k").expect("a range").len(), 300);
    });
}

fn check(
    [txns, keys_per_txn, value_bytes]: [usize; 3],
    counter: Counter,
    request: impl Fn(&Client),
) {
    if !server_is_ours() {
        // Go preempts its goroutines, and has no such thread.
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.member(&["--max-txn-ops=500"]);
    member.environment.push(("TOKIO_WORKER_THREADS".to_owned(), "1".to_owned()));
    let client = member.start_serving();
    let (worker, _) = busiest_thread(&member, PROCESSOR_TIME, || {
        (0..500).for_each(|_| drop(client.members().expect("a list")));
    });
    for txn in 0..txns {
        let put = |key| pb::RequestOp {
            request: Some(Request::RequestPut(pb::PutRequest {
                key: format!("k{txn}/{key}").into(),
                value: vec![b'v'; value_bytes].into(),
                ..Default::default()
            })),
        };
        let success = (0..keys_per_txn).map(put).collect();
        client.txn(pb::TxnRequest { success, ..Default::default() }).expect("a txn");
    }
    let (busiest, counts) = busiest_thread(&member, counter, || request(&client));
    assert!(busiest != worker && counts[&busiest] > 0, "the worker is {worker}: {counts:?}");
}

/// The thread whose counter grows most during `work`, and the growth for all threads.
fn busiest_thread(
    member: &Member,
    counter: Counter,
    work: impl FnOnce(),
) -> (String, BTreeMap<String, u64>) {
    let before = read_counters(member, counter);
    work();
    let mut counts = read_counters(member, counter);
    counts.iter_mut().for_each(|(id, count)| *count -= before.get(id).unwrap_or(&0));
    let (busiest, _) = counts.iter().max_by_key(|(_, count)| **count).expect("a thread");
    (busiest.clone(), counts)
}

/// The counter by thread id.
fn read_counters(member: &Member, (file, word): Counter) -> BTreeMap<String, u64> {
    let threads = fs::read_dir(format!("/proc/{}/task", member.process().id()));
    let read = |thread: fs::DirEntry| {
        // The thread may have ended.
        let text = fs::read_to_string(thread.path().join(file)).ok()?;
        let count = text.split_whitespace().nth(word)?.parse().ok()?;
        Some((thread.file_name().into_string().ok()?, count))
    };
    threads.expect("the member runs").flatten().filter_map(read).collect()
}
