//! The sweep's conditions of the host that this server could get wrong by a check of its own. Only the sweep
//! runs all of them, and etcd beside them.

use etcd_tests::hosts::{CONDITIONS, Mount};
use etcd_tests::process::{server_is_ours, server_program};
use etcd_tests::wait::eventually;
use etcd_tests::{Fixture, Member, Signal};
use std::fs;

#[track_caller]
fn check(name: &str) {
    let condition = CONDITIONS.iter().find(|it| it.name == name).expect("a row of the table");
    if let Err(reason) = condition.run_on(&server_program()) {
        panic!("{name}: {reason:#}");
    }
}

#[track_caller]
fn wait_until_puts_fail(member: &Member) {
    let client = member.client();
    let is_refused = || client.put("k", "").is_err_and(|it| it.message.contains("space exceeded"));
    eventually("a refused put", || is_refused().then_some(()));
}

#[test]
fn a_member_takes_puts_on_a_disk_without_free_inodes() {
    check("no free inode");
}

#[test]
fn a_member_that_has_no_spare_inodes_either_refuses_puts_until_there_are_some() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let disk = Mount::with_few_inodes(fixture.home().join("disk"));
    let mut member = fixture.member(&[]);
    member.set_data_dir(disk.path.join("data"));
    let client = member.start_serving();
    client.put("other", "v").expect("there is room");
    let spares = member.data_dir.join("member/state/spare-inodes");
    eventually("all spare inodes", || spares.join("63").exists().then_some(()));
    let files = disk.take_inodes();
    member.process().wait_for_line("the disk is short of inodes");
    fs::rename(spares, files.join("spares")).expect("it needs no inode");
    member.process().wait_for_line("the disk has no free inodes");
    wait_until_puts_fail(&member);
    assert_eq!(client.delete_prefix("other"), Ok(1));
    fs::remove_dir_all(files).expect("our own");
    eventually("room for a key", || client.put("k", "v").ok());
}

#[test]
fn a_new_process_waits_for_the_lock_of_the_old_one() {
    check("the old process holds the volume");
}

#[test]
fn a_signal_ends_the_wait_for_the_lock() {
    let fixture = Fixture::new();
    let old = fixture.start(&[]);
    let mut new = fixture.member(&[]);
    new.start();
    new.process().wait_for_line("locked by another process");
    new.stop(Signal::TERM);
    old.client().put("k", "v").expect("the old process still serves");
}

#[test]
fn a_new_wal_dir_may_have_other_files() {
    check("foreign files in a new --wal-dir");
}

#[test]
fn the_ipv6_wildcard_means_ipv4_on_a_host_without_ipv6() {
    check("[::] without IPv6");
}

#[test]
fn a_first_start_waits_for_its_name() {
    check("its name resolves late");
}

mod as_root {
    use super::*;

    #[test]
    fn root_uses_the_reserved_blocks() {
        check("only the blocks for root are free");
    }

    #[test]
    fn the_user_for_whom_blocks_are_reserved_uses_them() {
        check("only the blocks for its user are free");
    }

    #[test]
    fn others_refuse_puts_before_they_reach_the_reserved_blocks() {
        if !server_is_ours() {
            return;
        }
        for is_root_of_a_container in [false, true] {
            let fixture = Fixture::new();
            std::os::unix::fs::chown(fixture.home(), Some(65534), None).expect("we are root");
            let disk = Mount::ext4(fixture.home().join("disk"), 0);
            disk.leave_bytes(36 << 20);
            let mut member = fixture.member(&[]);
            member.set_data_dir(disk.path.join("data"));
            member.user = Some(65534);
            if is_root_of_a_container {
                let server = fixture.home().join("etcd-server");
                fs::copy(server_program(), &server).expect("a copy that the user may run");
                member.program = Some("/usr/bin/unshare".into());
                let prefix = ["--map-root-user".to_owned(), server.display().to_string()];
                member.arguments.splice(..0, prefix);
            }
            let client = member.start_serving();
            wait_until_puts_fail(&member);
            client.delete_prefix("k").expect("the member keeps running");
        }
    }

    #[test]
    fn a_start_as_root_names_the_command_that_gives_the_files_back() {
        check("one start as root");
    }
}
