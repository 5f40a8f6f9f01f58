//! The rates and quotas of users and key prefixes.

use super::calls::{
    Call, EVERYTHING_JSON, debug_page, enable_auth, everything, fill, log_in, put, txn,
    wait_for_metric,
};
use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Fixture, RawClient, Scrape, Signal, wire};
use futures_util::future::join_all;
use http_body_util::BodyExt as _;
use pb::request_op::Request as Op;
use std::path::Path;
use tokio::runtime::Runtime;
use tonic::Code;

const OVER_RATE: &str = "etcdserver: rate limit exceeded, try again later";

fn replace(file: &Path, text: &str) {
    let new = file.with_extension("new");
    std::fs::write(&new, text).and_then(|()| std::fs::rename(new, file)).expect("a file");
}

#[test]
fn compares_and_grants_count_against_a_rate_and_a_guarded_delete_passes() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--max-user-bytes-per-second=1000"]);
    let client = member.client();
    let compare = vec![pb::Compare { key: vec![b'k'; 1_000_000].into(), ..Default::default() }];
    client.txn(pb::TxnRequest { compare, ..txn([put("k", "")]) }).expect("the first txn");
    let refusal = client.grant(0, 60).expect_err("the same host is over its rate");
    assert_eq!(refusal.message, format!("{OVER_RATE}: this host has bytes-per-second 1000"));
    let delete = pb::DeleteRangeRequest { key: "k".into(), ..Default::default() };
    client.txn(txn([Op::RequestDeleteRange(delete)])).expect("a delete");
}

#[test]
fn the_unread_pages_of_a_list_do_not_count_against_a_high_rate() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--max-user-bytes-per-second=1GiB"]);
    fill(&member.client(), 500, 20_000);
    let gigabyte = txn(vec![Op::RequestRange(everything()); 100]);
    let (call, runtime) =
        (Call::grpc(&member.client_url, "KV/Txn", &gigabyte), Runtime::new().expect("threads"));
    let _unread = runtime.block_on(join_all(vec![call; 8].into_iter().map(Call::open)));
    member.client().put("k", "").expect("a put");
    assert!(!Scrape::of(&member.client_url).has("etcd_budget_limit_reached_total{limit=\"rate\"}"));
}

#[test]
fn a_flag_limits_the_rate_of_every_user() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--max-user-bytes-per-second=1"]);
    member.client().put("k", &"v".repeat(100_000)).expect("the first put");
    let refusal = member.client().put("k", "").expect_err("the same host is over its rate");
    assert_eq!(refusal.message, format!("{OVER_RATE}: this host has bytes-per-second 1"));
}

#[test]
fn a_flag_limits_the_requests_of_every_user() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--max-user-requests-per-second=1"]);
    let (url, runtime) = (&member.client_url, Runtime::new().expect("threads"));
    // A single client would only be delayed. After twenty at once, the delay is too long.
    let text = eventually("a refusal", || {
        let call = || Call::http(url, "/v3/kv/range", EVERYTHING_JSON).open();
        runtime.block_on(async {
            let responses = join_all((0..20).map(|_| call())).await;
            let refused = responses.into_iter().find(|response| response.status() == 503)?;
            Some(refused.into_body().collect().await.expect("a body").to_bytes())
        })
    });
    assert!(String::from_utf8_lossy(&text).contains("rate limit exceeded"), "{text:?}");
}

#[test]
fn rates_follow_their_file_and_name_who_exceeds_them() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let file = fixture.home().join("limits.yaml");
    replace(&file, "prefixes: {slow/: {bytes-per-second: 1}}");
    let member = fixture.start(&[&format!("--limits-file={}", file.display()), "--bcrypt-cost=4"]);
    let (client, value) = (member.client(), "v".repeat(100_000));
    let refusal = |who| format!("Unavailable: {OVER_RATE}: {who} has bytes-per-second 1");
    client.put("slow/1", &value).expect("the first put");
    replace(&file, "prefixes: {slow/: {misspelt: 1}}");
    member.process().wait_for_line("unknown field `misspelt`");
    assert_eq!(
        client.put("slow/2", "").expect_err("over the rate").to_string(),
        refusal(r#"prefix "slow/""#)
    );
    client.put("other", "").expect("another prefix");
    assert!(debug_page(&member).contains("Put slow/1"));

    replace(&file, "users: {root: {bytes-per-second: 1}}");
    member.process().wait_for_line("reloaded the limits file");
    client.put("slow/2", "").expect("the prefix is free again");
    enable_auth(&client, &["root"]);
    let (raw, token) = (RawClient::connect(&member.client_url), log_in(&member, "root"));
    let get = etcd_tests::Call::new("KV/Range")
        .message(&wire::bytes(1, b"slow/1"))
        .header("token", token.as_bytes());
    assert_eq!(
        [get.clone(), get].map(|get| raw.send(get).to_string()),
        ["OK", &refusal(r#"user "root""#)]
    );
    eventually("a line with the user and the address", || {
        let parts = ["a client has reached a limit", "root", "127.0.0.1:"];
        member
            .process()
            .lines()
            .into_iter()
            .find(|line| parts.iter().all(|part| line.contains(part)))
    });
    assert!(!debug_page(&member).contains("slow/"), "keys are secret now");
}

#[test]
fn a_list_over_the_rate_of_a_prefix_holds_up_only_large_responses() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let file = fixture.home().join("limits.yaml");
    replace(&file, "{}");
    let member = fixture.start(&[&format!("--limits-file={}", file.display())]);
    let client = member.client();
    fill(&client, 50, 20_000);
    client.put("k/0", &"v".repeat(100_000)).expect("a large value");
    replace(&file, "prefixes: {k/: {bytes-per-second: 1000}}");
    member.process().wait_for_line("reloaded the limits file");
    client.range(everything()).expect("the first list, which uses up a quarter of an hour");

    let get = |key: &'static str| pb::RangeRequest { key: key.into(), ..Default::default() };
    client.put("k/small", "1").expect("a small put");
    client.range(get("k/small")).expect("a small get");
    client.txn(txn([put("k/small", "2"), Op::RequestRange(get("k/small"))])).expect("a small txn");
    for (name, refusal) in [
        ("a list", client.range(everything()).err()),
        ("a large get", client.range(get("k/0")).err()),
        ("a past list", client.range(pb::RangeRequest { revision: 2, ..everything() }).err()),
        ("the first two keys", client.range(pb::RangeRequest { limit: 2, ..everything() }).err()),
        ("a txn with a large get", client.txn(txn([Op::RequestRange(get("k/0"))])).err()),
    ] {
        assert!(refusal.is_some_and(|it| it.message.contains("rate limit exceeded")), "{name}");
    }
    client.put("k/large", &"v".repeat(100_000)).expect("a write waits for no response");
}

#[test]
fn a_prefix_quota_is_the_same_on_each_member() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).flag("--unsafe-no-fsync"));
    let file = cluster.home.path().join("limits.yaml");
    replace(&file, "{}");
    cluster
        .members
        .iter_mut()
        .for_each(|member| member.set_flag("--limits-file", &file.display().to_string()));
    cluster.start_all();
    let leader = cluster.leader();
    let (client, follower) = (cluster.members[leader].client(), (leader + 1) % 3);
    let wait_for_bytes = |cluster: &Cluster, bytes| {
        for member in &cluster.members {
            wait_for_metric(member, "etcd_budget_prefix_bytes{prefix=\"t/\"}", bytes);
        }
    };
    client.put("t/a", &"v".repeat(197)).expect("no quota is in force");
    cluster.members[follower].stop(Signal::TERM);
    replace(&file, "prefixes: {t/: {max-keys: 3, max-bytes: 100}}");
    cluster.members[leader].process().wait_for_line("updated the quotas of prefixes");
    cluster.start_all();
    wait_for_bytes(&cluster, 200.0);

    assert_eq!(client.put("t/b", "").expect_err("too many bytes").code, Code::ResourceExhausted);
    client.put("t/a", &"v".repeat(150)).expect("a value may shrink");
    client.put("u", &"v".repeat(500)).expect("another prefix");
    client.delete_prefix("t").expect("a delete");
    let lease = client.grant(0, 600).expect("a lease");
    client.put_leased("t/l", "1234567", lease).expect("a put");
    let three = || client.txn(txn(["t/1", "t/2", "t/3"].map(|key| put(key, "v"))));
    assert_eq!(
        three().expect_err("too many keys").message,
        r#"etcdserver: quota of the key prefix exceeded: prefix "t/" has max-keys 3"#
    );
    cluster.members[follower].stop(Signal::TERM);
    cluster.start_all();
    wait_for_bytes(&cluster, 10.0);
    client.revoke(lease).expect("a revocation");
    three().expect("the key of the lease is gone");
    wait_for_bytes(&cluster, 12.0);
    cluster.wait_for_same_revision();
    assert_eq!(client.alarm(pb::AlarmRequest::default()).expect("a list").alarms, []);
}
