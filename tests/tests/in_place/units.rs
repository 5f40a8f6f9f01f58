//! Commands with `--unit`. Shell scripts stand in for `systemctl` and `dpkg`.

use super::terminal::{command_after, home, paste};
use etcd_tests::operator::lone_member;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig, Fixture, Member, Signal};
use std::path::Path;

/// Runs `etcdutl` beside a stopped unit that starts `program`, and has this further property.
pub(super) fn with_unit(
    member: &Member,
    program: &str,
    property: &str,
    words: &str,
) -> Result<String, String> {
    let shown = format!(
        "LoadState=loaded\nActiveState=inactive\nFragmentPath=/etc/systemd/system/etcd.service\n\
         Environment=ETCD_DATA_DIR={}\nExecStart= ; argv[]={program}\n{property}",
        member.data_dir.display()
    );
    for (name, output) in [("systemctl", shown.as_str()), ("dpkg", "")] {
        // A file that this process writes may still be open in another test's child, and then cannot run.
        let line = format!("echo '#!/bin/sh\nprintf \"{output}\"' > {name}; /bin/chmod +x {name}");
        paste(member, &line).expect("a script");
    }
    paste(member, &format!("PATH=$PWD:$PATH etcdutl {words}"))
}

#[test]
fn a_wrapper_needs_the_peer_url() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let member = &mut cluster.members[0];
    member.client().save_snapshot(&home(member).join("backup.db")).expect("a snapshot");
    member.stop(Signal::TERM);
    let url = format!("--initial-advertise-peer-urls {}", member.peer_url);
    for command in ["force-new-cluster", "restore backup.db"] {
        for (flag, reason) in [("", "hides the member's peer URL"), (&url, "still has a leader")] {
            let words = format!("member {command} --unit etcd -- --data-dir $ETCD_DATA_DIR {flag}");
            let refusal = with_unit(member, "/opt/wrapper", "", &words).expect_err("a refusal");
            assert!(refusal.contains(reason), "{refusal}");
        }
    }
}

#[test]
fn a_repeated_rollback_prints_the_next_steps() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    member.start_serving();
    member.stop(Signal::TERM);
    for flag in ["--target-version 3.4", ""] {
        let words = format!("rollback --unit etcd {flag}");
        let said = with_unit(&member, "/x/etcd", "", &words).expect("a rollback");
        let next = command_after(&said, "On each other host");
        assert_eq!(next, "etcdutl rollback --target-version 3.4 --unit etcd");
    }
}

#[test]
fn preflight_fails_if_the_package_brings_a_file_that_the_unit_reads() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = lone_member(&fixture);
    let file = "/etc/etcd/etcd.conf";
    let reads = format!("EnvironmentFiles={file} (ignore_errors=yes)");
    for (property, fails) in [("", false), (&reads, !Path::new(file).exists())] {
        let (Ok(said) | Err(said)) =
            with_unit(&member, "/x/etcd", property, "preflight --unit etcd");
        assert_eq!(said.contains("FAIL  package: it would create"), fails, "{said}");
    }
}
