//! The README's trial, and the manual's rehearsal with and without slips, beside a running cluster.

use std::fs;
use std::path::Path;

use etcd_tests::backup::Archive;
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::operator::succeed;
use etcd_tests::process::{
    built_program, command_without_etcd_env, kill_on_parent_exit, server_is_ours, server_program,
};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, History, Signal};

use super::volumes::{ORIGINAL_RUNS, start_copy};

const PAGE: &str = include_str!("../../../deploy/manual/test-restore.md");
const README: &str = include_str!("../../../README.md");
const CLEAN_START: &str = r#"env -i PATH="$PATH" etcd "#;

/// A page's blocks of commands, with the patience for a busy machine.
fn steps(page: &str) -> Vec<String> {
    let page = page.replace(
        "etcdctl --endpoints",
        "etcdctl --dial-timeout 60s --command-timeout 60s --endpoints",
    );
    let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split_once("```"));
    blocks.map(|(commands, _)| commands.to_owned()).collect()
}

/// Creates a directory with the tools, and with the server under this name.
fn link_programs(bin: &Path, server: &str) {
    fs::create_dir_all(bin).expect("a directory");
    let tools = ["etcdctl", "etcdutl"].map(|name| (name, built_program(name)));
    for (name, program) in tools.into_iter().chain([(server, server_program())]) {
        std::os::unix::fs::symlink(program, bin.join(name)).expect("a link");
    }
}

/// Runs commands in a shell that has the variables of a member and of its clients. Returns their output.
fn run(cluster: &Cluster, directory: &Path, commands: &str) -> String {
    let bin = directory.join("bin");
    link_programs(&bin, "etcd");
    let (member, path) = (&cluster.members[0], std::env::var("PATH").unwrap_or_default());
    let key = member.flag("--backup-key-file");
    fs::copy(key, directory.join("backup.key")).expect("the key");
    let mut shell = command_without_etcd_env("bash");
    let script = format!("trap 'kill $(jobs -p) 2> /dev/null || true' EXIT\n{commands}");
    shell.args(["-ec", &script]).current_dir(directory);
    shell.env("PATH", format!("{}:{path}", bin.display())).env("URL", member.flag("--backup-url"));
    shell.env("ETCD_BACKUP_URL", member.flag("--backup-url")).env("ETCD_BACKUP_KEY_FILE", key);
    shell.env("ETCDCTL_ENDPOINTS", &member.client_url);
    succeed(&mut kill_on_parent_exit(&shell))
}

/// Commands that fail if other users may enter a directory, or a process listens on TCP.
fn check_private(directory: &str, process: &str) -> String {
    format!(
        "test $(stat -c %a {directory}) = 700\nss -lxp | grep pid={process},\n\
         test -z \"$(ss -ltp | grep pid={process},)\"\n"
    )
}

#[test]
fn the_trial_serves_the_data_only_to_its_user() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    cluster.members[0].client().put("real", "yes").expect("a put");
    let target = cluster.home.path().join("target");
    fs::create_dir(&target).expect("a directory");
    link_programs(&target.join("debug"), "etcd-server");
    let trial = steps(README)[1].replace("YOUR_MEMBER:2379", &cluster.members[0].client_url);
    let (restore, server) = trial.trim_end().rsplit_once("&&").expect("three commands");
    let private = check_private("target/trial", "$!");
    let script = format!(
        "{restore}\n{server} &> trial.log &\ntrap \"kill $!; wait\" EXIT\n\
         until grep -qs 'ready to serve client' trial.log; do kill -0 $!; sleep 0.1; done\n{private}\
         target/debug/etcdctl --dial-timeout 60s --command-timeout 60s \
         --endpoints unix://target/trial/client.sock get real"
    );
    let mut shell = command_without_etcd_env("bash");
    shell.args(["-ec", &script]).current_dir(cluster.home.path());
    let seen = succeed(&mut kill_on_parent_exit(&shell));
    assert!(seen.ends_with("\nreal\nyes\n"), "{seen}");
}

#[test]
fn a_rehearsal_leaves_the_members_the_data_and_the_archive_alone() {
    if !server_is_ours() {
        return;
    }
    // A rehearsal watches the archive for two seconds, which a busy disk can take for one sync.
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).flag("--unsafe-no-fsync"));
    let memory = tempfile::tempdir_in("/dev/shm").expect("a directory");
    let home = cluster.home.path().to_owned();
    let (archive, key) = (Archive::in_directory(&memory.path().join("archive")), home.join("key"));
    fs::write(&key, format!("{}=\n", "A".repeat(43))).expect("a key");
    let key = key.to_str().expect("UTF-8");
    for member in &mut cluster.members {
        archive.configure(member, "50ms");
        member.set_flag("--backup-key-file", key);
    }
    cluster.start_all();
    let client = cluster.members[0].client();
    let members = client.members().expect("the members").members;
    let timeline = archive.wait_for(1);
    archive.wait_for(client.put("real", "yes").expect("a put"));
    let load = History::start(&cluster.client_urls(), 3, "load/");

    let [start, look, end, ..] = &steps(PAGE)[..] else { panic!("the page has three steps") };
    let drill = "rehearsal put drill yes\nrehearsal get real\n";
    let private = check_private("rehearsal", "$REHEARSAL");
    let seen = run(&cluster, &home.join("right"), &format!("{start}{look}{drill}{private}{end}"));
    assert!(seen.contains("\nreal\nyes\n"), "{seen}");

    // The operator lets the rehearsal have the backup's URL.
    assert!(start.contains(CLEAN_START));
    let start = start.replace(CLEAN_START, "etcd ");
    let wait = "timeout 60 sh -c 'until grep -qE \"another cluster still writes|uploading changes\" \
                rehearsal.log; do sleep 0.1; done'\n";
    run(&cluster, &home.join("slip"), &format!("{start}{look}{drill}{wait}{end}"));

    // The operator starts the volumes' snapshots as they are, and leaves them running.
    let copies = Vec::from_iter((0..3).map(|index| start_copy(&cluster, index)));
    copies.iter().for_each(|copy| drop(copy.process().wait_for_line(ORIGINAL_RUNS)));
    for member in &mut cluster.members {
        member.stop(Signal::TERM);
        load.wait_for_more(3);
        member.start_serving();
    }
    let record = load.finish();
    assert!(copies.iter().all(|copy| !copy.is_ready()), "a copy serves");

    for member in &cluster.members {
        let client = member.client();
        assert_eq!(eventually("a read", || client.get("drill", Linearizable).ok()), None);
        record.check(&member.name, &client.get_prefix("load/").expect("a read"));
        assert_eq!(client.members().expect("the members").members, members);
    }
    let last = eventually("a put", || cluster.members[0].client().put("last", "").ok());
    archive.wait_for(last);
    assert_eq!(archive.ranges(), [(timeline, 1..=last)]);
    archive.run(&["verify", "--backup-key-file", key]).expect("no problem");
}
