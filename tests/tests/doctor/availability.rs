//! Members that are down, cut off, behind or not promoted, and a lost quorum.

use super::visit::{Doctor, advice};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{
    Cluster, ClusterConfig, History, Member, Release, Signal, SmallDisk, data_directory, growth,
    ports,
};

#[test]
fn a_healthy_cluster_under_load_has_no_finding() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    // The disk of this machine may really be slow.
    let disk = SmallDisk::mount(cluster.home.path().join("disk"), 4096);
    cluster.members.iter_mut().for_each(|it| it.set_data_dir(disk.path.join(&it.name)));
    cluster.start_all();
    let history = History::start(&cluster.client_urls(), 6, "k/");
    history.wait_for_more(200);
    let text = Doctor::of(&cluster).etcdctl.succeed(&["doctor", "--interval=4s"]);
    assert!(text.starts_with("The cluster can take 1 failure: 3 of 3 voters serve.\n"), "{text}");
    assert!(text.ends_with("No findings.\n"), "{text}");
    history.finish();
}

#[test]
fn a_member_that_is_down_is_found_here_and_in_etcd() {
    for program in [None, Some(Release::V3_4.server())] {
        let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
        cluster.members.iter_mut().for_each(|member| member.program.clone_from(&program));
        cluster.start_all();
        cluster.members[0].stop(Signal::KILL);
        let doctor = Doctor::of(&cluster);
        let report = doctor.finds(&["down m1"]);
        assert_eq!(report["failuresTolerated"], 0);
        assert!(advice(&report).contains("systemctl start etcd"));
        assert!(program.is_none() || report["unchecked"][0].is_string(), "{report}");
        cluster.start_all();
        let report = doctor.finds(&[]);
        assert_eq!(report["failuresTolerated"], 1);
        let unchecked = report["unchecked"].to_string();
        assert!(program.is_none() || unchecked.contains("the keys were compared"), "{report}");
    }
}

#[test]
fn a_member_that_has_missed_a_restore_is_not_taken_for_down() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let (doctor, snapshot) = (Doctor::of(&cluster), cluster.home.path().join("snapshot.db"));
    // After the restore of a snapshot without a version, a member has a name only once it has joined.
    let client = cluster.members[0].client();
    eventually("a version", || client.status().ok().filter(|it| !it.storage_version.is_empty()));
    client.save_snapshot(&snapshot).expect("a snapshot");
    cluster.members.iter_mut().for_each(Member::kill);
    cluster.members[..2].iter().for_each(|member| data_directory::restore(member, &snapshot));
    cluster.members.iter_mut().for_each(Member::start);
    let report = doctor.finds(&["other-history m3"]);
    assert!(advice(&report).contains("--initial-cluster-state=existing"), "{report}");

    let odd = &mut cluster.members[2];
    odd.kill();
    odd.delete_data();
    odd.set_flag("--initial-cluster-state", "existing");
    odd.start_serving();
    doctor.finds(&[]);
}

#[test]
fn a_partition_is_no_reason_to_force_a_new_cluster() {
    let cluster = Cluster::start(&ClusterConfig::namespaces().default_timeouts());
    let (doctor, network) = (Doctor::of(&cluster), cluster.network.as_ref().expect("namespaces"));
    [(0, 1), (1, 0), (0, 2), (2, 0)].into_iter().for_each(|(from, to)| network.block(from, to));
    assert_eq!(doctor.finds(&["cut-off m1"])["failuresTolerated"], 0);
    network.block(1, 2);
    assert!(advice(&doctor.finds(&["no-quorum"])).contains("force nothing"));
    [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2)]
        .into_iter()
        .for_each(|(from, to)| network.unblock(from, to));
    doctor.finds(&[]);
}

#[test]
fn a_forgotten_learner_is_removed_or_promoted_unless_it_is_a_replica() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2));
    growth::found(&mut cluster, 1);
    let doctor = Doctor::of(&cluster);
    let added = cluster.members[0].client().add_learner(&cluster.members[1].peer_url);
    let id = added.expect("a learner").member.expect("its record").id;
    doctor.follow(&doctor.finds(&[&format!("unstarted {id:x}")]));

    cluster.members[1].set_flag("--read-replica", "true");
    growth::add_stopped(&mut cluster, 0);
    eventually("a replica", || {
        (doctor.finds(&[])["members"][1]["role"] == "replica").then_some(())
    });
    cluster.members[1].stop(Signal::TERM);
    cluster.members[1].set_flag("--read-replica", "false");
    cluster.start_all();
    doctor.follow(&doctor.finds(&["learner m2"]));
}

#[test]
fn without_a_quorum_the_survivor_with_the_most_writes_is_named() {
    let mut cluster = Cluster::start(&ClusterConfig::namespaces().default_timeouts().size(4));
    let network = cluster.network.as_ref().expect("namespaces");
    cluster.members.iter().for_each(|it| {
        drop(eventually("a list", || {
            it.client()
                .members()
                .ok()
                .filter(|list| list.members.iter().all(|it| !it.name.is_empty()))
        }))
    });
    [0, 2, 3].into_iter().for_each(|from| network.block(from, 1));
    let client = cluster.members[0].client();
    eventually("a put", || client.put("late", "write").ok());
    cluster.members[2..].iter_mut().for_each(|member| member.stop(Signal::KILL));
    let report = Doctor::of(&cluster).finds(&["no-quorum m1"]);
    assert!(advice(&report).contains("Of the members that run, m1 has the most."));

    cluster.members[..2].iter_mut().for_each(|member| member.stop(Signal::KILL));
    cluster.members[0].set_flag("--force-new-cluster", "true");
    cluster.members[0].start_serving();
    let doctor = Doctor::of(&cluster);
    doctor.finds(&[]);
    assert_eq!(doctor.etcdctl.succeed(&["get", "late"]), "late\nwrite\n");
}

#[test]
fn a_survivor_is_found_although_no_login_succeeds() {
    let mut cluster =
        Cluster::start(&ClusterConfig::loopback(2).default_timeouts().flag("--bcrypt-cost=4"));
    let doctor = Doctor::of(&cluster).flag("--user=root:secret");
    doctor.etcdctl.succeed(&["user", "add", "root:secret"]);
    doctor.etcdctl.succeed(&["auth", "enable"]);
    doctor.finds(&[]);
    let error = doctor.etcdctl.clone().fail(&["doctor", "--user=root:wrong", "--interval=1ms"]);
    assert!(error.contains("authentication failed"), "{error}");
    let output = doctor.etcdctl.clone().run(&["doctor", "--interval=1ms"], "");
    assert_eq!(output.status.code(), Some(1), "there is a quorum: {output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("--user"), "{output:?}");
    cluster.members[1].stop(Signal::KILL);
    doctor.finds(&[&format!("no-quorum {}", cluster.members[0].client_url)]);
    cluster.start_all();
    doctor.finds(&[]);
}

#[test]
fn members_that_advertise_one_loopback_url_are_not_taken_for_down() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let urls = cluster.client_urls();
    cluster.members.iter_mut().for_each(|it| it.set_flag("--advertise-client-urls", &urls[0]));
    cluster.start_all();
    let all = Doctor::of(&cluster);
    all.finds(&[]);
    let first =
        Doctor { etcdctl: all.etcdctl.clone().with_endpoints(&urls[..1]), ..Doctor::of(&cluster) };
    assert!(
        !advice(&first.finds(&["unreachable m2", "unreachable m3"])).contains("member replace")
    );

    let top = |doctor: &Doctor| {
        let etcdctl = doctor.etcdctl.clone();
        let text = etcdctl.succeed(&["top", "-n", "1", "--interval=10ms", "--depth=0"]);
        text.matches(" leader ").count() + text.matches(" follower ").count()
    };
    assert_eq!([top(&all), top(&first)], [3, 1]);

    cluster.members[2].stop(Signal::KILL);
    eventually("a transfer", || {
        let (id, leads) = cluster.members[0].role().ok()?;
        let _ = cluster.members[1].client().move_leader(id);
        leads.then_some(())
    });
    first.finds(&["unreachable m2", "down m3"]);
}

#[test]
fn each_endpoint_must_answer_and_belong_to_the_cluster() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let mut doctor = Doctor::of(&cluster);
    let mistyped = [cluster.client_urls(), vec![format!("http://127.0.0.1:{}", ports::free())]];
    let etcdctl = doctor.etcdctl.clone();
    doctor.etcdctl = etcdctl.clone().with_endpoints(&mistyped.concat());
    doctor.finds(&["endpoint"]);

    // It keeps its id, but the others cannot reach it to learn of the fork.
    let first: &mut Member = &mut cluster.members[0];
    first.stop(Signal::KILL);
    first.set_flag("--listen-peer-urls", &format!("http://127.0.0.1:{}", ports::free()));
    first.set_flag("--force-new-cluster", "true");
    first.start_serving();
    doctor.etcdctl = etcdctl;
    doctor.finds(&["different-clusters"]);
}
