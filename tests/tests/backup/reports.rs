//! Whatever keeps a restore from giving what is promised, the shipped alerts and `doctor` report it.

use std::fs;

use etcd_tests::backup::firing_alerts;
use etcd_tests::random::{rng, usual_or_full};
use etcd_tests::wait::eventually;
use etcd_tests::{Etcdctl, Scrape, Signal};
use rand::RngExt as _;
use serde_json::Value;

use super::setup::{Setup, name};

#[derive(Debug, Clone, Copy)]
enum Fault {
    NoUrl,
    OtherUrl,
    OtherKey,
    ShortRetention,
    EmptiedBucket,
    DeletedObject,
    UnwritableBucket,
}

impl Setup {
    fn etcdctl(&self) -> Etcdctl {
        Etcdctl::ours().with_endpoints(&self.cluster.client_urls())
    }

    fn write(&self) -> i64 {
        eventually("a put", || self.client().put("key", "").ok())
    }

    fn elect(&self, member: usize) {
        eventually("the new leader", || {
            let (id, is_leader) = self.cluster.members[member].role().ok()?;
            self.etcdctl().run(&["move-leader", &format!("{id:x}")], "");
            is_leader.then_some(())
        });
    }

    /// The kinds of the findings about the backup.
    fn findings(&self) -> Vec<String> {
        let doctor = ["doctor", "-wjson", "--interval=100ms", "--max-backup-lag=2s"];
        let report: Value =
            serde_json::from_slice(&self.etcdctl().run(&doctor, "").stdout).expect("JSON");
        let kinds =
            report["findings"].as_array().into_iter().flatten().flat_map(|it| it["kind"].as_str());
        kinds.filter(|kind| kind.contains("backup")).map(str::to_owned).collect()
    }

    fn cause(&mut self, fault: Fault, member: usize) {
        let other = self.cluster.home.path().join("other");
        let path = other.display().to_string();
        let (flag, value) = match fault {
            Fault::NoUrl => ("--backup-url", ""),
            Fault::OtherUrl => {
                fs::create_dir(other).map(|()| ("--backup-url", &*path)).expect("a directory")
            }
            Fault::OtherKey => fs::write(other, "A".repeat(43) + "=")
                .map(|()| ("--backup-key-file", &*path))
                .expect("a file"),
            Fault::ShortRetention => ("--backup-retention", "14s"),
            Fault::DeletedObject => {
                let object = self.objects("changes").pop().expect("an object");
                self.archive.wait_for(self.write());
                return fs::remove_file(object).expect("a file");
            }
            Fault::EmptiedBucket | Fault::UnwritableBucket => {
                let running = self.cluster.members.iter().filter(|it| it.is_started());
                running.clone().for_each(|it| it.process().pause());
                fs::rename(&self.directory, other).expect("a directory");
                match fault {
                    Fault::EmptiedBucket => fs::create_dir(&self.directory).expect("a directory"),
                    _ => fs::write(&self.directory, "").expect("a file"),
                }
                return running.for_each(|it| it.process().signal(Signal::CONT));
            }
        };
        self.cluster.members[member].kill();
        self.cluster.members[member].set_flag(flag, value);
        self.cluster.start_all();
    }
}

/// `expected` are the finding and the alert.
fn check(fault: Fault, expected: [&str; 2]) {
    let mut random = rng();
    for _ in 0..usual_or_full(1, 6) {
        let mut setup = Setup::start(3);
        setup.elect(random.random_range(0..3));
        let last = setup.write();
        setup.archive.wait_for(last);
        eventually("silence", || {
            (setup.findings().is_empty() && firing_alerts(&setup.cluster.members).is_empty())
                .then_some(())
        });
        setup.archive.run(&["verify", "--max-age=1h"]).expect("a healthy backup");
        assert_eq!(setup.archive.ranges()[0].1, 1..=last);

        setup.cause(fault, random.random_range(0..3));
        for _ in 0..2 {
            eventually(&format!("{expected:?}"), || {
                (0..10).for_each(|_| _ = setup.write());
                let is_found = setup.findings().iter().any(|kind| kind == expected[0]);
                (is_found && firing_alerts(&setup.cluster.members).contains(expected[1]))
                    .then_some(())
            });
            setup.elect(random.random_range(0..3));
        }
    }
}

#[test]
fn one_member_s_slips_are_reported_whoever_leads() {
    check(Fault::NoUrl, ["backup-off", "EtcdBackupIsOffOnMember"]);
    for fault in [Fault::OtherUrl, Fault::OtherKey, Fault::ShortRetention] {
        check(fault, ["backup-settings", "EtcdBackupSettingsDiffer"]);
    }
}

#[test]
fn losses_and_faults_of_the_bucket_are_reported_whoever_leads() {
    check(Fault::EmptiedBucket, ["backup-gap", "EtcdBackupHasGap"]);
    check(Fault::DeletedObject, ["backup-gap", "EtcdBackupHasGap"]);
    check(Fault::UnwritableBucket, ["old-backup", "EtcdBackupIsBehind"]);
}

#[test]
fn a_lag_outlasts_the_leader_and_followers_check_the_bucket() {
    let mut setup = Setup::start(3);
    setup.elect(0);
    setup.cause(Fault::UnwritableBucket, 0);
    setup.write();
    setup.wait_for_metric("etcd_backup_lag_seconds", 3.0);
    setup.elect(1);
    assert!(setup.metric("etcd_backup_lag_seconds") >= 3.0);
    setup.wait_for_metric("etcd_backup_failing_seconds", 1.0);

    let other = setup.cluster.home.path().join("other");
    // A put in flight would make a missing directory again.
    setup.cluster.members.iter().for_each(|it| it.process().pause());
    fs::remove_file(&setup.directory)
        .and_then(|()| fs::rename(other, &setup.directory))
        .expect("the archive");
    setup.cluster.members.iter().for_each(|it| it.process().signal(Signal::CONT));
    eventually("the end of the lag", || {
        let scrape = Scrape::of(&setup.cluster.members[0].client_url);
        (scrape.value("etcd_backup_lag_seconds") + scrape.value("etcd_backup_failing_seconds")
            == 0.0)
            .then_some(())
    });
}

#[test]
fn a_key_that_is_removed_too_early_and_a_lag_before_a_restart_are_reported() {
    let mut setup = Setup::prepare(1);
    let file = setup.cluster.home.path().join("keys");
    let [old, new] = ["A", "B"].map(|first| format!("{first}{}=\n", "A".repeat(42)));
    setup.member().set_flag("--backup-key-file", &file.display().to_string());
    for keys in [old.clone(), new.clone() + &old] {
        fs::write(&file, keys).expect("a file");
        let bases = setup.objects("total").len();
        setup.cluster.start_all();
        eventually("a base", || (setup.objects("total").len() > bases).then_some(()));
        setup.upload(1);
        setup.member().kill();
    }
    fs::write(&file, new).expect("a file");
    setup.cluster.start_all();
    setup.member().process().wait_for_line("needs key");

    // The names of the next uploads are taken by folders.
    setup.upload(1);
    let last = setup.objects("changes").pop().expect("an upload");
    let number: u64 = name(&last)[7..19].parse().expect("a number");
    for next in number + 1..number + 4 {
        let _ = fs::create_dir(last.with_file_name(format!("000001-{next:012}-changes-000001")));
    }
    setup.write();
    setup.wait_for_metric("etcd_backup_lag_seconds", 3.0);
    setup.member().kill();
    setup.cluster.start_all();
    setup.member().process().wait_for_line("uploading changes");
    assert!(setup.metric("etcd_backup_lag_seconds") >= 3.0);
}

#[test]
fn a_follower_remembers_what_a_restarted_leader_has_not_seen() {
    let mut setup = Setup::start(3);
    setup.elect(1);
    setup.wait_for_metric("etcd_backup_oldest_restorable_timestamp_seconds", 1.0);
    setup.cluster.members[1].kill();
    setup.cause(Fault::EmptiedBucket, 0);
    setup.cluster.start_all();
    setup.elect(1);
    setup.archive.wait_for(setup.write());
    setup.elect(0);
    setup.wait_for_metric("etcd_backup_gap_timestamp_seconds", 1.0);
}

#[test]
fn an_archive_that_is_deleted_while_no_member_runs_is_reported() {
    let mut setup = Setup::start(1);
    let restart = |setup: &mut Setup| {
        setup.cluster.start_all();
        setup.upload(1);
        setup.metric("etcd_backup_gap_timestamp_seconds") > 0.0
    };
    setup.member().kill();
    assert!(!restart(&mut setup), "the archive is intact");
    setup.member().kill();
    let url = setup.member().flag("--backup-url").to_owned();
    setup.directory.set_file_name("moved");
    fs::create_dir(&setup.directory).expect("a directory");
    setup.member().set_flag("--backup-url", &url.replace("/archive", "/moved"));
    assert!(!restart(&mut setup), "a new URL begins empty");

    setup.member().kill();
    setup.cause(Fault::EmptiedBucket, 0);
    for _ in 0..2 {
        assert!(restart(&mut setup));
        assert!(setup.findings().iter().any(|kind| kind == "backup-gap"));
        setup.member().kill();
    }
}
