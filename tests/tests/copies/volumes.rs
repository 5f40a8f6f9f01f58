//! A process on a copy of a member's volume stays out once its original has answered.

use std::time::Duration;

use etcd_tests::backup::Archive;
use etcd_tests::client::Consistency;
use etcd_tests::data_directory::DataCopy;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Member, NetworkNamespace, Signal, ports};

const REFUSED: &str = "refused a process";
pub(super) const ORIGINAL_RUNS: &str = "counts as a copy";
/// How long a test watches for what must not happen. A slow machine can only hide it.
const WATCHED: Duration = Duration::from_secs(3);

/// Starts a process with the flags of a member and a copy of its data, on other ports.
pub(super) fn start_copy(cluster: &Cluster, index: usize) -> Member {
    let original = &cluster.members[index];
    let name = format!("copy-of-{}", original.name);
    let mut copy = Member::new(&name, cluster.home.path(), NetworkNamespace::Current);
    copy.arguments.clone_from(&original.arguments);
    copy.environment.clone_from(&original.environment);
    copy.set_data_dir(copy.data_dir.clone());
    let url = || format!("http://127.0.0.1:{}", ports::free());
    copy.client_url = url();
    copy.set_flag("--listen-client-urls", &copy.client_url.clone());
    copy.set_flag("--listen-peer-urls", &url());
    DataCopy::of(original).install(&copy);
    copy.start();
    copy
}

/// Waits until doctor reports a finding, and returns the report.
fn report_with(member: &Member, finding: &str) -> String {
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]).with_default_timeouts();
    eventually("the finding", || {
        let report =
            etcdctl.run(&["doctor", "--interval=200ms", "--command-timeout=2s"], "").stdout;
        String::from_utf8(report).ok().filter(|report| report.contains(finding))
    })
}

fn put(member: &Member, key: &str) {
    eventually("a put", || member.client().put(key, "value").ok());
}

#[test]
fn a_copy_is_reported_and_takes_nothing_over_while_its_original_restarts() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    put(&cluster.members[0], "old");
    let copy = start_copy(&cluster, 2);
    copy.process().wait_for_line(ORIGINAL_RUNS);
    cluster.members[2].stop(Signal::TERM);
    put(&cluster.members[0], "new");
    assert!(copy.stays_unready(WATCHED), "the copy serves");

    let client = cluster.members[2].start_serving();
    eventually("the new key", || client.get("new", Consistency::Serializable).ok()?);
    for member in &cluster.members[..2] {
        member.process().wait_for_line(REFUSED);
    }
    report_with(&cluster.members[0], "copy: m3 ");
    assert!(!copy.is_ready());
}

/// The copy has the whole log, so only its earlier refusal speaks against it.
#[test]
fn a_refused_copy_completes_no_quorum() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(2));
    let copy = start_copy(&cluster, 1);
    copy.process().wait_for_line(ORIGINAL_RUNS);
    cluster.members[1].kill();
    // It has never met the original since its start.
    cluster.members[0].kill();
    cluster.members[0].start();
    assert!(cluster.members[0].stays_unready(WATCHED) && !copy.is_ready(), "there is a quorum");
    cluster.members[0].process().wait_for_line(REFUSED);
    cluster.members[1].start_serving();
    put(&cluster.members[0], "key");
    assert!(!copy.is_ready());
}

#[test]
fn an_empty_process_at_another_address_does_not_take_the_seat_of_a_stopped_member() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    put(&cluster.members[0], "key");
    let member = &mut cluster.members[2];
    member.stop(Signal::TERM);
    member.delete_data();
    member.set_flag("--initial-cluster-state", "existing");
    member.set_flag("--listen-peer-urls", &format!("http://127.0.0.1:{}", ports::free()));
    member.start();
    let waits = || member.process().find_line("no member has dialed", Duration::ZERO).is_some();
    eventually("a decision", || (waits() || member.is_ready()).then_some(()));
    assert!(!member.is_ready(), "it has the data");

    member.kill();
    member.set_flag("--listen-peer-urls", &member.peer_url.clone());
    let client = member.start_serving();
    eventually("the key", || client.get("key", Consistency::Serializable).ok()?);
}

#[test]
fn a_copy_of_a_lone_voter_that_stores_its_own_url_does_not_take_the_learner() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2));
    let [voter, learner] = &mut cluster.members[..] else { unreachable!("two members") };
    voter.set_flag("--initial-cluster", &format!("m1={}", voter.peer_url));
    voter.start_serving().add_learner(&learner.peer_url).expect("a learner");
    learner.set_flag("--initial-cluster-state", "existing");
    learner.start_serving();
    let mut copy = start_copy(&cluster, 0);
    put(&copy, "drill");
    copy.client().update_member(copy.id(), copy.flag("--listen-peer-urls")).expect("a change");
    // A new process, which nobody has refused yet.
    copy.kill();
    copy.start();
    copy.process().wait_for_line(ORIGINAL_RUNS);
    put(&cluster.members[0], "real");
    let learner = cluster.members[1].client();
    eventually("the real key", || learner.get("real", Consistency::Serializable).ok()?);
    assert_eq!(learner.get("drill", Consistency::Serializable), Ok(None));
}

#[test]
fn doctor_reports_a_link_that_has_lost_one_direction() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(2).default_timeouts());
    let moved = &mut cluster.members[1];
    moved.kill();
    moved.set_flag("--listen-peer-urls", &format!("http://127.0.0.1:{}", ports::free()));
    moved.start_serving();
    report_with(&cluster.members[0], "peer-urls: m2 ");
}

#[test]
fn a_copy_of_a_lone_member_stays_out_of_its_archive() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    archive.configure(&mut cluster.members[0], "10ms");
    cluster.start_all();
    let timeline = archive.wait_for(1);
    let copy = start_copy(&cluster, 0);
    copy.wait_until_ready();
    put(&copy, "drill");
    let outcomes = ["copy of its data, and backs nothing up", "uploading changes"];
    let is_decided = |line: &String| outcomes.iter().any(|it| line.contains(it));
    let line = eventually("an attempt", || copy.process().lines().into_iter().find(is_decided));
    assert!(line.contains(outcomes[0]), "{line}");
    assert_eq!(archive.ranges(), [(timeline, 1..=1)]);
}

#[test]
fn a_lone_member_with_the_ids_of_another_one_is_no_copy() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    put(&cluster.members[0], "key");
    let mut other = Member::standalone(cluster.home.path());
    for flag in ["--name", "--initial-advertise-peer-urls", "--initial-cluster"] {
        other.set_flag(flag, cluster.members[0].flag(flag));
    }
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    archive.configure(&mut other, "10ms");
    other.start_serving();
    assert_eq!(other.id(), cluster.members[0].id());
    archive.wait_for(1);
}

#[test]
fn a_member_that_has_missed_the_move_of_its_leader_follows_it() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    cluster.members[2].stop(Signal::TERM);
    let id = cluster.members[0].id();
    let url = format!("http://127.0.0.1:{}", ports::free());
    eventually("the change", || cluster.members[0].client().update_member(id, &url).ok());
    cluster.members[0].stop(Signal::TERM);
    cluster.members[0].set_flag("--listen-peer-urls", &url);
    cluster.members[0].start_serving();
    eventually("a leadership transfer", || {
        // It fails if that member does not lead.
        let _ = cluster.members[1].client().move_leader(id);
        cluster.members[0].role().ok().filter(|(_, leads)| *leads)
    });
    cluster.members[2].start_serving();
    put(&cluster.members[2], "key");
}

#[test]
fn a_second_update_mends_a_mistyped_peer_url_that_the_quorum_depends_on() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(2).default_timeouts());
    let id = cluster.members[1].id();
    let [mistyped, url] = [(); 2].map(|()| format!("http://127.0.0.1:{}", ports::free()));
    eventually("the change", || cluster.members[0].client().update_member(id, &mistyped).ok());
    for restarted in [0, 1] {
        if server_is_ours() {
            report_with(&cluster.members[0], "peer-urls: m2 ");
        }
        cluster.members[restarted].kill();
        cluster.members[1].set_flag("--listen-peer-urls", &url);
        cluster.members[restarted].start_serving();
    }
    eventually("the correction", || cluster.members[0].client().update_member(id, &url).ok());
    put(&cluster.members[1], "key");
}
