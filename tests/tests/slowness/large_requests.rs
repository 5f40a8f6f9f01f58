//! Large requests do not occupy the threads that serve other clients.
//!
//! The member has one worker thread. The tests compare its processor time with that of the other
//! threads, which does not depend on the speed or the load of the machine.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Client, Fixture, Member};
use pb::request_op::Request;
use std::collections::BTreeMap;
use std::fs;

#[test]
fn a_delete_of_many_keys_leaves_the_worker_free() {
    check(40, 500, 0, |client| assert_eq!(client.delete_prefix("k").expect("a delete"), 20_000));
}

/// The response has no values, so that only the read takes time, and sending it does not.
#[test]
fn a_range_that_reads_many_large_values_leaves_the_worker_free() {
    check(100, 3, 100 << 10, |client| {
        let request = pb::RangeRequest {
            key: "k".into(),
            range_end: "l".into(),
            sort_target: pb::range_request::SortTarget::Value.into(),
            keys_only: true,
            limit: 1,
            ..Default::default()
        };
        assert_eq!(client.range(request).expect("a range").count, 300);
    });
}

fn check(txns: usize, keys_per_txn: usize, value_bytes: usize, request: impl Fn(&Client)) {
    if !server_is_ours() {
        // Go preempts its goroutines, and has no such thread.
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.member(&["--max-txn-ops=500"]);
    member.environment.push(("TOKIO_WORKER_THREADS".to_owned(), "1".to_owned()));
    let client = member.start_serving();
    let (worker, _) = busiest_thread(&member, || {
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
    let (busiest, times) = busiest_thread(&member, || request(&client));
    assert_ne!(busiest, worker, "nanoseconds by thread: {times:?}");
}

/// The thread that takes the most processor time during `work`, and the times of all threads.
fn busiest_thread(member: &Member, work: impl FnOnce()) -> (String, BTreeMap<String, u64>) {
    let before = processor_times(member);
    work();
    let mut times = processor_times(member);
    times.iter_mut().for_each(|(id, time)| *time -= before.get(id).unwrap_or(&0));
    let (busiest, _) = times.iter().max_by_key(|(_, time)| **time).expect("a thread");
    (busiest.clone(), times)
}

/// Nanoseconds by thread id.
fn processor_times(member: &Member) -> BTreeMap<String, u64> {
    let threads = fs::read_dir(format!("/proc/{}/task", member.process().id()));
    let time = |thread: fs::DirEntry| {
        // The thread may have ended.
        let statistics = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        let time = statistics.split(' ').next()?.parse().ok()?;
        Some((thread.file_name().into_string().ok()?, time))
    };
    threads.expect("the member runs").flatten().filter_map(time).collect()
}
