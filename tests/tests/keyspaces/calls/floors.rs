//! A tenant's compaction fails its own reads and watches as on etcd, and nobody else's.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::historypb::history_client::HistoryClient;
use etcd_proto::historypb::{ArchivedRangeRequest, ChangesRequest, UsageRequest};
use etcd_tests::backup::Archive;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, keyspaces};
use pb::request_op::Request as Operation;
use pb::tenant_keyspace_request::Action;
use tonic::Code;

use super::hosted::{
    ALL, ANN, BOB, COMPACTED, Hosted, all_events, all_keys, assert_refused, block_on, connected,
    put, texts, txn, with_tenants,
};

/// Writes three versions of ann's key after one of bob's, and compacts at the second. Returns that revision.
async fn compact_ann(Hosted { ann, bob, .. }: &Hosted) -> i64 {
    bob.put("k", "bob's").await;
    ann.put("k", "1").await;
    let floor = ann.put("k", "2").await;
    ann.put("k", "3").await;
    ann.compact(floor).await.expect("a compaction");
    floor
}

#[test]
fn reads_below_the_floor_are_compacted() {
    with_tenants(&[], async |hosted| {
        let Hosted { ann, bob, .. } = hosted;
        let floor = compact_ann(hosted).await;
        let at = |revision| pb::RangeRequest { revision, ..all_keys() };
        assert_eq!(texts(&ann.range(at(floor)).await), ["k=2"]);
        assert_eq!(texts(&bob.range(at(floor - 1)).await), ["k=bob's"]);

        let old = Operation::RequestRange(at(floor - 1));
        let write = txn([old.clone(), Operation::RequestPut(put("k", "4"))]);
        for refused in [
            ann.kv().range(at(floor - 1)).await.map(drop),
            ann.kv().range_stream(at(floor - 1)).await.map(drop),
            ann.kv().txn(txn([old])).await.map(drop),
            ann.kv().txn(write).await.map(drop),
            ann.compact(floor).await,
        ] {
            assert_refused(refused, Code::OutOfRange, COMPACTED);
        }
    });
}

#[test]
fn a_watcher_below_the_floor_is_compacted_and_one_at_it_gets_no_earlier_value() {
    with_tenants(&[], async |hosted| {
        let Hosted { root, ann, bob, .. } = hosted;
        let floor = compact_ann(hosted).await;
        let mut at_floor = ann.watch(all_events(floor)).await.unwrap();
        let events = at_floor.events(2).await;
        assert_eq!(texts(events.iter().flat_map(|it| &it.kv)), ["k=2", "k=3"]);
        assert_eq!(texts(events.iter().flat_map(|it| &it.prev_kv)), ["k=2"]);
        assert_eq!(bob.watch(all_events(1)).await.unwrap().events(1).await.len(), 1);

        let compaction = async || {
            let response = ann.watch(all_events(floor - 1)).await.unwrap().next().await.unwrap();
            assert!(response.canceled && response.events.is_empty(), "{response:?}");
            response.compact_revision
        };
        assert_eq!(compaction().await, floor);
        root.compact(floor + 1).await.unwrap();
        assert_eq!(compaction().await, floor + 1);
    });
}

#[test]
fn a_watcher_at_the_creation_of_its_keyspace_gets_no_event_of_the_earlier_tenant() {
    with_tenants(&[], async |hosted| {
        let Hosted { root, ann, .. } = hosted;
        let created = root.put("/new/earlier", "secret").await;
        let user = pb::KeyspaceUser { name: "ann".to_owned(), previous_prefix: ANN.to_owned() };
        hosted.change_keyspace("/new/", Action::Assign(user)).await;
        ann.log_in_again().await;
        let mut before_write = ann.watch(all_events(created)).await.unwrap();
        ann.put("own", "v").await;
        let mut after_write = ann.watch(all_events(created)).await.unwrap();
        for watch in [&mut before_write, &mut after_write] {
            assert_eq!(texts(watch.events(1).await.iter().flat_map(|it| &it.kv)), ["own=v"]);
        }
    });
}

#[test]
fn paged_events_at_the_floor_have_no_previous_values() {
    const KEYS: usize = 100;
    with_tenants(&[], async |Hosted { ann, .. }| {
        let puts = txn((0..KEYS).map(|it| Operation::RequestPut(put(&it.to_string(), "v"))));
        ann.kv().txn(puts.clone()).await.unwrap();
        let floor = ann.kv().txn(puts).await.unwrap().into_inner().header.unwrap().revision;
        ann.compact(floor).await.unwrap();
        let events = ann.watch(all_events(floor)).await.unwrap().events(KEYS).await;
        assert!(events.iter().all(|event| event.prev_kv.is_none()));
    });
}

#[test]
fn the_history_begins_after_the_floor() {
    with_tenants(&[], async |hosted| {
        let floor = compact_ann(hosted).await;
        let mut history = HistoryClient::new(hosted.ann.channel());
        let from = |first_revision| ChangesRequest {
            key: ALL,
            range_end: ALL,
            first_revision,
            ..Default::default()
        };
        let first = history.changes(from(0)).await.unwrap().into_inner();
        assert_eq!((first.changes.len(), first.gap.unwrap().last_revision), (0, floor));
        let next = history.changes(from(first.next_revision)).await.unwrap().into_inner();
        let events = next.changes.iter().flat_map(|change| &change.events);
        assert_eq!(texts(events.flat_map(|event| &event.kv)), ["k=3"]);

        let usage =
            |revision| UsageRequest { key: ALL, range_end: ALL, revision, ..Default::default() };
        let sums = history.usage(usage(0)).await.unwrap().into_inner();
        assert_eq!(sums.since_revision, floor);
        let heaviest =
            Vec::from_iter(sums.heaviest_keys.iter().map(|it| (&it.name[..], it.writes)));
        assert_eq!(heaviest, [(&b"k"[..], 1)]);
        assert_refused(history.usage(usage(floor - 1)).await, Code::OutOfRange, COMPACTED);
    });
}

#[test]
fn the_archive_shows_no_value_from_below_the_floor() {
    /// That many values of a megabyte do not fit into one page.
    const LARGE_KEYS: usize = 10;
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let archive = Archive::in_directory(&fixture.home().join("archive"));
    let mut member = fixture.member(&keyspaces::FLAGS);
    member.set_flag("--feature-gates", "RootOnlyArchive=false");
    archive.configure(&mut member, "10ms");
    member.start_serving();
    block_on(keyspaces::host(&member.client_url, &[("ann", ANN), ("bob", BOB)]));
    archive.wait_for(1);
    connected(&member.client_url, async |Hosted { ann, .. }| {
        let value = "v".repeat(1 << 20);
        for key in 0..LARGE_KEYS {
            ann.put(&format!("gone/{key}"), &value).await;
        }
        let delete = pb::DeleteRangeRequest { key: ALL, range_end: ALL, prev_kv: false };
        ann.kv().delete_range(delete).await.unwrap();
        let floor = ann.put("kept", "v").await;
        ann.compact(floor).await.unwrap();
        archive.wait_for(floor);

        let read = async |key: &'static str, revision| {
            let request =
                ArchivedRangeRequest { key: key.into(), range_end: ALL, revision, cursor: None };
            HistoryClient::new(ann.channel()).archived_range(request).await
        };
        assert_eq!(texts(&read("kept", floor).await.unwrap().into_inner().kvs), ["kept=v"]);
        assert_refused(read("kept", floor - 1).await, Code::OutOfRange, COMPACTED);
        assert_refused(read("gone/", floor).await, Code::OutOfRange, COMPACTED);
    });
}
