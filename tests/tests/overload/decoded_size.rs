//! A txn counts by what it takes decoded, which can be a hundred times its length.

use super::calls::{Call, enable_auth};
use super::floods::take_peak_mib;
use crate::proxies::setup::grpc_proxy;
use etcd_proto::grpc_framing::with_prefix;
use etcd_tests::process::server_is_ours;
use etcd_tests::wire::{Wire, bytes};
use etcd_tests::{Cluster, ClusterConfig, Fixture, Outcome, RawClient, Signal};
use futures_util::future::join_all;
use tokio::runtime::Runtime;
use tonic::Code;

const LIMIT_MIB: usize = 256;

/// A txn whose levels have so many nested txns, the innermost first. The last ones are empty.
fn tree(widths: &[usize]) -> Wire {
    widths.iter().fold(Wire::new(), |inner, width| bytes(2, &bytes(4, &inner)).repeat(*width))
}

/// Txns of 1 to 1.4 MB, in all forms that grow when they are decoded.
fn oversized() -> [Wire; 5] {
    let chains = [&[1; 30][..], &[40, 40, 5]].concat();
    let (compares, operations) = (bytes(1, b"").repeat(700_000), bytes(3, b"").repeat(700_000));
    [tree(&[40, 40, 40, 5]), tree(&chains), tree(&[2; 17]), compares, operations]
}

fn four_at_once(url: &str, txn: &Wire) -> Vec<Code> {
    let call = Call::http(url, "/etcdserverpb.KV/Txn", with_prefix(txn));
    Runtime::new().expect("threads").block_on(join_all(vec![call; 4].into_iter().map(Call::code)))
}

fn start() -> Cluster {
    Cluster::start(&ClusterConfig::loopback(1).flag(&format!("--memory-limit={LIMIT_MIB}MiB")))
}

#[test]
fn nested_txns_keep_a_member_within_its_limit_also_when_it_replays_them() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = start();
    let member = &mut cluster.members[0];
    for txn in oversized() {
        assert_eq!(four_at_once(&member.client_url, &txn), [Code::InvalidArgument; 4]);
    }
    // These have almost the most operations that the limit admits.
    for txn in [tree(&[40, 40, 39, 2]), tree(&[&[1; 30][..], &[40, 40, 2]].concat())] {
        assert_eq!(four_at_once(&member.client_url, &txn), [Code::Ok; 4]);
    }
    let serving = take_peak_mib(member);
    member.stop(Signal::KILL);
    member.start_serving().put("k", "").expect("a put");
    let replaying = take_peak_mib(member);
    assert!(serving.max(replaying) < LIMIT_MIB, "{serving} and {replaying} MiB");
}

#[test]
fn nested_operations_count_by_the_memory_of_their_results() {
    if !server_is_ours() {
        return;
    }
    let cluster = start();
    let member = &cluster.members[0];
    member.client().put("a", "v").expect("a put");
    let gets = |last: usize| {
        let inner = bytes(2, &bytes(1, &bytes(1, b"a"))).repeat(last);
        (0..3).fold(inner, |inner, _| bytes(2, &bytes(4, &inner)).repeat(18))
    };
    let raw = RawClient::connect(&member.client_url);
    let refusal = raw.call("KV/Txn", &gets(18)).to_string();
    assert!(refusal.starts_with("ResourceExhausted"), "{refusal:.100}");
    assert!(matches!(raw.call("KV/Txn", &gets(5)), Outcome::Ok(_)));
    // Puts beside gets return nothing, and must take no room for that.
    let puts = |first: usize| {
        let put = |key: usize| bytes(2, &bytes(2, &bytes(1, format!("{key:x}.").as_bytes())));
        Wire::from_iter((first..first + 18).flat_map(put))
    };
    let mut level = Vec::from_iter((0..18 * 18 * 18).map(|at| puts(18 * at)));
    while level.len() > 1 {
        let nest = |txns: &[Wire]| txns.iter().flat_map(|it| bytes(2, &bytes(4, it))).collect();
        level = level.chunks(18).map(nest).collect();
    }
    let mixed = [bytes(2, &bytes(1, &bytes(1, b"a"))).repeat(40), level.remove(0)].concat();
    assert!(matches!(raw.call("KV/Txn", &mixed), Outcome::Ok(_)));
    let peak = take_peak_mib(member);
    assert!(peak < LIMIT_MIB, "{peak} MiB");
}

#[test]
fn a_proxy_does_not_decode_what_would_take_much_memory() {
    if !server_is_ours() {
        return;
    }
    let cluster = start();
    for flags in [&[][..], &["--namespace=n/"]] {
        let proxy = grpc_proxy(&cluster, flags);
        let before = take_peak_mib(&proxy);
        for txn in oversized() {
            assert_eq!(four_at_once(&proxy.client_url, &txn), [Code::InvalidArgument; 4]);
        }
        assert_eq!(four_at_once(&proxy.client_url, &tree(&[40, 40, 10])), [Code::Ok; 4]);
        let grown = take_peak_mib(&proxy).saturating_sub(before);
        assert!(grown < 100, "{grown} MiB more with {flags:?}");
    }
}

#[test]
fn a_write_without_a_user_does_not_reach_the_log() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--bcrypt-cost=4"]);
    enable_auth(&member.client(), &["root"]);
    let committed = || {
        etcd_tests::Scrape::of(&member.client_url).value("etcd_server_proposals_committed_total")
    };
    let (raw, before) = (RawClient::connect(&member.client_url), committed());
    let key = bytes(1, b"k");
    let writes = [("KV/Txn", tree(&[2, 2])), ("KV/Put", key.clone()), ("KV/DeleteRange", key)];
    for (method, request) in writes.iter().cycle().take(30) {
        let outcome = raw.call(method, request).to_string();
        assert_eq!(outcome, "InvalidArgument: etcdserver: user name is empty");
    }
    // A member that has just started may propose its version.
    assert!(committed() < before + 5.0);
}
