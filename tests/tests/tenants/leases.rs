//! A tenant's leases are its own, wherever the state goes, and its leaked leases stop no other tenant.

use std::path::Path;

use etcd_proto::etcdserverpb as pb;
use etcd_tests::backup::Archive;
use etcd_tests::operator::{bootstrap, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdutl, Fixture, Member, Release, Signal};

use super::{apply, etcdctl};

const QUICK: [&str; 2] = ["--unsafe-no-fsync", "--bcrypt-cost=4"];
const DENIED: &str = "permission denied";

/// Adds root, and the tenants ann and bob, and enables authentication.
fn add_tenants(member: &Member, bob_s_max_leases: u64) {
    let client = member.client();
    for name in ["root", "ann", "bob"] {
        client.add_user(name, "secret").expect("a user");
    }
    client.grant_role("root", "root").expect("a role");
    apply(member, "users: {ann: {read-write: [ann/]}, bob: {read-write: [bob/]}}");
    client.tenant_upgrade().expect("all members are upgraded");
    let max_leases = Some(bob_s_max_leases);
    let users = vec![pb::UserLimit { name: "bob".into(), max_leases, ..Default::default() }];
    client.tenant_limit(pb::TenantLimitRequest { users, ..Default::default() }).expect("a limit");
    client.enable_auth().expect("authentication");
}

/// Runs etcdctl as a user, and returns its output or its error.
fn run(member: &Member, user: &str, words: &str) -> Result<String, String> {
    let user = format!("--user={user}:secret");
    let output = etcdctl(member).run(&Vec::from_iter(words.split(' ').chain([&*user])), "");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn grant(member: &Member, user: &str) -> Result<String, String> {
    let granted = run(member, user, "lease grant 600")?;
    Ok(granted.split(' ').nth(1).expect("an id").to_owned())
}

fn listed(member: &Member, user: &str) -> Vec<String> {
    let list = run(member, user, "lease list").expect("a list");
    list.lines().skip(1).map(str::to_owned).collect()
}

/// The member must have one lease, which is ann's and has no keys.
#[track_caller]
fn assert_only_ann_has_her_lease(member: &Member) {
    let [lease] = &listed(member, "ann")[..] else { panic!("ann has one lease") };
    assert_eq!(listed(member, "bob"), [""; 0]);
    for words in ["lease revoke", "lease keep-alive --once", "put bob/a 1 --lease"] {
        let refusal = run(member, "bob", &format!("{words} {lease}")).expect_err(words);
        assert!(refusal.contains(DENIED), "{refusal}");
    }
    let time_to_live =
        |user| run(member, user, &format!("lease timetolive {lease}")).expect("a TTL");
    assert!(time_to_live("bob").contains("already expired"));
    assert!(
        time_to_live("ann").contains("TTL(600s)") && time_to_live("root").contains("TTL(600s)")
    );
    run(member, "ann", &format!("lease keep-alive --once {lease}")).expect("her own lease");
}

fn save_snapshot(member: &Member, home: &Path) -> String {
    let file = format!("{}/snapshot", home.display());
    run(member, "root", &format!("snapshot save {file}")).expect("a snapshot");
    file
}

#[test]
fn an_owner_outlasts_a_restart_and_reaches_a_member_in_a_raft_snapshot() {
    if !server_is_ours() {
        return;
    }
    let config = ClusterConfig::loopback(3).flag(QUICK[0]).flag(QUICK[1]);
    let mut cluster =
        Cluster::start(&config.flag("--snapshot-count=5").flag("--snapshot-catchup-entries=2"));
    let leader = cluster.leader();
    let lagging = (leader + 1) % 3;
    add_tenants(&cluster.members[leader], 0);
    cluster.members[lagging].stop(Signal::TERM);
    grant(&cluster.members[leader], "ann").expect("a lease");
    for member in cluster.members.iter_mut().filter(|member| member.is_started()) {
        for _ in 0..10 {
            run(member, "ann", "put ann/a 1").expect("a put");
        }
    }
    cluster.members.iter_mut().filter(|it| it.is_started()).for_each(|it| it.stop(Signal::TERM));
    cluster.start_all();
    cluster.members[lagging].process().wait_for_line("applied snapshot");
    cluster.members.iter().for_each(assert_only_ann_has_her_lease);
}

#[test]
fn an_owner_outlasts_the_restores_of_a_snapshot_and_of_the_archive() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let archive = Archive::in_directory(&fixture.home().join("archive"));
    let mut member = fixture.member(&QUICK);
    archive.configure(&mut member, "100ms");
    member.start_serving();
    archive.wait_for(1);
    add_tenants(&member, 0);
    grant(&member, "ann").expect("a lease");
    run(&member, "ann", "put ann/a 1").expect("a put");
    archive.wait_for(2);
    let snapshot = save_snapshot(&member, fixture.home());
    member.stop(Signal::TERM);

    let restores: [&dyn Fn(&Member); 3] = [
        &|it| drop(succeed(bootstrap("snapshot restore", it).arg(&snapshot))),
        &|it| {
            drop(succeed(
                bootstrap("snapshot restore --bump-revision=1000 --mark-compacted", it)
                    .arg(&snapshot),
            ))
        },
        &|it| drop(archive.restore(it, &[]).expect("a restore")),
    ];
    for restore in restores {
        let fixture = Fixture::new();
        let mut restored = fixture.member(&QUICK);
        restore(&restored);
        restored.start_serving();
        assert_only_ann_has_her_lease(&restored);
        let format = std::fs::read_to_string(restored.data_dir.join("member/format"));
        assert_eq!(format.expect("a noted format"), "9\n");
    }
}

#[test]
fn etcd_takes_a_snapshot_whose_leases_have_owners() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&QUICK);
    add_tenants(&member, 0);
    let lease = grant(&member, "ann").expect("a lease");
    let file = save_snapshot(&member, fixture.home());
    let other = Fixture::new();
    let mut etcd = other.member(&[]);
    etcd.program = Some(Release::V3_7.server());
    let flags = ["--data-dir", "--name", "--initial-cluster", "--initial-advertise-peer-urls"];
    let flags = flags.map(|flag| [flag, etcd.flag(flag)]);
    Etcdutl::newest().succeed(&[&["snapshot", "restore", &file], flags.as_flattened()].concat());
    etcd.start_serving();
    eventually("a put", || run(&etcd, "ann", &format!("put ann/a 1 --lease {lease}")).ok());
    assert_eq!(listed(&etcd, "ann"), [lease]);
}

#[test]
fn a_tenant_at_its_max_leases_is_refused_and_reported() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&QUICK);
    add_tenants(&member, 1);
    let lease = grant(&member, "bob").expect("the only lease");
    let refusal = grant(&member, "bob").expect_err("one too many");
    assert!(refusal.contains("too many leases") && refusal.contains("max-leases 1"), "{refusal}");
    grant(&member, "ann").expect("another tenant");
    let doctor = etcdctl(&member).run(&["doctor", "--interval=10ms", "--user=root:secret"], "");
    let findings = String::from_utf8_lossy(&doctor.stdout);
    assert!(findings.contains("the user bob owns 1 of 1 leases"), "{findings}");
    run(&member, "bob", &format!("lease revoke {lease}")).expect("his own lease");
    grant(&member, "bob").expect("room for another");
}

#[test]
fn a_tenant_whose_leases_fill_the_store_stops_only_itself() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[QUICK[0], QUICK[1], "--quota-backend-bytes=8000"]);
    add_tenants(&member, 0);
    // A key takes the place of most leases, each of which takes a run of etcdctl.
    run(&member, "ann", &format!("put ann/large {}", "v".repeat(5500))).expect("a put");
    let refusal = (0..200).find_map(|_| grant(&member, "bob").err()).expect("a refusal");
    assert!(refusal.contains("nearly full, and the leases of user"), "{refusal}");
    let lease = grant(&member, "ann").expect("another tenant");
    run(&member, "ann", &format!("put ann/a 1 --lease {lease}")).expect("no alarm");
    let doctor = etcdctl(&member).run(&["doctor", "--interval=10ms", "--user=root:secret"], "");
    let findings = String::from_utf8_lossy(&doctor.stdout);
    assert!(findings.contains("the leases of the user bob take"), "{findings}");
}

#[test]
fn undo_tells_the_lease_of_another_user_from_one_that_is_gone() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&QUICK);
    add_tenants(&member, 0);
    run(&member, "root", "user grant-role bob etcdctl-tenant/ann").expect("a second role");
    let lease = grant(&member, "ann").expect("a lease");
    run(&member, "ann", &format!("put ann/a 1 --lease {lease}")).expect("a put");
    run(&member, "ann", "del ann/a").expect("a delete");
    let undo = || {
        let words = "undo ann/a --revision=3 --with-leases --yes --user=bob:secret";
        let output = etcdctl(&member).run(&Vec::from_iter(words.split(' ')), "");
        (output.status.success(), String::from_utf8(output.stdout).expect("text"))
    };
    let (has_succeeded, said) = undo();
    assert!(!has_succeeded && said.contains("lease belongs to another user"), "{said}");
    run(&member, "ann", &format!("lease revoke {lease}")).expect("her own lease");
    let (has_succeeded, said) = undo();
    assert!(has_succeeded && said.contains("lease is gone"), "{said}");
}

#[test]
fn deleting_a_tenant_frees_its_leases_and_keeps_a_role_that_another_user_has() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&QUICK);
    add_tenants(&member, 1);
    let as_root = |words| run(&member, "root", words).expect(words);
    as_root("user grant-role ann etcdctl-tenant/bob");
    grant(&member, "bob").expect("his only lease");
    let said = as_root("tenant delete bob --yes");
    assert!(said.contains("leases of bob: keep 1") && said.contains("have it: ann"), "{said}");
    run(&member, "ann", "put bob/a 1").expect("she still has the role");
    as_root("user add bob:secret");
    let limit = ["tenant", "apply", "-", "--user=root:secret"];
    assert!(etcdctl(&member).run(&limit, "users: {bob: {max-leases: 1}}").status.success());
    grant(&member, "bob").expect("the first lease of the new bob");
}
