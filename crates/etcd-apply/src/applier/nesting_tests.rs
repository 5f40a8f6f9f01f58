//! Tests that txns of the maximum depth have the same result on every member, whatever its stack
//! size.

use etcd_nesting::{Deep, MAX_DEPTH};
use etcd_proto::etcdserverpb::{InternalRaftRequest, TxnRequest};

use crate::harness::{Harness, ProposedBy, delete, nested, put, value_is};
use crate::{CommandResponse, Refusal, Reply};

/// The maximum nesting depth of txns in a request.
const DEEPEST: usize = MAX_DEPTH / 2 - 1;

/// Nests txns `levels` deep. Each has a comparison, a delete and the next txn.
fn deep(levels: usize, innermost: TxnRequest) -> Deep<TxnRequest> {
    Deep::new((1..levels).fold(innermost, |inner, _| TxnRequest {
        compare: vec![value_is("a", "1")],
        success: vec![delete("x", ""), nested(inner)],
        failure: vec![],
    }))
}

fn innermost() -> TxnRequest {
    TxnRequest { success: vec![put("b", "2")], ..TxnRequest::default() }
}

/// Applies a txn on a thread whose stack is much smaller than the txn needs.
fn apply_on_small_stack(
    harness: &mut Harness,
    txn: Deep<TxnRequest>,
    proposer: ProposedBy,
) -> Reply {
    let txn = Some(txn.into_inner());
    let command = Deep::new(InternalRaftRequest { txn, ..InternalRaftRequest::default() });
    let bytes = etcd_nesting::encode(&*command);
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(512 << 10);
        let applying = thread.spawn_scoped(scope, || harness.apply_bytes(&[(bytes, proposer)]));
        applying.expect("a thread").join().expect("the stack has room").remove(0)
    })
}

#[test]
fn the_deepest_txn_is_executed_on_a_small_stack() {
    let mut harness = Harness::new();
    harness.put("a", "1");
    let txn = deep(DEEPEST, innermost());
    match apply_on_small_stack(&mut harness, txn, ProposedBy::Here) {
        Ok(CommandResponse::Txn(response)) => {
            assert!(response.succeeded);
            assert_eq!(response.levels(), DEEPEST);
        }
        other => panic!("{:?}", other.err()),
    }
    assert_eq!(harness.contents(), "a=1 b=2");
}

#[test]
fn nested_txns_are_refused_in_the_same_way_without_a_waiting_caller() {
    for proposer in [ProposedBy::Here, ProposedBy::Elsewhere] {
        let mut harness = Harness::new();
        harness.put("a", "1");
        let refused = TxnRequest { success: vec![crate::harness::range("a", 99)], ..innermost() };
        let reply = apply_on_small_stack(&mut harness, deep(DEEPEST, refused), proposer);
        assert_eq!(reply.err(), Some(Refusal::FutureRevision));
        assert_eq!(harness.contents(), "a=1");
    }
}
