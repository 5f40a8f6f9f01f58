//! Tests of the events that commands publish to watchers.

use etcd_mvcc::KeyRange;
use etcd_proto::etcdserverpb::InternalRaftRequest;
use etcd_raft::StateMachine as _;
use etcd_watch::{Filter, Interest, Notification, WatchStream};
use futures_util::FutureExt as _;
use prost::Message as _;

use crate::harness::{Harness, ProposedBy, delete, put, put_request, value_is};

/// A stream with one watcher of all keys. The start revision zero means the next revision.
fn watch_all(harness: &Harness, start_revision: i64) -> WatchStream {
    let range = KeyRange::From(b"\0"[..].into());
    let mut stream = harness.views.hub.stream();
    let interest = Interest { range, start_revision, filter: Filter::default() };
    stream.watch(0, interest).expect("a watcher");
    stream
}

/// The notifications that are ready, each as "revision: key key".
fn ready_events(stream: &mut WatchStream) -> Vec<String> {
    let notifications = std::iter::from_fn(|| stream.next().now_or_never());
    let notifications = notifications.map(|next| match next.expect("a readable store") {
        Notification::Changed(changed) => {
            let keys = changed.iter().map(|change| String::from_utf8_lossy(&change.kv.key));
            format!("{}: {}", changed.revision, keys.collect::<Vec<_>>().join(" "))
        }
        other => panic!("{other:?}"),
    });
    notifications.collect()
}

#[test]
fn watchers_have_the_event_before_the_caller_has_the_reply() {
    let mut harness = Harness::new();
    let mut stream = watch_all(&harness, 0);
    harness.put("a", "1");
    assert_eq!(ready_events(&mut stream), ["2: a"]);
    let commands = ["b", "c"].map(|key| {
        let put = Some(put_request(key, "1"));
        let request = InternalRaftRequest { put, ..InternalRaftRequest::default() };
        (request.encode_to_vec().into(), ProposedBy::Elsewhere)
    });
    harness.apply_bytes(&commands);
    assert_eq!(ready_events(&mut stream), ["3: b", "4: c"]);
}

#[test]
fn the_events_of_a_txn_come_together_and_a_refused_one_has_none() {
    let mut harness = Harness::new();
    let mut stream = watch_all(&harness, 0);
    let txn = |success, failure| etcd_proto::etcdserverpb::TxnRequest {
        compare: vec![value_is("a", "1")],
        success,
        failure,
    };
    let first = txn(vec![], vec![put("a", "1"), put("b", "1")]);
    harness.txn(first).expect("a txn");
    assert_eq!(ready_events(&mut stream), ["2: a b"]);
    harness.txn(txn(vec![delete("b", ""), delete("x", "")], vec![])).expect("a txn");
    harness.txn(txn(vec![delete("x", "")], vec![])).expect("a txn");
    let leased = etcd_proto::etcdserverpb::PutRequest { lease: 9, ..put_request("c", "1") };
    let operation = etcd_proto::etcdserverpb::request_op::Request::RequestPut(leased);
    let refused = txn(vec![put("d", "1"), crate::harness::operation(operation)], vec![]);
    harness.txn(refused).expect_err("no such lease");
    assert_eq!(ready_events(&mut stream), ["3: b"]);
}

#[test]
fn after_a_snapshot_watchers_get_the_events_that_they_missed() {
    let mut harness = Harness::new();
    let mut stream = watch_all(&harness, 0);
    harness.put("a", "1");
    harness.applier.reload().expect("a readable state");
    assert_eq!(ready_events(&mut stream), ["2: a"]);
    harness.put("b", "1");
    assert_eq!(ready_events(&mut stream), ["3: b"]);
}
