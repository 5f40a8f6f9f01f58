//! `etcdutl follow` with a fence, and with changes that no watch reports.

use super::kills::Kills;
use etcd_proto::authpb::Permission;
use etcd_tests::Release::{V3_4, V3_7};
use etcd_tests::operator::{
    add_wal_dir, assert_fails, assert_refuses, bootstrap, command, lone_member, serve, succeed,
};
use etcd_tests::wait::eventually;
use etcd_tests::{
    Client, Cluster, ClusterConfig, Contents, Fixture, History, Member, Process, Release, Scrape,
    Signal, http_client,
};
use std::fs::{self, File};
use tonic::Code;

/// Starts `follow`. Without `--cut-over` or a trigger file in `flags`, it waits for [`cut_over`].
fn follow(source: &Member, target: &Member, flags: &[&str]) -> Process {
    let mut command = bootstrap("follow", target);
    if !flags.contains(&"--cut-over") && !flags.contains(&"--trigger-file") {
        let file = target.data_dir.with_extension("trigger");
        // An earlier run may have left it.
        let _ = fs::remove_file(&file);
        command.arg("--trigger-file").arg(file);
    }
    command.args(["--from", &source.client_url]).args(flags);
    command.envs(target.environment.iter().cloned());
    let log = File::create(target.data_dir.with_extension("follow")).expect("a log file");
    Process::start("follow", &command, log)
}

fn cut_over(target: &Member) {
    fs::write(target.data_dir.with_extension("trigger"), "").expect("a trigger file");
}

fn source_and_target(fixture: &Fixture, release: Release) -> (Member, Member) {
    let (mut source, mut target) = (lone_member(fixture), lone_member(fixture));
    serve(&mut source, Some(release)).put("k", "v").expect("a put");
    target.set_data_dir(fixture.home().join("new"));
    add_wal_dir(&mut target);
    (source, target)
}

#[test]
fn three_hosts_move_and_return_without_a_failed_write_behind_the_proxy() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    cluster.members.iter_mut().for_each(|member| member.program = Some(V3_7.server()));
    cluster.start_all();
    let mut proxy = Member::standalone(cluster.home.path());
    proxy.arguments = vec!["grpc-proxy".to_owned(), "start".to_owned()];
    proxy.set_flag("--endpoints", &cluster.client_urls().join(","));
    proxy.set_flag("--listen-addr", &proxy.client_url.replace("http://", ""));
    proxy.start();
    let client = proxy.client();
    let lease = eventually("the proxy", || client.grant(0, 3600).ok());
    let history =
        History::start_with_long_timeout(std::slice::from_ref(&proxy.client_url), 4, "k/");
    for (name, release, flag) in
        [("new", None, "--verify"), ("back", Some(V3_7), "--target-version=3.7")]
    {
        for member in &mut cluster.members {
            member.set_data_dir(member.data_dir.with_file_name(format!("{}-{name}", member.name)));
            add_wal_dir(member);
            member.program = release.map(Release::server);
        }
        let mut hosts: Vec<_> =
            cluster.members.iter().map(|it| follow(it, it, &["--fence", flag])).collect();
        hosts.iter().for_each(|host| drop(host.wait_for_line("caught up")));
        cut_over(&cluster.members[0]);
        hosts.iter_mut().for_each(|host| assert!(host.wait_for_exit().success()));
        let old = cluster.members[0].client();
        assert_eq!(old.delete_prefix("k/").expect_err("the fence").code, Code::DataLoss);
        assert_eq!(old.revoke(lease).expect_err("the fence").code, Code::DataLoss);
        cluster.members.iter_mut().for_each(Member::kill);
        cluster.start_all();
        history.wait_for_more(50);
    }
    let record = history.finish();
    assert_eq!(record.failures, []);
    Contents::of(&cluster, cluster.wait_for_same_revision());
    record.check("etcd", &cluster.members[0].client().get_prefix("k/").expect("a range"));
    assert_eq!(client.leases(), Ok(vec![lease]));
}

#[test]
fn a_source_is_refused_while_it_has_keys_of_the_v2_api() {
    let fixture = Fixture::new();
    let (mut source, mut target) = (lone_member(&fixture), lone_member(&fixture));
    source.set_flag("--enable-v2", "true");
    let client = serve(&mut source, Some(V3_4));
    target.set_data_dir(fixture.home().join("new"));
    let mut follow = bootstrap("follow --fence --cut-over", &target);
    follow.args(["--from", &source.client_url]);
    let key = format!("{}/v2/keys/leader?value=a", source.client_url);
    let call = |method| http_client::request(method, &key, &[]).expect("a response").status;

    assert_eq!(call("PUT"), 201);
    assert_fails(&mut follow, "data of the v2 API");
    assert!(!target.data_dir.exists());
    client.put("k", "v").expect("there is no fence");
    assert_eq!(call("DELETE"), 200);
    assert!(succeed(&mut follow).contains("cut over at revision 2"));
}

/// The values fill several runs of pages, before the snapshot and after it.
#[test]
fn one_run_writes_the_databases_of_all_members_of_an_etcd() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).default_timeouts());
    let mut source = Member::standalone(cluster.home.path());
    let (client, value) = (serve(&mut source, None), "v".repeat(100_000));
    let put_eight = || {
        let revisions = (0..8).map(|_| client.put("k", &value).expect("a put"));
        revisions.max().expect("there are puts")
    };
    put_eight();
    let new = cluster.home.path().join("new");
    let mut command = command("follow --fence --target-version 3.7 --data-dir");
    command.arg(&new).args(["--from", &source.client_url]);
    command.arg("--trigger-file").arg(new.with_extension("trigger"));
    command.args(
        cluster.members[0].arguments.iter().filter(|it| it.starts_with("--initial-cluster=")),
    );
    let log = File::create(new.with_extension("follow")).expect("a log file");
    let mut host = Process::start("follow", &command, log);
    host.wait_for_line("caught up");
    let revision = put_eight();
    fs::write(new.with_extension("trigger"), "").expect("a trigger file");
    assert!(host.wait_for_exit().success());
    for member in &mut cluster.members {
        member.set_data_dir(new.join(&member.name));
        member.program = Some(V3_7.server());
    }
    cluster.start_all();
    let hash = |client: Client| client.hash_kv(revision).expect("a hash").hash;
    let hashes = [&source, &cluster.members[0], &cluster.members[1]].map(|it| hash(it.client()));
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn a_failed_cut_over_lifts_the_fence_and_no_server_starts_on_its_directory() {
    let fixture = Fixture::new();
    let (source, mut target) = source_and_target(&fixture, V3_4);
    let mut host = follow(&source, &target, &["--fence"]);
    host.wait_for_line("caught up");
    fs::write(target.flag("--wal-dir"), "in the way").expect("a file");
    cut_over(&target);
    assert!(!host.wait_for_exit().success());
    host.wait_for_line("the fence is lifted");
    source.client().put("k2", "v").expect("a put");
    fs::remove_file(target.flag("--wal-dir")).expect("the file");
    assert_refuses(&mut target, None, "run it again");
    assert_refuses(&mut target, Some(V3_7), "member");
    let mut host = follow(&source, &target, &["--fence", "--cut-over", "--target-version=3.4"]);
    assert!(host.wait_for_exit().success());
    assert_eq!(serve(&mut target, Some(V3_4)).get_prefix("k").expect("a range").len(), 2);
}

#[test]
fn a_cut_over_needs_a_choice_about_the_fence_and_a_trigger() {
    let fixture = Fixture::new();
    let (source, target) = source_and_target(&fixture, V3_7);
    for (flags, reason) in [
        ("--cut-over", "give either --fence"),
        ("--cut-over --fence --copy-only", "give either --fence"),
        ("--fence", "give --trigger-file or --cut-over"),
        ("--copy-only", "give --trigger-file or --cut-over"),
    ] {
        let words = format!("follow {flags} --from {}", source.client_url);
        assert_fails(&mut bootstrap(&words, &target), reason);
    }
    assert!(!target.data_dir.exists());
}

#[test]
fn ctrl_c_ends_a_rehearsal_without_a_fence() {
    let fixture = Fixture::new();
    let (source, target) = source_and_target(&fixture, V3_7);
    let mut host = follow(&source, &target, &["--fence"]);
    host.wait_for_line("caught up");
    host.signal(Signal::INT);
    assert!(!host.wait_for_exit().success());
    source.client().put("later", "v").expect("the source takes writes");
    assert!(!target.data_dir.join("member").is_dir());
}

#[test]
fn with_a_trigger_file_no_signal_cuts_over() {
    let fixture = Fixture::new();
    let (source, mut target) = source_and_target(&fixture, V3_7);
    let file = fixture.home().join("trigger");
    let flags = ["--fence", "--trigger-file", &file.to_string_lossy()];
    let mut host = follow(&source, &target, &flags);
    host.wait_for_line("caught up");
    host.signal(Signal::TERM);
    assert!(!host.wait_for_exit().success());
    source.client().put("k2", "v").expect("the source takes writes");

    fs::write(&file, "").expect("a file from a rehearsal");
    let mut host = follow(&source, &target, &flags);
    assert!(!host.wait_for_exit().success());
    host.wait_for_line("exists already");
    fs::remove_file(&file).expect("the file");

    let mut host = follow(&source, &target, &flags);
    host.wait_for_line("caught up");
    fs::write(&file, "").expect("a file");
    assert!(host.wait_for_exit().success());
    host.wait_for_line("alarm disarm");
    assert!(host.lines().last().is_some_and(|line| line.contains("alarm disarm")));
    assert_eq!(serve(&mut target, None).get_prefix("k").expect("a range").len(), 2);
}

/// The calls of a method that a member has begun.
fn calls(member: &Member, method: &str) -> f64 {
    let (scrape, label) = (Scrape::of(&member.client_url), format!("\"{method}\""));
    let series = scrape.with_prefix("grpc_server_started_total");
    series.filter(|(name, _)| name.contains(&label)).map(|(_, count)| count).sum()
}

#[test]
fn the_cut_over_asks_only_for_the_leases_that_may_have_changed() {
    let fixture = Fixture::new();
    let (source, mut target) = source_and_target(&fixture, V3_7);
    let client = source.client();
    (1..=200).for_each(|id| _ = client.grant(id, 1000 + id).expect("a lease"));
    // The leases 4 and 5 never have a key.
    for id in (1..=3).chain(6..=200) {
        client.put_leased(&format!("leased/{id}"), "v", id).expect("a put");
    }
    let mut host = follow(&source, &target, &["--fence"]);
    host.wait_for_line("caught up");
    host.pause();
    let before = calls(&source, "LeaseTimeToLive");
    (1..=4).for_each(|id| client.revoke(id).expect("a revocation"));
    client.put_leased("again", "v", client.grant(2, 2222).expect("a lease")).expect("a put");
    for (id, ttl) in [(3, 3333), (4, 4444), (201, 5555)] {
        client.grant(id, ttl).expect("a lease");
    }
    cut_over(&target);
    host.signal(Signal::CONT);
    assert!(host.wait_for_exit().success());
    // It asks for 2 to 5 and 201, and a poll before the fence may do so too.
    let asked = calls(&source, "LeaseTimeToLive") - before;
    assert!((5.0..=10.0).contains(&asked), "{asked}");
    let client = serve(&mut target, None);
    assert_eq!(client.leases().expect("the leases").len(), 200);
    let ttls = [2, 3, 4, 200, 201].map(|id| client.time_to_live(id).expect("a lease").granted_ttl);
    assert_eq!(ttls, [2222, 3333, 4444, 1200, 5555]);
}

#[test]
fn requests_that_fail_together_share_one_login() {
    let fixture = Fixture::new();
    let (mut source, mut target) = (lone_member(&fixture), lone_member(&fixture));
    target.set_data_dir(fixture.home().join("new"));
    source.set_flag("--bcrypt-cost", "4");
    let client = serve(&mut source, Some(V3_7));
    (1..=3000).for_each(|id| _ = client.grant(id, 1000).expect("a lease"));
    client.add_user("root", "secret").expect("a user");
    client.add_role("root", Permission { key: "k".into(), ..Default::default() }).expect("a role");
    client.grant_role("root", "root").expect("a grant");
    client.enable_auth().expect("there is a root");
    let host = follow(&source, &target, &["--fence", "--user=root:secret"]);
    eventually("a lease", || (calls(&source, "LeaseTimeToLive") > 0.0).then_some(()));
    host.pause();
    source.kill();
    source.start();
    source.wait_until_ready();
    host.signal(Signal::CONT);
    host.wait_for_line("caught up");
    // The watch may fail over once more.
    assert!(calls(&source, "Authenticate") <= 3.0);
}

#[test]
fn the_same_command_lifts_the_fence_of_a_killed_one_and_takes_over_its_wal_dir() {
    for (release, flag) in [(None, "--fence"), (Some(V3_7), "--target-version=3.7")] {
        let fixture = Fixture::new();
        let (source, mut target) = source_and_target(&fixture, V3_7);
        let kills = Kills::build(&fixture);
        // The first rename records the alarm, and the others are steps of the cut-over.
        let steps = (2..10).flat_map(|step| [kills.before_rename(step), kills.after_rename(step)]);
        let mut keys = 1;
        for environment in steps {
            target.environment = environment;
            let mut host = follow(&source, &target, &["--fence", flag]);
            host.wait_for_line("caught up");
            keys += 1;
            source.client().put(&format!("k{keys}"), "v").expect("no fence is left");
            cut_over(&target);
            let status = host.wait_for_exit();
            assert!(matches!(status.code(), None | Some(0)), "{status}");
            assert_eq!(
                source.client().put("late", "v").expect_err("the fence").code,
                Code::DataLoss
            );
            if status.success() {
                break;
            }
        }
        assert!(keys > 2, "a run was killed");
        target.environment.clear();
        assert!(!follow(&source, &target, &["--fence"]).wait_for_exit().success());
        assert_eq!(source.client().put("late", "v").expect_err("it stays").code, Code::DataLoss);
        assert_eq!(serve(&mut target, release).get_prefix("k").expect("a range").len(), keys);
    }
}

#[test]
fn a_log_that_has_come_into_the_wal_dir_of_a_killed_run_is_kept() {
    let fixture = Fixture::new();
    let (source, mut target) = source_and_target(&fixture, V3_7);
    target.environment = Kills::build(&fixture).after_rename(2);
    assert_eq!(
        follow(&source, &target, &["--copy-only", "--cut-over"]).wait_for_exit().code(),
        None
    );
    target.environment.clear();
    fs::remove_dir_all(target.flag("--wal-dir")).expect("a part of a log");
    let mut other = lone_member(&fixture);
    other.set_data_dir(fixture.home().join("other"));
    other.set_flag("--wal-dir", target.flag("--wal-dir"));
    serve(&mut other, None).put("other", "v").expect("a put");
    other.kill();
    let mut host = follow(&source, &target, &["--copy-only", "--cut-over"]);
    assert!(!host.wait_for_exit().success());
    host.wait_for_line("give an empty --wal-dir");
    assert_eq!(serve(&mut other, None).get_prefix("other").expect("a range").len(), 1);
}

/// Makes a change at the source just before the cut-over, and checks the new member.
fn check_change(release: Release, change: fn(&Client), check: fn(&Client)) {
    let fixture = Fixture::new();
    let (source, mut target) = source_and_target(&fixture, release);
    let (client, password) = (source.client(), fixture.home().join("password"));
    client.add_user("root", "secret").expect("a user");
    for role in ["root", "reader"] {
        client
            .add_role(role, Permission { key: "k".into(), ..Default::default() })
            .expect("a role");
    }
    client.grant_role("root", "root").expect("a grant");
    fs::write(&password, "\u{feff}secret \r\n").expect("a file");
    let mut host = follow(
        &source,
        &target,
        &["--fence", "--user=root", "--password-file", &password.to_string_lossy()],
    );
    host.wait_for_line("caught up");
    change(&client);
    cut_over(&target);
    assert!(host.wait_for_exit().success());
    check(&serve(&mut target, None));
}

#[test]
fn enabling_authentication_is_followed() {
    for release in [V3_4, V3_7] {
        check_change(
            release,
            |old| old.enable_auth().expect("there is a root"),
            |new| assert_eq!(new.get_prefix("k").expect_err("no user").code, Code::InvalidArgument),
        );
    }
}

#[test]
fn a_grant_in_etcd_3_4_is_followed() {
    check_change(
        V3_4,
        |old| old.grant_role("root", "reader").expect("a grant"),
        |new| assert_eq!(new.users().expect("the users")[0].1, ["reader", "root"]),
    );
}
