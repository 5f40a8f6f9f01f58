//! No member gives up etcd's files before it knows that the move can succeed, and `etcdutl preflight` tells beforehand.

use crate::takeover::mount_points::Mount;
use crate::takeover::rejection;
use etcd_proto::etcdserverpb as pb;
use etcd_test_certificates::Authority;
use etcd_tests::operator::{assert_fails, assert_refuses, command, etcdutl, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Member, Signal, ports};
use rand::distr::{Alphanumeric, SampleString};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::fs::chown;
use std::process::Command;

const WAITING: &str = "the import waits until a quorum";
const SMALL_QUOTA: &str = "100000";

/// Stopped members with data directories in etcd's format, which hold more than [`SMALL_QUOTA`].
fn stopped_etcd(size: usize, prepare: impl FnOnce(&Cluster)) -> Cluster {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(size));
    let value = Alphanumeric.sample_string(&mut etcd_tests::random::rng(), 300_000);
    cluster.members[0].client().put("k", &value).expect("a put");
    prepare(&cluster);
    cluster.members.iter_mut().for_each(Member::kill);
    let exported = |member: &Member| member.data_dir.with_extension("exported");
    for member in &cluster.members {
        let mut export = etcdutl("export --target-version 3.7", &cluster.members[0]);
        succeed(export.args(["--member", &member.name, "--to"]).arg(exported(member)));
    }
    cluster.members.iter_mut().for_each(|member| member.set_data_dir(exported(member)));
    cluster
}

fn preflight(member: &Member) -> Command {
    let mut preflight = command("preflight --");
    preflight.args(&member.arguments);
    preflight
}

#[track_caller]
fn assert_not_imported(member: &Member) {
    let directory = member.data_dir.join("member");
    assert!(directory.join("snap/db").is_file() && directory.join("wal").is_dir());
    assert!(!directory.join("state").exists());
}

#[track_caller]
fn assert_serve_the_key(members: &[Member]) {
    for member in members {
        member.wait_until_ready();
        assert_eq!(member.client().get_prefix("k").expect("a range").len(), 1);
    }
}

/// etcd closes the connections of a pod until that pod's name resolves.
#[test]
fn a_member_that_its_peers_reject_waits_until_they_answer_as_etcd() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = stopped_etcd(3, |_| ());
    let peers = [1, 2].map(|at| {
        let peer = TcpListener::bind(cluster.members[at].peer_url.trim_start_matches("http://"));
        peer.and_then(|it| it.set_nonblocking(true).map(|()| it)).expect("the port is free")
    });
    let member = &mut cluster.members[0];
    member.start();
    eventually("a waiting member", || {
        peers.iter().for_each(|peer| drop(peer.accept()));
        member.process().lines().into_iter().find(|line| line.contains(WAITING))
    });
    eventually("an exit", || {
        if let Ok((mut request, _)) = peers[0].accept() {
            let lines = BufReader::new(&request).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).for_each(drop);
            // The member may have given up on this request.
            let _ = request.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
        }
        member.process().has_exited().then_some(())
    });
    member.process().wait_for_line("a running etcd answers");
    assert_not_imported(member);
}

#[test]
fn members_at_other_peer_urls_leave_the_data_to_etcd() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = stopped_etcd(3, |_| ());
    for member in &mut cluster.members {
        let before = rejection::files(&member.data_dir);
        let url = format!("http://127.0.0.1:{}", ports::free());
        member.set_flag("--listen-peer-urls", &url);
        member.set_flag("--initial-advertise-peer-urls", &url);
        let reason = format!("FAIL  peer URLs: the data have {},", member.peer_url);
        assert_fails(&mut preflight(member), &reason);
        member.start();
        member.process().wait_for_line("differ from --initial-advertise-peer-urls");
        member.process().wait_for_line(WAITING);
        member.stop(Signal::TERM);
        assert!(rejection::files(&member.data_dir) == before, "files changed");
    }

    // As in etcd, the flag does not matter if the stored URLs work, and one member may stay down.
    for member in &mut cluster.members[..2] {
        member.set_flag("--listen-peer-urls", &member.peer_url.clone());
        member.start();
    }
    assert_serve_the_key(&cluster.members[..2]);
    let late = &mut cluster.members[2];
    late.set_flag("--listen-peer-urls", &late.peer_url.clone());
    late.start();
    assert_serve_the_key(&cluster.members);
}

#[test]
fn a_member_that_can_only_dial_out_completes_the_quorum() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = stopped_etcd(2, |_| ());
    let [other, moved] = &mut cluster.members[..] else { panic!("there are two members") };
    other.start();
    other.process().wait_for_line(WAITING);
    let url = format!("http://127.0.0.1:{}", ports::free());
    moved.set_flag("--listen-peer-urls", &url);
    moved.set_flag("--initial-advertise-peer-urls", &url);
    moved.start();
    assert_serve_the_key(&cluster.members);
}

#[test]
fn members_that_reach_only_one_peer_follow_its_import() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = stopped_etcd(5, |_| ());
    for moved in &mut cluster.members[1..3] {
        moved.set_flag("--listen-peer-urls", &format!("http://127.0.0.1:{}", ports::free()));
    }
    cluster.members[..3].iter_mut().for_each(Member::start);
    assert_serve_the_key(&cluster.members[..3]);
}

/// As if the peer's stored URL were on `localhost`.
#[test]
fn a_member_does_not_take_its_own_answer_for_that_of_a_peer() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = stopped_etcd(2, |_| ());
    let [member, peer] = &mut cluster.members[..] else { panic!("there are two members") };
    member.set_flag("--listen-peer-urls", &format!("{},{}", member.peer_url, peer.peer_url));
    member.start();
    assert!(member.process().wait_for_line("Misdirected").contains(WAITING));
    assert_not_imported(member);
}

#[test]
fn a_lone_member_needs_no_peer_url() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = stopped_etcd(1, |_| ());
    let url = format!("http://127.0.0.1:{}", ports::free());
    cluster.members[0].set_flag("--listen-peer-urls", &url);
    cluster.members[0].set_flag("--initial-advertise-peer-urls", &url);
    assert!(succeed(&mut preflight(&cluster.members[0])).contains("once you add a member"));
    cluster.start_all();
    assert_serve_the_key(&cluster.members);
}

#[test]
fn a_member_over_its_quota_keeps_the_others_from_importing() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = stopped_etcd(2, |_| ());
    cluster.members[0].start();
    cluster.members[1].set_flag("--quota-backend-bytes", SMALL_QUOTA);
    assert_fails(&mut preflight(&cluster.members[1]), "FAIL  quota");
    assert_refuses(&mut cluster.members[1], None, "raise --quota-backend-bytes");
    cluster.members[0].process().wait_for_line(WAITING);
    cluster.members[0].kill();
    cluster.members.iter().for_each(assert_not_imported);

    // The import accepts the smallest quota that preflight does.
    let database = cluster.members[1].data_dir.join("member/snap/db");
    let quota = database.metadata().expect("a database").len() + 1;
    cluster.members[1].set_flag("--quota-backend-bytes", &quota.to_string());
    succeed(&mut preflight(&cluster.members[1]));
    cluster.start_all();
    assert_serve_the_key(&cluster.members);
}

#[test]
fn data_with_an_alarm_are_imported_over_the_quota() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = stopped_etcd(1, |cluster| {
        let member_id = cluster.members[0].id();
        let action = pb::alarm_request::AlarmAction::Activate.into();
        let request = pb::AlarmRequest { action, member_id, alarm: pb::AlarmType::Nospace.into() };
        cluster.members[0].client().alarm(request).expect("an alarm");
    });
    cluster.members[0].set_flag("--quota-backend-bytes", SMALL_QUOTA);
    assert!(succeed(&mut preflight(&cluster.members[0])).contains("NOSPACE alarm will stay"));
    cluster.start_all();
    assert_serve_the_key(&cluster.members);
}

#[test]
fn a_voter_that_has_never_started_joins_after_the_import() {
    if !server_is_ours() {
        return;
    }
    let url = format!("http://127.0.0.1:{}", ports::free());
    let mut cluster = stopped_etcd(1, |cluster| {
        eventually("a new voter", || cluster.members[0].client().add_member(&url).ok());
    });
    let mut second = Member::standalone(cluster.home.path());
    second.set_flag("--listen-peer-urls", &url);
    second.set_flag("--initial-advertise-peer-urls", &url);
    second.set_flag("--initial-cluster", &format!("{},alone={url}", cluster.initial_cluster()));
    second.set_flag("--initial-cluster-state", "existing");
    cluster.members[0].start();
    cluster.members[0].process().wait_for_line("now serving peer");
    second.start_serving();
    assert_serve_the_key(&cluster.members);
}

/// The files in a mount point are renamed one by one, after the import's commit point.
#[test]
fn a_wal_volume_of_another_user_is_refused() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = stopped_etcd(1, |_| ());
    succeed(Command::new("chown").args(["-R", "65534"]).arg(cluster.home.path()));
    let member = &mut cluster.members[0];
    member.user = Some(65534);
    let wal = member.data_dir.join("member/wal");
    chown(&wal, Some(0), Some(0)).expect("this is root");
    succeed(Command::new("chmod").arg("755").arg(&wal));
    let _mount = Mount::bind(&wal, &cluster.home.path().join("volume"));
    assert!(succeed(&mut preflight(member)).contains("the data belong to user 65534"));
    // The user may have no access to the program's directory.
    let script =
        r#"exec setpriv --reuid 65534 --regid 65534 --clear-groups /proc/self/fd/9 "$@" 9< "$0""#;
    let (as_root, mut as_user) = (preflight(member), Command::new("sh"));
    as_user.args(["-c", script]).arg(as_root.get_program()).args(as_root.get_args());
    assert_fails(&mut as_user, "member/wal: the import must write there");
    assert_refuses(member, None, "the import must write there");
    assert_not_imported(member);
}

#[test]
fn preflight_judges_tls_as_the_member_does_and_warns_of_one_ca_for_clients_and_peers() {
    if !server_is_ours() {
        return;
    }
    const WARNING: &str = "the peer port trusts a CA of the clients";
    for has_users in [false, true] {
        let mut cluster = stopped_etcd(1, |cluster| {
            let etcdctl = Etcdctl::ours().with_endpoints(&[&cluster.members[0].client_url]);
            if has_users {
                etcdctl.succeed(&["user", "add", "root", "--no-password"]);
                etcdctl.succeed(&["auth", "enable"]);
            }
        });
        let authority = Authority::new(cluster.home.path(), "ca");
        let (own, member) = (authority.issue("member", &[]), &mut cluster.members[0]);
        for (prefix, urls) in [("--", "--listen-client-urls"), ("--peer-", "--listen-peer-urls")] {
            member.set_flag(urls, &format!("https://127.0.0.1:{}", ports::free()));
            for (flag, file) in
                [("cert", &own.certificate), ("key", &own.key), ("trusted-ca", &authority.file())]
            {
                member.set_flag(&format!("{prefix}{flag}-file"), &file.display().to_string());
            }
        }
        assert_eq!(succeed(&mut preflight(member)).contains(WARNING), has_users);
        let names = "--peer-cert-allowed-cn=member";
        assert!(!succeed(preflight(member).arg(names)).contains(WARNING));
        for (flags, reason) in [
            (&[names, "--peer-cert-allowed-hostname=a"][..], "mutually exclusive"),
            (&["--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"], "HTTP/2-required"),
        ] {
            assert_fails(preflight(member).args(flags), reason);
        }
    }
}
