//! Tests of decoding txns: the depth limit, merged fields, and malformed input.

use super::*;
use crate::encode;
use crate::nested::levels;
use etcd_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use proptest::prelude::*;

/// A length-delimited field.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    prost::encoding::encode_varint(content.len() as u64, &mut bytes);
    bytes.extend_from_slice(content);
    bytes
}

/// A put's operation in the list `success`.
fn put() -> Vec<u8> {
    field(2, &field(2, &field(1, b"k")))
}

/// Encodes `levels` nested txns, of which the innermost has the given fields.
fn nested(levels: usize, innermost: &[u8]) -> Bytes {
    // The headers are built from the inside out, since each length includes the inner messages.
    let mut headers = Vec::new();
    let mut length = innermost.len();
    for _ in 1..levels {
        for number in [4, 2] {
            let mut header = vec![number << 3 | 2];
            prost::encoding::encode_varint(length as u64, &mut header);
            length += header.len();
            headers.push(header);
        }
    }
    headers.into_iter().rev().flatten().chain(innermost.iter().copied()).collect()
}

fn check_error(bytes: impl Into<Bytes>, expected: &Malformed) {
    assert_eq!(decode_txn(bytes.into()).err().as_ref(), Some(expected));
}

#[test]
fn the_depth_limit_is_the_same_as_in_etcd() {
    let deepest = MAX_DEPTH / 2 - 1;
    let txn = decode_txn(nested(deepest, &put())).expect("within the limit");
    assert_eq!(txn.levels(), deepest);
    check_error(nested(deepest + 1, &put()), &Malformed::TooDeep);
    // Without the put it fits: the empty operation is at depth 10 000.
    let txn = decode_txn(nested(deepest + 1, &field(2, b""))).expect("within the limit");
    assert_eq!(txn.levels(), deepest + 1);
    check_error(nested(deepest + 2, b""), &Malformed::TooDeep);
    check_error(nested(400_000, &put()), &Malformed::TooDeep);
}

#[test]
fn a_compare_counts_as_a_level_too() {
    let compare = field(1, &field(3, b"k"));
    let txn = decode_txn(nested(MAX_DEPTH / 2, &compare)).expect("the compare is number 10 000");
    assert_eq!(txn.levels(), MAX_DEPTH / 2);
}

#[test]
fn what_was_read_of_a_deep_txn_before_an_error_is_dropped_on_a_small_stack() {
    let mut broken = nested(MAX_DEPTH / 2 - 1, &put()).to_vec();
    broken.extend([0x12, 0x7f]);
    on_small_stack(move || check_error(broken, &Malformed::Truncated));
}

#[test]
fn a_deep_txn_replaced_by_another_operation_is_dropped_on_a_small_stack() {
    let deep = field(4, &nested(MAX_DEPTH / 2 - 3, &put()));
    let range = field(1, &field(1, b"k"));
    let bytes = field(2, &[deep, range].concat());
    on_small_stack(move || {
        let txn = decode_txn(bytes.into()).expect("a txn");
        let range = RangeRequest { key: "k".into(), ..RangeRequest::default() };
        assert_eq!(txn.success[0].request, Some(Request::RequestRange(range)));
    });
}

#[test]
fn an_operation_in_two_pieces_is_merged() {
    let pieces = [field(4, &put()), field(4, &field(3, &field(1, &field(1, b"r"))))].concat();
    let txn = decode_txn(field(2, &pieces).into()).expect("a txn");
    let Some(Request::RequestTxn(inner)) = &txn.success[0].request else { panic!("{txn:?}") };
    assert_eq!((inner.success.len(), inner.failure.len()), (1, 1));
}

#[test]
fn an_inner_message_longer_than_its_parent_is_refused() {
    check_error(vec![0x12, 0x01], &Malformed::Truncated);
    check_error(field(2, &[0x22, 0x05, 0x12]), &Malformed::Truncated);
    let huge = [&[0x12][..], &[0xff; 9], &[0x01]].concat();
    check_error(huge, &Malformed::Truncated);
}

/// Runs `work` on a thread with a minimal stack, which deep recursion would overflow.
pub(crate) fn on_small_stack(work: impl FnOnce() + Send + 'static) {
    let thread = std::thread::Builder::new().stack_size(192 << 10).spawn(work);
    thread.expect("a thread").join().expect("the thread does not panic");
}

fn operation() -> impl Strategy<Value = RequestOp> {
    let bytes = || proptest::collection::vec(any::<u8>(), 0..3).prop_map(Bytes::from);
    let leaf = prop_oneof![
        Just(None),
        (bytes(), any::<i64>()).prop_map(|(key, limit)| {
            Some(Request::RequestRange(RangeRequest { key, limit, ..RangeRequest::default() }))
        }),
        (bytes(), bytes()).prop_map(|(key, value)| {
            Some(Request::RequestPut(PutRequest { key, value, ..PutRequest::default() }))
        }),
        (bytes(), any::<bool>()).prop_map(|(key, prev_kv)| {
            let delete = DeleteRangeRequest { key, prev_kv, ..DeleteRangeRequest::default() };
            Some(Request::RequestDeleteRange(delete))
        }),
    ];
    let leaf = leaf.prop_map(|request| RequestOp { request });
    leaf.prop_recursive(6, 40, 4, |inner| {
        let list = || proptest::collection::vec(inner.clone(), 0..3);
        (list(), list()).prop_map(|(success, failure)| {
            let txn = TxnRequest { compare: Vec::new(), success, failure };
            RequestOp { request: Some(Request::RequestTxn(txn)) }
        })
    })
}

fn operations(txn: &TxnRequest) -> usize {
    let own = txn.compare.len() + txn.success.len() + txn.failure.len();
    own + crate::Nested::inner(txn).map(operations).sum::<usize>()
}

#[test]
fn compares_and_operations_are_counted_at_any_depth() {
    let innermost = [field(1, b""), field(9, &put()), field(3, b""), put()].concat();
    assert_eq!(count_operations(&nested(4000, &innermost)), 3999 + 3);
}

proptest! {
    #[test]
    fn whatever_is_written_is_read_the_same(success in proptest::collection::vec(operation(), 0..4)) {
        let txn = TxnRequest { success, ..TxnRequest::default() };
        let bytes = encode(&txn);
        prop_assert_eq!(&bytes, &txn.encode_to_vec());
        prop_assert_eq!(count_operations(&bytes), operations(&txn));
        let read = decode_txn(bytes).expect("it was just written");
        prop_assert_eq!(levels(&*read), levels(&txn));
        prop_assert_eq!(&*read, &txn);
    }

    /// prost's decoder is the reference for shallow messages.
    #[test]
    fn any_bytes_are_read_as_prost_reads_them(
        success in proptest::collection::vec(operation(), 1..4),
        damage in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut bytes = TxnRequest { success, ..TxnRequest::default() }.encode_to_vec();
        for (offset, byte) in damage {
            let offset = offset.index(bytes.len());
            bytes[offset] = byte;
        }
        bytes.truncate(cut.index(bytes.len()) + 1);
        let ours = decode_txn(bytes.clone().into()).ok().map(Deep::into_inner);
        prop_assert!(count_operations(&bytes) >= ours.as_ref().map_or(0, operations));
        prop_assert_eq!(ours, TxnRequest::decode(Bytes::from(bytes)).ok());
    }
}
