//! Faults that a member survives are reported by the alerts and by the doctor.

use std::fs;

use etcd_test_certificates::{Authority, Flaw};
use etcd_tests::backup::{Archive, choose_no_key, firing_alerts_if, firing_alerts_named};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Fixture, Scrape, SmallDisk, ports};

use super::visit::{Doctor, advice};

#[test]
fn alerts_fire_while_a_follower_s_disk_is_full() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    // The disk of this machine may really be full.
    let [roomy, small] = [("roomy", 4096), ("small", 400)]
        .map(|(name, mebibytes)| SmallDisk::mount(cluster.home.path().join(name), mebibytes));
    for (member, disk) in cluster.members.iter_mut().zip([&roomy, &roomy, &small]) {
        member.set_data_dir(disk.path.join(&member.name));
    }
    cluster.start_all();
    let wait_for = |expected: &[&str]| {
        let series = ["etcd_member_", "etcd_server_proposals_applied_total"];
        eventually(&format!("the alerts {expected:?}"), || {
            firing_alerts_named("Etcd.*", &series, &cluster.members)
                .iter()
                .eq(expected)
                .then_some(())
        });
    };
    let ballast = small.fill(8 << 20);
    cluster.members[2].process().wait_for_line("the disk is full");
    let client = cluster.members[0].client();
    for _ in 0..6 {
        eventually("a put", || client.put("key", &"x".repeat(1 << 20)).ok());
    }
    wait_for(&["EtcdDiskFull", "EtcdDiskNearlyFull", "EtcdMemberBehind"]);
    fs::remove_file(ballast).expect("a file");
    wait_for(&[]);
}

#[test]
fn alerts_fire_for_the_metrics_of_other_faults() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let limits = fixture.home().join("limits.yaml");
    fs::write(&limits, "{}").expect("a file");
    let limits = format!("--limits-file={}", limits.display());
    let mut member = fixture.member(&["--audit-log=/dev/null", &limits]);
    member.start_serving();
    for (alert, metric, healthy, faulty) in [
        ("EtcdMembersDiffer", "etcd_member_checksum_disputed", "0x60", "1x60"),
        ("EtcdDiskHangs", "etcd_member_log_write_seconds", "1x60", "0+60x60"),
        ("EtcdStorageErrors", "etcd_rocksdb_background_errors_total", "0x9 1x50", "0x54 1x5"),
        ("EtcdMemoryShort", "etcd_budget_waiting", "0x54 1x5", "1x60"),
        ("EtcdDataKeptAside", "etcd_member_kept_data", "1x50 0x9", "1x60"),
        ("EtcdFileUnusable", "etcd_member_unusable_files", "1x50 0x9", "0x57 1x2"),
        ("EtcdAuditLinesDropped", "etcd_audit_dropped_lines_total", "0x9 1x50", "0x54 1x5"),
        ("EtcdAuditLogSlow", "etcd_audit_early_responses_total", "0x9 1x50", "0x54 1x5"),
    ] {
        let firing = |values| Vec::from_iter(firing_alerts_if(&member, metric, values));
        assert_eq!(firing(faulty), [alert]);
        assert_eq!(firing(healthy), [""; 0], "{metric}");
    }
    fs::create_dir(member.data_dir.join("member/state.disputed-7")).expect("a directory");
    eventually("the alert for disputed data", || {
        let firing = firing_alerts_if(&member, "etcd_member_kept_data", "1x60");
        firing.contains("EtcdDisputedDataReplaced").then_some(())
    });
}

#[test]
fn alerts_fire_for_a_full_prefix_for_its_history_and_for_a_full_store() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let members = [fixture.start(&["--quota-backend-bytes=8388608", "--unsafe-no-fsync"])];
    crate::tenants::apply(&members[0], "prefixes: {t/: {max-keys: 2}}");
    let (client, value) = (members[0].client(), "v".repeat(100_000));
    let series = [
        "etcd_budget_prefix_",
        "etcd_mvcc_db_",
        "etcd_server_quota",
        "etcd_debugging_server_alarms",
    ];
    let firing =
        || Vec::from_iter(firing_alerts_named("Etcd(Prefix.*|NoSpace)", &series, &members));
    for _ in 0..20 {
        client.put("t/a", &value).expect("a put");
    }
    assert_eq!(firing(), [""; 0]);
    client.put("t/b", "").expect("the last key");
    assert_eq!(firing(), ["EtcdPrefixNearlyFull"]);
    (0..100).find(|_| client.put("t/a", &value).is_err()).expect("a refusal");
    assert_eq!(firing(), ["EtcdPrefixHistoryFillsStore", "EtcdPrefixNearlyFull"]);
    (0..100).find(|_| client.put("other", &value).is_err()).expect("a refusal");
    assert_eq!(firing()[0], "EtcdNoSpace");
}

/// The alert `EtcdCallsFail` would count them.
#[test]
fn the_doctor_cancels_no_call() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let etcdctl = Etcdctl::ours().with_endpoints(&cluster.client_urls());
    for _ in 0..5 {
        let output = etcdctl.run(&["doctor", "--interval=1ms"], "");
        assert!(String::from_utf8_lossy(&output.stdout).contains("voters"), "{output:?}");
    }
    for member in &cluster.members {
        let scrape = Scrape::of(&member.client_url);
        let calls = scrape.with_prefix("grpc_server_handled_total");
        let lists = calls.filter(|(series, count)| series.contains("MemberList") && *count > 0.0);
        let lists = Vec::from_iter(lists);
        assert!(matches!(lists[..], [(series, _)] if series.contains(r#"code="OK""#)), "{lists:?}");
    }
}

#[test]
fn an_audit_log_that_drops_lines_or_stalls_is_found() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    cluster.members[0].set_flag("--audit-log", "/dev/full");
    cluster.start_all();
    Doctor::of(&cluster).finds(&[]);
    cluster.members[0].client().put("k", "v").expect("a put");
    Doctor::of(&cluster).finds(&["audit-gap m1"]);

    let pipe = cluster.home.path().join("pipe");
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).expect("a pipe");
    cluster.members[0].kill();
    cluster.members[0].set_flag("--audit-log", &pipe.to_string_lossy());
    // Doctor's own reads then have lines.
    cluster.members[0].set_flag("--audit-events", "reads");
    cluster.start_all();
    Doctor::of(&cluster).finds(&["audit-slow m1"]);
}

#[test]
fn a_backup_that_has_never_worked_is_found_at_once() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    let mistyped = cluster.home.path().join("mistyped");
    cluster.members[0].set_flag("--backup-url", &format!("file://{}", mistyped.display()));
    choose_no_key(&mut cluster.members[0]);
    cluster.start_all();
    let doctor = Doctor::of(&cluster);
    assert!(advice(&doctor.finds(&["backup-fails m1"])).contains("--backup-url"));
    fs::create_dir(mistyped).expect("a directory");
    doctor.finds(&[]);
}

#[test]
fn a_backup_without_a_key_is_found_until_the_operator_chooses() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    archive.configure(&mut cluster.members[0], "10ms");
    cluster.start_all();
    let doctor = Doctor::of(&cluster);
    doctor.finds(&["backup-unencrypted"]);
    archive.wait_for(1);

    choose_no_key(&mut cluster.members[0]);
    let file = cluster.members[0].flag("--backup-key-file").to_owned();
    for keys in ["none".to_owned(), format!("{}=\nnone", "A".repeat(43))] {
        cluster.members[0].kill();
        fs::write(&file, keys).expect("a file");
        cluster.start_all();
        doctor.finds(&[]);
    }
    // The objects from before the key stay readable.
    eventually("a whole archive", || archive.run(&["verify", "--backup-key-file", &file]).ok());
}

#[test]
fn each_file_that_would_stop_the_next_start_is_found_at_once() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    let home = cluster.home.path().to_owned();
    let authority = Authority::new(&home, "ca");
    let [client, peer] = ["client", "peer"].map(|name| authority.issue(name, &["127.0.0.1"]));
    let [limits, jwt, backup] = ["limits", "jwt", "backup"].map(|name| home.join(name));
    for (file, text) in [(&limits, "{}"), (&jwt, "secret"), (&backup, "none")] {
        fs::write(file, text).expect("a file");
    }
    let member = &mut cluster.members[0];
    let urls = format!("{},https://127.0.0.1:{}", member.client_url, ports::free());
    member.set_flag("--listen-client-urls", &urls);
    member.set_flag("--auth-token", &format!("jwt,sign-method=HS256,priv-key={}", jwt.display()));
    fs::create_dir(home.join("archive")).expect("a directory");
    for (flag, path) in [
        ("--limits-file", &limits),
        ("--cert-file", &client.certificate),
        ("--key-file", &client.key),
        ("--peer-cert-file", &peer.certificate),
        ("--peer-key-file", &peer.key),
        ("--backup-url", &home.join("archive")),
        ("--backup-key-file", &backup),
    ] {
        member.set_flag(flag, &path.to_string_lossy());
    }
    cluster.start_all();
    let doctor = Doctor::of(&cluster);
    doctor.finds(&[]);

    let files = [&limits, &jwt, &backup, &client.key, &peer.certificate];
    let contents = files.map(|file| fs::read(file).expect("a file"));
    fs::write(&limits, "users: {b: {request-per-second: 60}}").expect("a typo");
    fs::remove_file(&jwt).expect("a lost file");
    fs::write(&backup, "").expect("an empty file");
    fs::copy(&peer.key, &client.key).expect("the key of another certificate");
    fs::write(&peer.certificate, "text").expect("no certificate");
    eventually("all kinds in the finding", || {
        let report = doctor.finds(&["unusable-file m1"]).to_string();
        report.contains("backup-key, client-tls, jwt, limits, peer-tls").then_some(())
    });
    cluster.members[0].process().wait_for_line("a file would stop the next start");
    for (file, contents) in files.into_iter().zip(contents) {
        fs::write(file, contents).expect("a file");
    }
    doctor.finds(&[]);
}

#[test]
fn an_expired_certificate_that_hides_the_cluster_is_to_be_renewed() {
    let fixture = Fixture::new();
    let expired = Authority::flawed(fixture.home(), "old", Flaw::Expired);
    let identity = expired.issue("m1", &["127.0.0.1"]);
    let (mut member, url) = (fixture.member(&[]), format!("https://127.0.0.1:{}", ports::free()));
    member.set_flag("--listen-client-urls", &format!("{},{url}", member.client_url));
    member.set_flag("--cert-file", &identity.certificate.to_string_lossy());
    member.set_flag("--key-file", &identity.key.to_string_lossy());
    member.start_serving();
    let authority = format!("--cacert={}", expired.file().display());
    let etcdctl = Etcdctl::ours().with_endpoints(&[url]).with_default_timeouts();
    let error = eventually("the advice to renew", || {
        let error = etcdctl.fail(&["doctor", "--interval=1ms", "--command-timeout=1s", &authority]);
        error.contains("renew").then_some(error)
    });
    assert!(!error.contains("--metrics-urls"), "{error}");
}
