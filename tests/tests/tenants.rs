//! Replicated limits outlast their files and their cluster, and one tenant's history stops no other tenant.

mod costs;
mod leases;
mod quotas;
mod bulk;
mod refusals;

use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Fixture, Member, Signal};
use pb::request_op::Request;
use serde_json::{Value, json};

fn etcdctl(member: &Member) -> Etcdctl {
    Etcdctl::ours().with_endpoints(&[&member.client_url])
}

pub(crate) fn apply(member: &Member, file: &str) {
    let output = etcdctl(member).run(&["tenant", "apply", "-"], file);
    assert!(output.status.success(), "{output:?}");
}

/// The limits of each prefix.
pub(crate) fn limits(member: &Member) -> Value {
    let list = list(member);
    let prefixes = list["prefixes"].as_array().expect("a list").iter();
    prefixes.map(|it| (it["prefix"].as_str().expect("a prefix"), it["limits"].clone())).collect()
}

fn list(member: &Member) -> Value {
    serde_json::from_str(&etcdctl(member).succeed(&["tenant", "list", "-w=json"])).expect("JSON")
}

fn doctor(member: &Member) -> String {
    let output = etcdctl(member).run(&["doctor", "--interval=10ms", "-w=json"], "");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn the_first_limits_need_all_members_and_take_over_their_files() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).flag("--unsafe-no-fsync"));
    let files = [0, 1, 2].map(|number| cluster.home.path().join(format!("{number}.yaml")));
    for (number, (member, file)) in cluster.members.iter_mut().zip(&files).enumerate() {
        let more = if number == 2 { ", slow/: {bytes-per-second: 1}" } else { "" };
        std::fs::write(file, format!("prefixes: {{old/: {{max-keys: 9}}{more}}}")).expect("a file");
        member.set_flag("--limits-file", &file.display().to_string());
    }
    cluster.start_all();
    eventually("the file's quota", || limits(&cluster.members[0]).get("old/").map(drop));
    assert!(doctor(&cluster.members[0]).contains("limits-differ"));

    let (first, name) = ((cluster.leader() + 1) % 2, cluster.members[2].flag("--name").to_owned());
    cluster.members[2].stop(Signal::TERM);
    cluster.leader();
    let team = "{users: {ann: {read: [new/]}}, prefixes: {new/: {max-keys: 1}}}";
    let refused = etcdctl(&cluster.members[first]).run(&["tenant", "apply", "-"], team);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && said.contains(&format!("member {name} does not")),
        "{said}"
    );
    assert_eq!(list(&cluster.members[first])["users"][0]["rights"][0]["prefix"], "new/");
    cluster.start_all();
    apply(&cluster.members[first], team);
    let findings = doctor(&cluster.members[0]);
    assert!(findings.contains("limits-file-ignored") && !findings.contains("limits-differ"));

    cluster.members[2].stop(Signal::TERM);
    cluster.leader();
    apply(&cluster.members[first], "prefixes: {old/: {max-keys: 8}}");
    std::fs::remove_file(&files[2]).expect("the file is there");
    cluster.start_all();
    cluster.members[0].client().put("new/1", "").expect("the first key");
    for member in &cluster.members {
        let expected = json!({"new/": {"max-keys": 1}, "old/": {"max-keys": 8}, "slow/": {"bytes-per-second": 1}});
        assert_eq!(limits(member), expected);
        member.client().put("new/2", "").expect_err("over the quota");
    }
    let client = cluster.members[0].client();
    client.put("slow/1", &"v".repeat(100_000)).expect("the first put");
    let refusal = client.put("slow/1", "").expect_err("the rate of another member's file").message;
    assert!(refusal.ends_with(r#"prefix "slow/" has bytes-per-second 1"#), "{refusal}");
}

#[test]
fn a_write_that_a_quota_refuses_counts_against_the_rate() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    apply(&member, "prefixes: {t/: {max-bytes: 10, bytes-per-second: 1}}");
    let put = || member.client().put("t/a", &"v".repeat(100_000)).expect_err("too large").code;
    assert_eq!([put(), put()], [tonic::Code::ResourceExhausted, tonic::Code::Unavailable]);
}

#[test]
fn a_put_that_keeps_its_value_counts_with_that_value() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let client = member.client();
    for key in ["put/a", "txn/a"] {
        client.put(key, &"v".repeat(1_000_000)).expect("no rate yet");
    }
    apply(&member, "prefixes: {put/: {bytes-per-second: 1000}, txn/: {bytes-per-second: 1000}}");
    let touch = |key: &'static str| pb::PutRequest {
        key: key.into(),
        ignore_value: true,
        ..Default::default()
    };
    let txn = |requests: Vec<Request>| pb::TxnRequest {
        success: requests.into_iter().map(|it| pb::RequestOp { request: Some(it) }).collect(),
        ..Default::default()
    };
    etcdctl(&member).succeed(&["put", "put/a", "--ignore-value"]);
    let first = Request::RequestPut(pb::PutRequest { ignore_value: false, ..touch("txn/b") });
    let failure = txn(vec![Request::RequestPut(touch("txn/a"))]).success;
    client.txn(pb::TxnRequest { failure, ..txn(vec![first.clone()]) }).expect("a small write");
    let nested = Request::RequestTxn(txn(vec![Request::RequestPut(touch("txn/a"))]));
    client.txn(txn(vec![first, nested])).expect("the branch that was not taken has cost nothing");
    for key in ["put/c", "txn/c"] {
        let refusal = client.put(key, "").expect_err("the rate is used up").message;
        assert!(refusal.ends_with("has bytes-per-second 1000"), "{refusal}");
    }
}

#[test]
fn the_list_has_the_rates_of_the_flags() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member =
        fixture.start(&["--max-user-requests-per-second=700", "--max-user-bytes-per-second=0"]);
    assert_eq!(list(&member)["default-rates"], json!({"requests-per-second": 700}));
    let table = etcdctl(&member).succeed(&["tenant", "list"]);
    assert!(table.contains("this member's: requests-per-second 700\n"), "{table}");
}

#[test]
fn a_small_txn_that_copies_large_values_does_not_fill_the_store() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--quota-backend-bytes=16777216", "--unsafe-no-fsync"]);
    apply(&member, "prefixes: {t/: {max-bytes: 7MB}}");
    let client = member.client();
    let touch = |number| {
        let key = format!("t/{number}");
        client.put(&key, &"v".repeat(120_000)).expect("within its quota");
        let put = pb::PutRequest { key: key.into(), ignore_value: true, ..Default::default() };
        pb::RequestOp { request: Some(Request::RequestPut(put)) }
    };
    let touch_all = pb::TxnRequest { success: (0..50).map(touch).collect(), ..Default::default() };
    client.txn(touch_all.clone()).expect("the store has room for one copy");
    let refusal = client.txn(touch_all).expect_err("no room for another");
    assert!(refusal.message.contains("nearly full"), "{refusal}");
    client.put("other", "").expect("no alarm");
}

#[test]
fn the_first_apply_prunes_what_only_another_members_file_has() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).flag("--unsafe-no-fsync"));
    let file = cluster.home.path().join("limits.yaml");
    std::fs::write(&file, "prefixes: {slow/: {bytes-per-second: 1}}").expect("a file");
    cluster.members[1].set_flag("--limits-file", &file.display().to_string());
    cluster.start_all();
    let prune = ["tenant", "apply", "-", "--prune", "--yes"];
    let applied = etcdctl(&cluster.members[0]).run(&prune, "prefixes: {new/: {max-keys: 1}}");
    assert!(applied.status.success(), "{applied:?}");
    assert_eq!(limits(&cluster.members[0]), json!({"new/": {"max-keys": 1}}));
}

#[test]
fn a_tenant_whose_history_fills_the_store_stops_only_itself() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&["--quota-backend-bytes=16777216", "--unsafe-no-fsync"]);
    apply(
        &member,
        "prefixes: {t/: {max-keys: 99}, t/loud/: {max-bytes: 1MB}, t/quiet/: {max-bytes: 5MB}}",
    );
    let (client, value) = (member.client(), "v".repeat(200_000));
    for number in 0..24 {
        client.put(&format!("t/quiet/{number}"), &value).expect("within its quota");
    }
    let lease = client.grant(0, 600).expect("a lease");
    client.put_leased("t/loud/leased", "", lease).expect("a put");
    let rewrites = (0..100).take_while(|_| client.put("t/loud/state", &value).is_ok()).count();
    assert!((40..60).contains(&rewrites), "history is free below nine tenths: {rewrites}");

    let assert_refused = |member: &Member| {
        let put = pb::PutRequest { key: "t/loud/new".into(), ..Default::default() };
        let failure = vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }];
        let refusal = member.client().txn(pb::TxnRequest { failure, ..Default::default() });
        let refusal = refusal.expect_err("a put in a txn");
        assert_eq!(refusal.code, tonic::Code::ResourceExhausted);
        assert!(refusal.message.contains(r#"nearly full, and prefix "t/loud/""#), "{refusal}");
        member.client().put("t/quiet/0", "").expect("a quiet tenant near its quota");
        member.client().put("t/other", "").expect("the prefix around both");
    };
    assert_refused(&member);
    let findings = doctor(&member);
    assert!(
        findings.contains("the prefix t/loud/ has") && !findings.contains("t/quiet/ has"),
        "{findings}"
    );
    client.delete_prefix("t/loud/leased").expect("a delete");
    let history = |member: &Member| list(member)["prefixes"][1]["history-bytes"].as_u64();
    let counted = history(&member);
    assert!(counted > Some(200_000 * (rewrites as u64 - 1)), "{counted:?}");
    member.stop(Signal::TERM);
    let client = member.start_serving();
    assert_eq!(history(&member), counted);

    client.put("last", "").expect("no alarm");
    let revision = client.range(pb::RangeRequest { key: "last".into(), ..Default::default() });
    let revision = revision.expect("a get").kvs[0].mod_revision;
    client.compact(pb::CompactionRequest { revision, physical: false }).expect("a compaction");
    eventually("a put after the compaction", || client.put("t/loud/state", "").ok());
    assert!(history(&member) < Some(201_000));
}
