//! Responses of each size take their own way out of a member, and each way cuts the prefix.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::KeyValue;
use futures_util::TryStreamExt as _;
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request as Operation;
use pb::response_op::Response as Outcome;
use tonic::Code;

use super::hosted::{
    ALL, ANN, Hosted, User, all_events, all_keys, assert_refused, put, texts, txn, with_tenants,
};

/// The values of one txn.
const TXN_BYTES: usize = 1 << 20;
const TXN_PUTS: usize = 128;

#[test]
fn one_key_loses_the_prefix() {
    with_tenants(&[], async |hosted| check_all_calls(hosted, 1, 10).await);
}

#[test]
fn a_few_long_values_lose_the_prefix() {
    with_tenants(&[], async |hosted| check_all_calls(hosted, 3, 40 << 10).await);
}

#[test]
fn many_keys_lose_the_prefix() {
    with_tenants(&[], async |hosted| check_all_calls(hosted, 1500, 10).await);
}

#[test]
fn pages_and_fragments_lose_the_prefix() {
    with_tenants(&[], async |hosted| check_all_calls(hosted, 90, 100 << 10).await);
}

async fn check_all_calls(hosted: &Hosted, keys: usize, value_bytes: usize) {
    let Hosted { root, ann, bob, .. } = hosted;
    let start = bob.put(&key(0), "bob's").await;
    let mut live =
        ann.watch(pb::WatchCreateRequest { prev_kv: false, ..all_events(0) }).await.unwrap();
    write(ann, keys, value_bytes).await;
    bob.put("other", "bob's").await;

    let mut expected = root.range(all_keys()).await;
    expected.retain(|kv| kv.key.starts_with(ANN.as_bytes()));
    for kv in &mut expected {
        kv.key = kv.key.slice(ANN.len()..);
    }
    assert!(expected.iter().map(|kv| kv.key.clone()).eq((0..keys).map(key)));
    let events = live.events(keys).await;
    assert!(events.iter().flat_map(|event| &event.kv).eq(&expected), "live events");
    drop(live);

    check_ranges(ann, &expected).await;
    check_txns(ann, &expected).await;
    let delete = pb::DeleteRangeRequest { key: ALL, range_end: ALL, prev_kv: true };
    let deleted = ann.kv().delete_range(delete).await.unwrap().into_inner();
    assert!(deleted.prev_kvs == expected, "a delete");

    for fragment in [false, true] {
        let mut past =
            ann.watch(pb::WatchCreateRequest { fragment, ..all_events(start) }).await.unwrap();
        let events = past.events(2 * keys).await;
        let (puts, deletions) = events.split_at(keys);
        assert!(puts.iter().flat_map(|event| &event.kv).eq(&expected), "past puts");
        assert!(deletions.iter().flat_map(|event| &event.prev_kv).eq(&expected), "previous values");
        let deleted_keys = deletions.iter().flat_map(|event| &event.kv).map(|kv| &kv.key);
        assert!(deleted_keys.eq(expected.iter().map(|kv| &kv.key)), "deleted keys");
    }
    assert_eq!(
        texts(&bob.range(all_keys()).await),
        [format!("{}=bob's", key(0)), "other=bob's".into()]
    );
}

/// Their lengths lie on both sides of 128, with and without the prefix.
fn key(number: usize) -> String {
    format!("{number:05}{}", "k".repeat(number % 140))
}

async fn write(user: &User, keys: usize, value_bytes: usize) {
    let value = "v".repeat(value_bytes);
    let puts = Vec::from_iter((0..keys).map(|it| Operation::RequestPut(put(&key(it), &value))));
    for puts in puts.chunks(TXN_PUTS.min(TXN_BYTES / value_bytes)) {
        user.kv().txn(txn(puts.to_vec())).await.unwrap();
    }
}

async fn check_ranges(user: &User, expected: &[KeyValue]) {
    assert!(user.range(all_keys()).await == expected, "a list");
    let one = pb::RangeRequest { key: key(0).into(), ..Default::default() };
    assert!(user.range(one).await == expected[..1], "one key");
    assert!(
        user.range(pb::RangeRequest { limit: 1, ..all_keys() }).await == expected[..1],
        "a page"
    );

    let names = user.range(pb::RangeRequest { keys_only: true, ..all_keys() }).await;
    assert!(names.iter().map(|kv| &kv.key).eq(expected.iter().map(|kv| &kv.key)), "keys only");
    for target in [SortTarget::Key, SortTarget::Value] {
        let sort_order = SortOrder::Descend.into();
        let request = pb::RangeRequest { sort_order, sort_target: target.into(), ..all_keys() };
        let mut sorted = user.range(request).await;
        sorted.sort_by(|one, other| one.key.cmp(&other.key));
        assert!(sorted == expected, "sorted by {target:?}");
    }

    let messages = user.kv().range_stream(all_keys()).await.unwrap().into_inner();
    let messages: Vec<_> = messages.try_collect().await.unwrap();
    let streamed = messages.iter().flat_map(|it| &it.range_response).flat_map(|it| &it.kvs);
    assert!(streamed.eq(expected), "a stream");
}

/// Lists the keys in a read-only txn, and nested in a txn that writes without changing them.
async fn check_txns(user: &User, expected: &[KeyValue]) {
    let list = Operation::RequestRange(all_keys());
    let read = user.kv().txn(txn([list.clone()])).await.unwrap().into_inner();
    assert!(key_values(read) == expected, "a read-only txn");
    let delete = pb::DeleteRangeRequest { key: "absent".into(), ..Default::default() };
    let nested = txn([Operation::RequestDeleteRange(delete), Operation::RequestTxn(txn([list]))]);
    assert!(key_values(user.kv().txn(nested).await.unwrap().into_inner()) == expected, "a write");
}

fn key_values(response: pb::TxnResponse) -> Vec<KeyValue> {
    let of_operation = |outcome| match outcome {
        Outcome::ResponseRange(range) => range.kvs,
        Outcome::ResponsePut(put) => Vec::from_iter(put.prev_kv),
        Outcome::ResponseDeleteRange(delete) => delete.prev_kvs,
        Outcome::ResponseTxn(nested) => key_values(nested),
    };
    response.responses.into_iter().filter_map(|it| it.response).flat_map(of_operation).collect()
}

#[test]
fn previous_values_of_writes_lose_the_prefix() {
    with_tenants(&[], async |Hosted { ann, .. }| {
        let replace = pb::PutRequest { prev_kv: true, ..put("a", "new") };
        ann.put("a", "old").await;
        let replaced = ann.kv().put(replace.clone()).await.unwrap().into_inner();
        assert_eq!(texts(&replaced.prev_kv), ["a=old"]);
        // The second txn is paged.
        for keys in [1, 200] {
            write(ann, keys, 20 << 10).await;
            let delete = pb::DeleteRangeRequest { key: ALL, range_end: "a".into(), prev_kv: true };
            let both = txn([
                Operation::RequestDeleteRange(delete),
                Operation::RequestPut(replace.clone()),
            ]);
            let previous = key_values(ann.kv().txn(both).await.unwrap().into_inner());
            let expected = (0..keys).map(key).chain(["a".to_owned()]);
            assert!(previous.into_iter().map(|kv| kv.key).eq(expected));
        }
    });
}

#[test]
fn the_prefix_makes_no_request_invalid() {
    with_tenants(&["--max-request-bytes=4096"], async |Hosted { ann, .. }| {
        // Its 128 prefixes take nearly half of the limit.
        let puts = (0..TXN_PUTS)
            .map(|it| Operation::RequestPut(put(&format!("{it:03}"), &"v".repeat(19))));
        ann.kv().txn(txn(puts)).await.expect("a txn that etcd accepts");
        let too_large = ann.kv().put(put("k", &"v".repeat(4200))).await;
        assert_refused(too_large, Code::InvalidArgument, "etcdserver: request is too large");

        let delete_to = |end: &'static str| {
            let delete =
                pb::DeleteRangeRequest { key: "a".into(), range_end: end.into(), prev_kv: false };
            txn([Operation::RequestDeleteRange(delete), Operation::RequestPut(put("k", "v"))])
        };
        ann.kv().txn(delete_to("\0")).await.expect("etcd overlooks an open end");
        let duplicate = "etcdserver: duplicate key given in txn request";
        assert_refused(ann.kv().txn(delete_to("z")).await, Code::InvalidArgument, duplicate);
        let empty = ann.kv().put(put("", "v")).await;
        assert_refused(empty, Code::InvalidArgument, "etcdserver: key is not provided");
    });
}
