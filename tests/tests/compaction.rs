//! A compaction pauses only for other requests.

use std::time::Duration;

use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, Scrape};
use pb::request_op::Request;

const KEYS: usize = 1000;
const VERSIONS: usize = 21;

#[test]
fn a_quiet_member_compacts_without_pauses() {
    // etcd always pauses.
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--compaction-batch-limit=1", "--max-txn-ops=1000"]);
    // The pauses after 20,000 batches would take over 200 s.
    let client = member.client().with_deadline(Duration::from_secs(100));
    let put = |key: usize| {
        let put = pb::PutRequest { key: key.to_string().into(), ..Default::default() };
        pb::RequestOp { request: Some(Request::RequestPut(put)) }
    };
    let txn = pb::TxnRequest { success: (0..KEYS).map(put).collect(), ..Default::default() };
    let mut revision = 0;
    for _ in 0..VERSIONS {
        revision = client.txn(txn.clone()).expect("a txn").header.unwrap_or_default().revision;
    }
    client
        .compact(pb::CompactionRequest { revision, physical: true })
        .expect("the compaction ends");
    let removed =
        Scrape::of(&member.client_url).value("etcd_debugging_mvcc_db_compaction_keys_total");
    assert_eq!(removed, (KEYS * (VERSIONS - 1)) as f64);
}
