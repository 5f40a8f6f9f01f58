//! A delete takes little memory, however long its keys are.

use super::calls::{Call, txn};
use super::floods::take_peak_mib;
use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::stalled_clients::watch_from;
use etcd_tests::{Client, Fixture, Member, Signal};
use pb::request_op::Request as Op;
use tokio::runtime::Runtime;

const KEYS: usize = 1600;
const KEY_BYTES: usize = 40 << 10;
const KEYS_MIB: usize = (KEYS * KEY_BYTES) >> 20;
const LEASE: i64 = 7;

#[test]
fn neither_a_delete_nor_a_revocation_copies_its_keys() {
    if !server_is_ours() {
        return;
    }
    let deletes: [fn(&Client); 2] = [
        |client| _ = client.delete_prefix("k/").expect("a delete"),
        |client| client.revoke(LEASE).expect("a revocation"),
    ];
    for delete in deletes {
        let fixture = Fixture::new();
        let growth = peak_growth_mib(&member_with_leased_keys(&fixture), delete);
        assert!(growth < KEYS_MIB / 2, "{growth} MiB for {KEYS_MIB} MiB of keys");
    }
}

#[test]
fn the_events_of_a_delete_are_the_only_copy_of_its_keys() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = member_with_leased_keys(&fixture);
    let watch = Call::grpc(&member.client_url, "Watch/Watch", &watch_from("other/", "other0", 0));
    let runtime = Runtime::new().expect("threads");
    let _open = runtime.block_on(watch.messages::<pb::WatchResponse>(1));
    let growth =
        peak_growth_mib(&member, |client| _ = client.delete_prefix("k/").expect("a delete"));
    assert!(growth < KEYS_MIB * 3 / 2, "{growth} MiB for {KEYS_MIB} MiB of keys");
}

fn member_with_leased_keys(fixture: &Fixture) -> Member {
    let mut member = fixture.start(&["--unsafe-no-fsync"]);
    let client = member.client();
    client.grant(LEASE, 3600).expect("a lease");
    let put = |number: usize| {
        let key = format!("k/{number:04}{}", "k".repeat(KEY_BYTES)).into();
        Op::RequestPut(pb::PutRequest { key, lease: LEASE, ..Default::default() })
    };
    for first in (0..KEYS).step_by(20) {
        client.txn(txn((first..first + 20).map(put))).expect("a txn");
    }
    // The delete must not get memory that the puts have freed.
    member.stop(Signal::TERM);
    member.start_serving();
    member
}

fn peak_growth_mib(member: &Member, delete: fn(&Client)) -> usize {
    let client = member.client();
    // The first call forgets the peak of the start.
    take_peak_mib(member);
    let before = take_peak_mib(member);
    delete(&client);
    assert_eq!(client.get_prefix("k/").expect("a range").len(), 0);
    take_peak_mib(member).saturating_sub(before)
}
