//! A random history, a disaster and a recovery. Afterwards each watcher has every change or an error, each lock has at
//! most one holder, and each recorded revocation holds.

mod clients;
mod plan;
mod hosts;
mod series;

use etcd_tests::backup::Archive;
use etcd_tests::process::server_is_ours;
use etcd_tests::random::{rounds, usual_or_full};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Member, Signal};

use self::clients::{Clients, Outcome};
use super::restores::{RESTORE, follow, restore_both};
use super::terminal::{home, paste};

/// Runs `recover` on clusters whose clients have begun a history.
fn check(members: usize, recover: fn(&mut Cluster, &mut Clients) -> Outcome) {
    if !server_is_ours() {
        return;
    }
    for _ in 0..rounds(usual_or_full(1, 10)) {
        let config = ClusterConfig::loopback(members).flag("--bcrypt-cost=4");
        let mut cluster = Cluster::start(&config);
        let mut clients = Clients::new(&cluster.members[0]);
        clients.act();
        let outcome = recover(&mut cluster, &mut clients);
        clients.check(outcome);
        let mut serving = cluster.members.iter().filter(|member| member.is_started());
        let first = clients::contents(serving.next().expect("a member"));
        serving.for_each(|member| assert_eq!(clients::contents(member), first));
    }
}

fn kill_all(cluster: &mut Cluster) {
    cluster.members.iter_mut().filter(|member| member.is_started()).for_each(Member::kill);
}

fn lose_disks(cluster: &mut Cluster) {
    kill_all(cluster);
    cluster.members.iter().for_each(Member::delete_data);
}

fn save(cluster: &Cluster, clients: &Clients) {
    clients.run(&format!("snapshot save {}/backup.db", home(&cluster.members[0]).display()));
}

/// Forces the first member, and adds the second again.
fn force(cluster: &mut Cluster, clients: &Clients) {
    kill_all(cluster);
    let [survivor, other, ..] = &mut cluster.members[..] else { unreachable!() };
    paste(survivor, "etcdutl member force-new-cluster").expect("a forced cluster");
    survivor.start_serving();
    let add = format!("member add {} --peer-urls {}", other.name, other.peer_url);
    eventually("an addition", || clients.try_run(&add));
    paste(other, "etcdutl member empty").expect("an empty member");
    other.start_serving();
}

#[test]
fn a_survivor_that_was_behind_is_forced() {
    check(3, |cluster, clients| {
        let recorded = clients.revocations.clone();
        // A member can apply entries before its own log has them, so a kill could lose the last ones.
        cluster.members[0].stop(Signal::TERM);
        clients.connect(&cluster.members[1]);
        clients.act();
        clients.connect(&cluster.members[0]);
        clients.revocations = recorded;
        force(cluster, clients);
        Outcome::WritesLost
    });
}

#[test]
fn one_of_two_voters_is_forced() {
    check(2, |cluster, clients| {
        clients.act();
        force(cluster, clients);
        Outcome::NothingLost
    });
}

#[test]
fn a_snapshot_replaces_later_data() {
    check(2, |cluster, clients| {
        save(cluster, clients);
        clients.act();
        kill_all(cluster);
        match paste(&cluster.members[0], RESTORE) {
            Ok(printed) => drop(follow(&printed, &cluster.members[0], &cluster.members[1])),
            Err(refusal) => {
                assert!(refusal.contains("give --old-users"), "{refusal}");
                restore_both(cluster, &format!("{RESTORE} --old-users"));
                clients.revocations.clear();
            }
        }
        cluster.start_all();
        Outcome::WritesLost
    });
}

#[test]
fn the_archive_is_restored_to_an_earlier_revision_on_new_disks() {
    check(2, |cluster, clients| {
        kill_all(cluster);
        let archive = Archive::in_directory(&cluster.home.path().join("archive"));
        cluster.members.iter_mut().for_each(|member| archive.configure(member, "10ms"));
        cluster.start_all();
        let revision = clients.put();
        archive.wait_for(revision);
        clients.act();
        archive.wait_for(clients.put());
        lose_disks(cluster);
        restore_both(cluster, &format!("etcdutl member restore --to-revision={revision}"));
        cluster.start_all();
        Outcome::WritesLost
    });
}

#[test]
fn one_snapshot_is_restored_after_each_of_three_losses_of_all_disks() {
    check(2, |cluster, clients| {
        save(cluster, clients);
        let recorded = clients.revocations.clone();
        let saved = clients.put();
        for loss in 0..3 {
            if loss > 0 {
                clients.check(Outcome::WritesLost);
            }
            clients.use_keys_and_locks();
            lose_disks(cluster);
            if loss == 2 {
                // It has the ids of the lost cluster, and a higher revision than the snapshot.
                cluster.start_all();
                let client = cluster.members[0].client();
                while eventually("a put", || client.put("anew", "").ok()) <= saved {}
                kill_all(cluster);
            }
            restore_both(cluster, RESTORE);
            cluster.start_all();
            clients.revocations.clone_from(&recorded);
        }
        Outcome::WritesLost
    });
}
