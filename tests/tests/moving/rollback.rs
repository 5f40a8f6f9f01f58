//! Three members that stopped at different positions are rolled back, each by itself.

use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::cluster::eventually;
use etcd_tests::operator::{TIMEOUT, assert_fails, etcdutl, succeed};
use etcd_tests::{Cluster, ClusterConfig, Contents, Member, Release, random};
use std::time::Duration;

/// Returns a stopped cluster: the first member lags, the second has all acknowledged writes, and
/// the third has also logged `last_request`.
fn uneven_cluster(last_request: impl Fn(&etcd_tests::Client) -> bool) -> Cluster {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).flag("--election-timeout=5000"));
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
    eventually(TIMEOUT, "an uncommitted entry", || {
        assert!(!last_request(&client), "there is no quorum");
        let mut grep = std::process::Command::new("grep");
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
        let revision = eventually(TIMEOUT, "a put", || client.put("later", "v").ok());
        cluster.start_all();
        Contents::of(&cluster, revision);
        let has = |key| client.get(key, Linearizable).expect("a get").is_some();
        assert_eq!(["leased", "acknowledged", "undecided"].map(has), [true, true, false]);
        assert_eq!(client.users().expect("the users").len(), 1);
    }
}

#[test]
fn an_uncommitted_entry_that_etcd_may_apply_differently_is_refused() {
    let mut cluster = uneven_cluster(|client| client.grant_role("ann", "undecided").is_ok());
    let rollback = |member: &Member| etcdutl("rollback --target-version 3.4 --dry-run", member);
    succeed(&mut rollback(&cluster.members[1]));
    assert_fails(&mut rollback(&cluster.members[2]), "start the cluster without clients");
    cluster.members.iter_mut().for_each(|member| member.set_flag("--election-timeout", "1000"));
    cluster.start_all();
    cluster.members[2].stop(etcd_tests::Signal::TERM);
    succeed(&mut rollback(&cluster.members[2]));
}
