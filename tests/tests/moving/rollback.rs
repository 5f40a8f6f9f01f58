//! Three members that stopped at different positions are rolled back, each by itself.

use super::kills::Kills;
use etcd_proto::CHECKSUM_ALARM_ID;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType, alarm_request::AlarmAction};
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::operator::{
    assert_fails, assert_refuses, command, etcdutl, lone_member, serve, succeed,
};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Contents, Etcdctl, Fixture, Member, Release, random};
use std::process::Command;
use std::time::Duration;

/// Returns a stopped cluster: the first member lags, the second has all acknowledged writes, and
/// the third has also logged `last_request`.
fn uneven_cluster(last_request: impl Fn(&etcd_tests::Client) -> bool) -> Cluster {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = cluster.leader();
    cluster.members.swap(leader, 2);
    let client = cluster.members[2].client();
    client.add_user("ann", "a password").expect("a user");
    client.put_leased("leased", "v", client.grant(0, 3600).expect("a lease")).expect("a put");
    client.put("first", "v").expect("a put");
    cluster.wait_for_same_revision();
    cluster.members[0].stop(etcd_tests::Signal::TERM);
    client.put("acknowledged", "v").expect("a put");
    cluster.members[1].process().pause();
    let (client, log) = (
        client.with_deadline(Duration::from_millis(200)),
        cluster.members[2].data_dir.join("member/log"),
    );
    eventually("an uncommitted entry", || {
        assert!(!last_request(&client), "there is no quorum");
        let mut grep = Command::new("grep");
        grep.args(["-rq", "undecided"]).arg(&log).status().ok()?.success().then_some(())
    });
    cluster.members.iter_mut().for_each(Member::kill);
    cluster
}

#[test]
fn etcd_overwrites_an_uncommitted_entry_and_keeps_the_acknowledged_ones() {
    let all = [
        (Release::V3_4, "3.4"),
        (Release::V3_7, "3.7"),
        (Release::V3_5, "3.5"),
        (Release::V3_6, "3.6"),
    ];
    for (release, version) in &all[..random::usual_or_full(2, 4)] {
        let mut cluster = uneven_cluster(|client| client.put("undecided", "v").is_ok());
        for member in &mut cluster.members {
            assert_fails(&mut etcdutl("rollback", member), "give --target-version");
            succeed(etcdutl("rollback", member).args(["--target-version", version]));
            member.program = Some(release.server());
            member.set_flag("--election-timeout", "1000");
        }
        cluster.members[..2].iter_mut().for_each(Member::start);
        let client = cluster.members[1].client();
        let revision = eventually("a put", || client.put("later", "v").ok());
        cluster.start_all();
        Contents::of(&cluster, revision);
        let has = |key| client.get(key, Linearizable).expect("a get").is_some();
        assert_eq!(["leased", "acknowledged", "undecided"].map(has), [true, true, false]);
        assert_eq!(client.users().expect("the users").len(), 1);
    }
}

#[test]
fn a_rollback_to_the_wrong_version_is_reported_and_can_be_corrected() {
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    serve(&mut member, None).put("k", "v").expect("a put");
    member.stop(etcd_tests::Signal::TERM);
    let kills = Kills::build(&fixture);
    for rename in (1..).take_while(|_| !member.data_dir.join("member/rollback").exists()) {
        let mut mistaken = etcdutl("rollback --target-version 3.7", &member);
        let status = mistaken.envs(kills.after_rename(rename)).status();
        assert_eq!(status.expect("it runs").code(), None);
    }
    let mut correction = etcdutl("rollback --target-version 3.4", &member);
    // The first call finishes the interrupted rollback, and the second finds it finished.
    for _ in 0..2 {
        assert_fails(&mut correction, "has the format of etcd 3.7, not 3.4");
    }

    serve(&mut member, None);
    member.stop(etcd_tests::Signal::TERM);
    assert!(succeed(&mut correction).contains("start etcd 3.4"));
    assert!(succeed(&mut correction).contains("nothing was changed"));
    let client = serve(&mut member, Some(Release::V3_4));
    assert!(client.get("k", Linearizable).expect("a get").is_some());
}

#[test]
fn the_alarm_of_the_checksums_stays_and_the_printed_commands_end_it() {
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    serve(&mut member, None);
    member.stop(etcd_tests::Signal::TERM);
    let mut rollback = etcdutl("rollback --target-version 3.7", &member);
    assert!(!succeed(&mut rollback).contains("alarm"));
    // This server would disarm it, since a lone member agrees with itself. So etcd raises it, and the
    // member gets no time for that.
    let action = AlarmAction::Activate.into();
    let alarm = AlarmType::Corrupt.into();
    let request = AlarmRequest { action, member_id: CHECKSUM_ALARM_ID, alarm };
    serve(&mut member, Some(Release::V3_7)).alarm(request).expect("an alarm");
    member.stop(etcd_tests::Signal::TERM);
    member.set_flag("--election-timeout", "50000");
    serve(&mut member, None);
    member.kill();
    member.set_flag("--election-timeout", "100");

    let exported =
        succeed(etcdutl("export", &member).arg("--to").arg(fixture.home().join("export")));
    assert!(exported.contains("etcdctl alarm disarm"), "{exported}");
    let printed = succeed(&mut rollback);
    let client = serve(&mut member, Some(Release::V3_7));
    assert!(client.put("k", "v").is_err());
    let etcdctl = Etcdctl::newest().with_endpoints(&[&member.client_url]);
    for command in printed.lines().filter_map(|line| line.strip_prefix("  etcdctl ")) {
        etcdctl.succeed(&Vec::from_iter(command.split(' ')));
    }
    client.put("k", "v").expect("a put");
}

/// Returns a cluster whose third member is refused, and the commands that the refusal prints.
fn refused_cluster() -> (Cluster, Vec<String>) {
    let mut cluster =
        uneven_cluster(|client| client.add_role("undecided", Default::default()).is_ok());
    let output = etcdutl("rollback --target-version 3.7", &cluster.members[2]).output();
    let output = output.expect("it runs");
    let refusal = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && refusal.contains("last entry has term"), "{refusal}");
    for member in &mut cluster.members {
        member.program = Some(Release::V3_7.server());
        member.set_flag("--election-timeout", "1000");
    }
    (cluster, refusal.lines().filter_map(|it| it.strip_prefix("  ")).map(Into::into).collect())
}

#[track_caller]
fn assert_has_acknowledged_writes(cluster: &Cluster) {
    let client = cluster.members[0].client();
    Contents::of(cluster, eventually("a put", || client.put("later", "v").ok()));
    assert!(client.get("acknowledged", Linearizable).expect("a get").is_some());
}

#[test]
fn the_exports_that_a_refusal_prints_take_all_members_to_etcd() {
    let (mut cluster, commands) = refused_cluster();
    let lagging =
        succeed(&mut etcdutl("rollback --target-version 3.7 --dry-run", &cluster.members[0]));
    assert!(lagging.contains("last entry has term"), "{lagging}");
    let exports: Vec<_> = commands.iter().filter_map(|it| it.strip_prefix("etcdutl ")).collect();
    assert_eq!(exports.len(), 3);
    for export in exports {
        // It prints `DIRECTORY: NAME (ID) …`.
        let printed = succeed(&mut command(export));
        let (directory, rest) = printed.split_once(": ").expect("a directory");
        let member = cluster.members.iter_mut().find(|it| rest.split(' ').next() == Some(&it.name));
        member.expect("the name of a member").set_data_dir(directory.into());
    }
    cluster.start_all();
    assert_has_acknowledged_writes(&cluster);
}

#[test]
fn a_refused_member_is_replaced_once_a_majority_is_rolled_back() {
    let (mut cluster, commands) = refused_cluster();
    let id = commands.iter().find_map(|it| it.strip_prefix("etcdctl member remove "));
    let id = u64::from_str_radix(id.expect("a removal"), 16).expect("an id");
    for member in &mut cluster.members[..2] {
        succeed(&mut etcdutl("rollback --target-version 3.7", member));
        member.set_flag("--strict-reconfig-check", "false");
        member.start();
    }
    let client = cluster.members[0].client();
    eventually("a put", || client.put("first", "v").ok());
    client.remove_member(id).expect("a removal");
    let refused = &mut cluster.members[2];
    client.add_member(&refused.peer_url).expect("an addition");
    refused.delete_data();
    refused.set_flag("--initial-cluster-state", "existing");
    refused.start_serving();
    assert_has_acknowledged_writes(&cluster);
}

/// A member that is rolled back without the flag keeps the later writes, under their terms.
#[test]
fn the_original_files_use_no_term_again_and_the_reserve_is_freed() {
    for release in [Release::V3_4, Release::V3_7] {
        let fixture = Fixture::new();
        let mut member = lone_member(&fixture);
        let reserve = ["-name", "etcd-reserve"];
        let find = || succeed(Command::new("find").arg(fixture.home()).args(reserve));
        let mut terms = Vec::new();
        for server in [Some(release), None, None] {
            terms.push(serve(&mut member, server).status().expect("a status").raft_term);
            member.kill();
        }
        // A member allocates it only on a disk that is filling up.
        std::fs::write(member.data_dir.join("member/state/etcd-reserve"), "").expect("a file");
        succeed(&mut etcdutl("rollback --to-original", &member));
        assert_eq!(find(), "");
        let term = serve(&mut member, Some(release)).status().expect("a status").raft_term;
        assert!(terms.iter().all(|earlier| *earlier < term), "{term} after {terms:?}");
    }
}

#[test]
fn a_forgotten_to_original_is_not_reported_as_made_up_for() {
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    for is_forgotten in [true, false, true] {
        for server in [Some(Release::V3_7), None] {
            serve(&mut member, server).put("k", "v").expect("a put");
            member.kill();
        }
        let words = "rollback --to-original";
        succeed(&mut etcdutl(if is_forgotten { "rollback" } else { words }, &member));
        match is_forgotten {
            true => assert_fails(&mut etcdutl(words, &member), "still has the later writes"),
            false => drop(succeed(&mut etcdutl(words, &member))),
        }
    }
}

/// Where names cannot be exchanged, as on NFS, a crash may leave neither the guard nor the database.
#[test]
fn an_etcd_that_starts_in_the_last_step_of_a_rollback_costs_no_key() {
    let fixture = Fixture::new();
    let (mut member, kills) = (lone_member(&fixture), Kills::build(&fixture));
    serve(&mut member, None).put("k", "v").expect("a put");
    member.kill();
    let (data, words) = (member.data_dir.join("member"), "rollback --target-version 3.7");
    while !succeed(Command::new("ls").arg(data.join("snap"))).contains(".snap\n") {
        let status = etcdutl(words, &member).envs(kills.after_rename(1)).status();
        assert_eq!(status.expect("it runs").code(), None);
    }
    std::fs::remove_dir_all(data.join("snap/db")).expect("the guard");
    assert_refuses(&mut member, Some(Release::V3_7), "snapshot");
    succeed(&mut etcdutl(words, &member));
    assert_eq!(serve(&mut member, Some(Release::V3_7)).get_prefix("k").expect("a range").len(), 1);
}
