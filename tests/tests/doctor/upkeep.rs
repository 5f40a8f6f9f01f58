//! Alarms, space, disks, clocks, certificates, the backup and versions.

use super::visit::{Doctor, advice};
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest};
use etcd_tests::backup::choose_no_key;
use etcd_tests::client::Consistency;
use etcd_tests::operator::{command, succeed};
use etcd_tests::process::{command_without_etcd_env, server_is_ours};
use etcd_tests::torture::preload;
use etcd_tests::wait::eventually;
use etcd_tests::{
    Cluster, ClusterConfig, Etcdctl, Etcdutl, Member, Release, Scrape, Signal, SmallDisk,
    StalledDisk, growth, revision_files,
};
use std::fs;
use std::process::Command;

#[test]
fn history_is_found_before_and_after_it_fills_the_quota() {
    if !server_is_ours() {
        return;
    }
    const QUOTA: i64 = 4 << 20;
    let cluster =
        Cluster::start(&ClusterConfig::loopback(1).flag(&format!("--quota-backend-bytes={QUOTA}")));
    let (doctor, client) =
        (Doctor::of(&cluster).flag("--max-history=5"), cluster.members[0].client());
    let put = || client.put("key", &"x".repeat(100_000));
    while put().expect("a put") < 10 {}
    let index = || client.status().expect("a status").raft_index;
    // The cluster version is an entry, too.
    cluster.members[0].process().wait_for_line("set initial cluster version");
    put().expect("a put");
    let (before, report) = (index(), doctor.finds(&["no-compaction"]));
    assert_eq!(index(), before, "the doctor writes nothing");
    doctor.follow(&report);
    while client.status().expect("a status").db_size_in_use < QUOTA * 86 / 100 {
        put().expect("a put");
    }
    let report = doctor.finds(&["quota"]);
    assert!(
        advice(&report).contains(r#"The heaviest key is "key", with 100 kB live and 3."#),
        "{report}"
    );
    doctor.follow(&report);
    while put().is_ok() {}
    doctor.follow(&doctor.finds(&["no-space"]));
    put().expect("there is space again");
}

#[test]
fn a_member_with_the_alarm_corrupt_gets_new_data() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let member_id = cluster.members[1].id();
    let alarm = AlarmRequest {
        action: AlarmAction::Activate as i32,
        member_id,
        alarm: AlarmType::Corrupt as i32,
    };
    cluster.members[0].client().alarm(alarm).expect("an alarm");
    let doctor = Doctor::of(&cluster);
    let report = doctor.finds(&["corrupt m2"]);
    assert!(advice(&report).contains("--initial-cluster-state=existing"));
    cluster.members[1].stop(Signal::TERM);
    cluster.members[1].delete_data();
    growth::set_joining_flags(&mut cluster, 1);
    cluster.start_all();
    doctor.follow(&report);
}

#[test]
fn the_fence_of_a_live_move_is_not_taken_for_corruption() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    for host in 1..=3 {
        let alarm = AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: etcd_proto::FENCE_MARK << 40 | host,
            alarm: AlarmType::Corrupt as i32,
        };
        cluster.members[0].client().alarm(alarm).expect("an alarm");
    }
    assert!(!advice(&Doctor::of(&cluster).finds(&["fenced"])).contains("etcdctl alarm disarm"));
}

#[test]
fn a_damaged_value_is_taken_from_the_log() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let salvaged = cluster.home.path().join("salvaged.db").display().to_string();
    let (doctor, member) = (Doctor::of(&cluster), &mut cluster.members[0]);
    let value = "v".repeat(12_000);
    member.client().put("victim", &value).expect("a put");
    member.client().put("padding", &"x".repeat(1 << 20)).expect("a put");
    member.stop(Signal::TERM);
    let (_, file) =
        revision_files::files(member, revision_files::ROWS).pop_first().expect("a file");
    let mut bytes = fs::read(&file).expect("it is readable");
    bytes[6000..6100].fill(0);
    fs::write(file, bytes).expect("it is writable");
    member.start_serving().get("victim", Consistency::Serializable).expect_err("it is damaged");

    let mut in_pod = command_without_etcd_env(doctor.etcdctl.program());
    in_pod.args(["doctor", "--endpoints", &member.client_url]).args(&doctor.flags);
    in_pod.env("POD_GRACE_SECONDS", "300");
    let said = eventually("the advice in a pod of the chart", || {
        let said = String::from_utf8(in_pod.output().ok()?.stdout).ok()?;
        said.contains("etcdutl salvage").then_some(said)
    });
    assert!(said.contains("StatefulSet") && !said.contains("systemctl"), "{said}");

    let advised = advice(&doctor.finds(&["damaged m1"]))
        .replace("KEY", "victim")
        .replace("salvaged.db", &salvaged)
        .replace("DATA_DIR", &member.data_dir.display().to_string());
    for line in advised.lines().filter(|line| !line.starts_with('#')) {
        match Vec::from_iter(line.split(' '))[..] {
            ["systemctl", "stop", "etcd"] => {
                member.stop(Signal::TERM);
            }
            ["systemctl", "start", "etcd"] => drop(member.start_serving()),
            ["etcdutl", ref words @ ..] => drop(succeed(&mut command(&words.join(" ")))),
            ["etcdctl", ref words @ ..] => {
                let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
                etcdctl.succeed(&[words, &["--yes"]].concat());
            }
            _ => panic!("unknown advice: {line}"),
        }
    }
    let read = member.client().get("victim", Consistency::Serializable).expect("it is mended");
    let read = read.expect("the key");
    assert!(read.value == value, "it has another value");
    let compaction = CompactionRequest { revision: read.mod_revision, physical: true };
    member.client().compact(compaction).expect("a compaction");
    doctor.finds(&[]);
}

#[test]
fn a_value_that_another_member_has_is_left_alone() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let (doctor, value) = (Doctor::of(&cluster), "v".repeat(12_000));
    for (key, value) in [("victim", &value), ("padding", &"x".repeat(1 << 20))] {
        eventually("a put", || cluster.members[1].client().put(key, value).ok());
    }
    cluster.members[2].stop(Signal::TERM);
    let member = &mut cluster.members[1];
    member.stop(Signal::TERM);
    let (_, file) =
        revision_files::files(member, revision_files::ROWS).pop_first().expect("a file");
    let mut bytes = fs::read(&file).expect("it is readable");
    bytes[6000..6100].fill(0);
    fs::write(file, bytes).expect("it is writable");
    member.start_serving().get("victim", Consistency::Serializable).expect_err("it is damaged");
    let report = doctor.finds(&["down m3", "damaged m2"]);
    let advised = report["findings"][1]["advice"].to_string();
    assert!(
        advised.contains("Start m3.") && !advised.to_lowercase().contains("delete"),
        "{advised}"
    );
}

#[test]
fn the_alarm_of_a_removed_member_costs_no_history() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let (action, alarm) = (AlarmAction::Activate as i32, AlarmType::Nospace as i32);
    let client = cluster.members[0].client();
    client.put("key", "value").expect("a put");
    client.alarm(AlarmRequest { action, member_id: 7, alarm }).expect("an alarm");
    let doctor = Doctor::of(&cluster);
    let report = doctor.finds(&["no-space"]);
    assert_eq!(advice(&report), "etcdctl alarm disarm");
    doctor.follow(&report);
}

#[test]
fn a_member_falls_behind_while_its_disk_is_full() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let disk = SmallDisk::mount(cluster.home.path().join("disk"), 400);
    cluster.members[2].set_data_dir(disk.path.join("m3"));
    cluster.start_all();
    let (doctor, client) = (Doctor::of(&cluster), cluster.members[0].client());
    let ballast = disk.fill(8 << 20);
    cluster.members[2].process().wait_for_line("the disk is full");
    doctor.finds(&["full-disk m3"]);
    for _ in 0..6 {
        eventually("a put", || client.put("key", &"x".repeat(1 << 20)).ok());
    }
    assert_eq!(doctor.finds(&["behind m3", "full-disk m3"])["failuresTolerated"], 0);
    fs::remove_file(ballast).expect("a file");
    doctor.finds(&[]);
}

#[test]
fn a_sync_that_hangs_is_a_slow_disk() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    let disk = StalledDisk::under(&mut cluster.members[0], cluster.home.path());
    cluster.start_all();
    let doctor = Doctor::of(&cluster);
    disk.hold();
    let _put = doctor.etcdctl.spawn(&["put", "key", "value"]);
    doctor.finds(&["slow-disk m1"]);
    disk.release();
    doctor.finds(&[]);
}

#[test]
fn the_one_wrong_clock_is_named() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let clocks = preload::install(&mut cluster, None);
    cluster.start_all();
    let doctor = Doctor::of(&cluster);
    for seconds in [600, -600] {
        clocks[1].set_offset(seconds);
        doctor.finds(&["clock m2"]);
        clocks[1].set_offset(0);
        doctor.finds(&[]);
    }
}

#[test]
fn a_certificate_near_its_end_is_renewed() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    let home = cluster.home.path().to_owned();
    let issue = |days| {
        let words = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=m1 -keyout key -out cert -days";
        succeed(Command::new("openssl").current_dir(&home).args(words.split(' ')).arg(days))
    };
    issue("5");
    let member = &mut cluster.members[0];
    member.set_flag(
        "--listen-client-urls",
        &format!("{},https://127.0.0.1:{}", member.client_url, etcd_tests::ports::free()),
    );
    for file in ["cert", "key"] {
        member.set_flag(&format!("--{file}-file"), &home.join(file).to_string_lossy());
    }
    cluster.start_all();
    let doctor = Doctor::of(&cluster);
    assert!(advice(&doctor.finds(&["certificate m1"])).contains("--cert-file"));
    issue("90");
    doctor.finds(&[]);
}

#[test]
fn an_upgrade_that_is_half_done_is_finished() {
    let (earlier, later) = (Release::V3_4.server(), Release::V3_5.server());
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).default_timeouts());
    cluster.members[0].program = Some(earlier);
    cluster.members[1].program = Some(later.clone());
    cluster.start_all();
    let doctor = Doctor::of(&cluster);
    doctor.finds(&["mixed-versions"]);
    cluster.members[0].stop(Signal::TERM);
    cluster.members[0].program = Some(later);
    cluster.start_all();
    doctor.finds(&[]);
}

#[test]
fn a_backup_gets_old_while_its_directory_is_gone() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    let [archive, moved] = ["archive", "moved"].map(|name| cluster.home.path().join(name));
    fs::create_dir(&archive).expect("a directory");
    cluster.members[0].set_flag("--backup-url", &format!("file://{}", archive.display()));
    choose_no_key(&mut cluster.members[0]);
    cluster.start_all();
    // Without its first base, the member would also be found to fail at making one.
    eventually("the first base", || {
        let metrics = Scrape::of(&cluster.members[0].client_url);
        (metrics.value("etcd_backup_revision") >= 1.0).then_some(())
    });
    let doctor = Doctor::of(&cluster).flag("--max-backup-lag=2s");
    // A put in flight would make a missing directory again.
    cluster.members[0].process().pause();
    fs::rename(&archive, &moved)
        .and_then(|()| fs::write(&archive, ""))
        .expect("a file in its place");
    cluster.members[0].process().signal(Signal::CONT);
    cluster.members[0].client().put("key", "value").expect("a put");
    doctor.finds(&["old-backup m1"]);
    cluster.members[0].process().pause();
    fs::remove_file(&archive).and_then(|()| fs::rename(&moved, &archive)).expect("the directory");
    cluster.members[0].process().signal(Signal::CONT);
    doctor.finds(&[]);
}

#[test]
fn different_keys_are_found_where_no_running_checksum_covers_them() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    for (member, value) in cluster.members.iter_mut().zip(["right", "right", "wrong"]) {
        let (home, file) =
            (tempfile::tempdir().expect("a directory"), member.data_dir.with_extension("db"));
        let mut single = Member::standalone(home.path());
        single.start_serving().put("key", value).expect("a put");
        single.client().save_snapshot(&file).expect("a snapshot");
        let flags = ["--data-dir", "--name", "--initial-cluster", "--initial-advertise-peer-urls"];
        let flags = flags.map(|flag| [flag, member.flag(flag)]);
        let restore = ["snapshot", "restore", &file.to_string_lossy()].map(str::to_owned);
        let restore = restore.each_ref().map(String::as_str);
        Etcdutl::newest().succeed(&[&restore, flags.as_flattened()].concat());
        member.program = Some(Release::V3_7.server());
    }
    cluster.start_all();
    Doctor::of(&cluster).finds(&["different-keys"]);
}
