//! A full prefix can recover and is reported, and the new rules wait for all members.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig, Fixture, Member, Scrape, Signal};
use tonic::Code;

use super::{apply, doctor, etcdctl};

fn quota(prefix: &str, max_keys: i64) -> pb::PrefixLimit {
    pb::PrefixLimit { prefix: prefix.to_owned().into(), max_keys, ..Default::default() }
}

fn request(prefixes: Vec<pb::PrefixLimit>) -> pb::TenantLimitRequest {
    pb::TenantLimitRequest { prefixes, ..Default::default() }
}

fn format(member: &Member) -> String {
    std::fs::read_to_string(member.data_dir.join("member/format")).expect("a noted format")
}

#[test]
fn a_full_prefix_takes_a_lock_and_doctor_names_it() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--unsafe-no-fsync"]);
    let client = member.client();
    apply(&member, "prefixes: {db/: {max-keys: 10}, files/: {max-bytes: 1000}}");
    for number in 0..8 {
        client.put(&format!("db/{number}"), "").expect("within the quota");
    }
    assert!(!doctor(&member).contains("prefix-quota"));
    client.put("db/8", "").expect("within the quota");
    client.put("files/a", &"v".repeat(2000)).expect_err("over the quota");
    let findings = doctor(&member);
    assert!(findings.contains("the prefix db/ holds 9 of 10 keys"), "{findings}");
    assert!(findings.contains("the prefix files/ has refused a write"), "{findings}");

    client.tenant_upgrade().expect("the only member is upgraded");
    client.put("db/9", "").expect("the last key");
    client.put("db/10", "").expect_err("over the quota");
    etcdctl(&member).succeed(&["lock", "db/leader", "true"]);
    apply(&member, "prefixes: {db/: {max-keys: 20}, files/: {max-bytes: 3000}}");
    let findings = doctor(&member);
    assert!(!findings.contains("prefix-quota"), "{findings}");
}

#[test]
fn the_new_rules_need_all_members_and_only_they_raise_the_format() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).flag("--unsafe-no-fsync"));
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let client = cluster.members[leader].client();
    assert!(!doctor(&cluster.members[leader]).contains("tenant-rules"));
    client.tenant_limit(request(vec![quota("db/", 1)])).expect("the first limits");
    assert!(doctor(&cluster.members[leader]).contains("tenant-rules"));

    cluster.members[follower].stop(Signal::TERM);
    let refusal = client.tenant_upgrade().expect_err("a member is down");
    let reason = format!("member {} does not answer", cluster.members[follower].name);
    assert!(
        refusal.code == Code::FailedPrecondition && refusal.message.ends_with(&reason),
        "{refusal}"
    );
    let compare = |member: &Member| {
        let words = ["tenant", "apply", "-", "--dry-run", "--exit-code"];
        etcdctl(member).run(&words, "prefixes: {db/: {max-keys: 1}}")
    };
    let unchanged = compare(&cluster.members[leader]);
    assert!(unchanged.status.success(), "{unchanged:?}");
    assert_eq!(unchanged.stdout, b"Dry run: nothing was changed\n");
    assert!(String::from_utf8_lossy(&unchanged.stderr).contains("one can lose its limits"));
    let ann = pb::UserLimit { name: "ann".into(), max_leases: Some(1), ..Default::default() };
    let max_leases = pb::TenantLimitRequest { users: vec![ann], ..Default::default() };
    let refusal = client.tenant_limit(max_leases.clone()).expect_err("the rules of 0.2.0");
    assert_eq!(refusal.code, Code::FailedPrecondition);
    let lease = client.grant(0, 600).expect("a lease");
    client.put("db/state", "").expect("the only key");
    client.put_leased("db/leader", "", lease).expect_err("the rules of 0.2.0");

    cluster.start_all();
    assert_eq!(compare(&cluster.members[leader]).status.code(), Some(1));
    assert!(cluster.members.iter().all(|member| format(member) == "8\n"));
    client.tenant_upgrade().expect("all members answer");
    client.tenant_limit(max_leases).expect("the new rules");
    for member in &cluster.members {
        member.client().put_leased(&format!("db/{}", member.name), "", lease).expect("the reserve");
        assert_eq!(format(member), "9\n");
    }
    assert!(!doctor(&cluster.members[leader]).contains("tenant-rules"));
}

#[test]
fn a_change_is_aborted_if_the_limits_have_changed_since_they_were_read() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--unsafe-no-fsync"]);
    let client = member.client();
    client.tenant_upgrade().expect("the only member is upgraded");
    let read = || client.tenant_list().expect("a list").limits.expect("limits");
    let change = |prefix: &str, generation: u64| {
        let expected_generation = Some(generation);
        client.tenant_limit(pb::TenantLimitRequest {
            expected_generation,
            ..request(vec![quota(prefix, 1)])
        })
    };
    let before = read();
    assert!(!before.is_replicated, "the upgrade leaves the limits files in force");
    change("a/", before.generation).expect("the first change");
    assert_eq!(change("b/", before.generation).expect_err("a conflict").code, Code::Aborted);
    assert_eq!(read().prefixes, [quota("a/", 1)]);
    change("b/", read().generation).expect("a change after another read");
}

#[test]
fn doctor_and_the_metrics_find_the_full_one_of_many_prefixes() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--unsafe-no-fsync"]);
    let client = member.client();
    let quotas = (0..25_000).map(|number| quota(&format!("team/{number}/"), 1));
    client.tenant_limit(request(quotas.collect())).expect("many limits");
    client.put("team/9999/a", "").expect("the only key");
    let scrape = Scrape::of(&member.client_url);
    let keys = Vec::from_iter(scrape.with_prefix("etcd_budget_prefix_keys{"));
    assert_eq!(keys.len(), 2000);
    assert!(keys.contains(&(r#"etcd_budget_prefix_keys{prefix="team/9999/"}"#, 1.0)));
    let findings = doctor(&member);
    assert!(findings.contains("the prefix team/9999/ holds 1 of 1 keys"), "{findings}");
    assert!(!findings.contains("/metrics"), "{findings}");
}
