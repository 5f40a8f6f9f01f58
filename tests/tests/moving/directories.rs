//! What other programs and commands make of a data directory.

use super::kills::Kills;
use etcd_tests::Release::{self, V3_7};
use etcd_tests::operator::{
    assert_fails, assert_refuses, bootstrap, command, etcdutl, listing, lone_member, remove_guard,
    serve, succeed,
};
use etcd_tests::{Fixture, Signal};
use std::process::Command;

#[test]
fn every_etcd_refuses_a_directory_once_this_server_has_started_on_it() {
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    serve(&mut member, None).put("k", "v").expect("a put");
    member.kill();
    let snap = member.data_dir.join("member/snap");
    // The guards of format 3, and of formats 4 to 7.
    for guard in ["ln -s see/NOT-FOR-ETCD $0", "install -D /dev/null $0/db/NOT-FOR-ETCD"] {
        remove_guard(&member);
        succeed(Command::new("sh").args(["-c", guard]).arg(&snap));
        serve(&mut member, None);
        member.kill();
        assert!(snap.is_file(), "after {guard}");
    }
    for release in Release::available() {
        assert_refuses(&mut member, Some(release), "member/snap");
    }
    assert_eq!(serve(&mut member, None).get_prefix("k").expect("a range").len(), 1);
}

#[test]
fn walks_and_copies_work_and_every_etcd_refuses_each_copy() {
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    serve(&mut member, None).put("k", "v").expect("a put");
    member.kill();
    let original = member.data_dir.clone();
    let shell = |script: &str| {
        let mut shell = Command::new("bash");
        shell.args(["-eo", "pipefail", "-c", script]).current_dir(&original);
        shell
    };
    succeed(&mut shell("find . -exec chown $UID {} + && du -L ."));
    for backup in
        ["cp member/snap/db ..", "cp -a member/snap/db ..", "tar -cf ../tar member/snap/db"]
    {
        assert_fails(&mut shell(backup), "member/snap/db");
    }
    // The last one keeps neither links nor empty directories, like a copy through an object store.
    let copies =
        ["cp -rL . $0", "tar -ch . | tar -xC $0", "find . -type f -exec cp --parents -t $0 {} +"];
    for (number, script) in copies.into_iter().enumerate() {
        let copy = fixture.home().join(format!("copy-{number}"));
        std::fs::create_dir(&copy).expect("a directory");
        succeed(shell(script).arg(&copy));
        member.set_data_dir(copy);
        for release in Release::available() {
            assert_refuses(&mut member, Some(release), "member/snap");
        }
        assert_eq!(serve(&mut member, None).get_prefix("k").expect("a range").len(), 1);
        member.kill();
    }
}

#[test]
fn a_killed_members_directory_serves_as_a_snapshot_and_stays_unchanged() {
    for release in [None].into_iter().chain(Release::available().into_iter().map(Some)) {
        let fixture = Fixture::new();
        let (mut member, mut restored) = (lone_member(&fixture), lone_member(&fixture));
        restored.set_data_dir(fixture.home().join("restored"));
        // What an aborted `follow` leaves.
        std::fs::create_dir(&restored.data_dir).expect("a directory");
        std::fs::write(restored.data_dir.join("member"), "").expect("a guard");
        let mut restore = bootstrap("snapshot restore --timeout 1ms", &restored);
        restore.arg(&member.data_dir);
        let client = serve(&mut member, release);
        assert_fails(&mut restore, "in use");
        client.put("k", "only in the log").expect("a put");
        member.kill();
        let before = listing(&member);
        succeed(&mut restore);
        for words in ["hashkv", "snapshot status"] {
            succeed(command(words).arg(member.data_dir.join("member/snap/db")));
        }
        if release.is_none() {
            succeed(etcdutl("export --to back", &member).current_dir(fixture.home()));
        }
        assert_eq!(listing(&member), before);
        assert_eq!(serve(&mut restored, None).get_prefix("k").expect("a range").len(), 1);
    }
}

/// The import is killed between its commit point and its guard.
#[test]
fn an_etcd_that_starts_amid_an_import_costs_no_key() {
    for has_whole_log in [false, true] {
        let fixture = Fixture::new();
        let (mut member, kills) = (lone_member(&fixture), Kills::build(&fixture));
        member.set_flag("--snapshot-count", if has_whole_log { "1000" } else { "2" });
        let client = serve(&mut member, Some(V3_7));
        for n in 0..9 {
            client.put(&format!("k{n}"), "v").expect("a put");
        }
        member.stop(Signal::TERM);
        (member.program, member.environment) = (None, kills.after_rename(3));
        member.start();
        member.take_process().wait_for_exit();
        member.environment.clear();
        let snap = member.data_dir.join("member/snap");
        assert!(snap.with_extension("etcd").is_dir() && !snap.exists());

        if has_whole_log {
            serve(&mut member, Some(V3_7)).put("k9", "v").expect("a put");
            member.stop(Signal::TERM);
            assert_refuses(&mut member, None, "snap.etcd: it is in the way: move it elsewhere");
            std::fs::rename(snap.with_extension("etcd"), fixture.home().join("kept"))
                .expect("moved");
        } else {
            assert_refuses(&mut member, Some(V3_7), "snapshot");
            assert!(snap.join("db").is_file(), "etcd leaves an empty database");
        }
        let keys = serve(&mut member, None).get_prefix("k").expect("a range");
        assert_eq!(keys.len(), 9 + usize::from(has_whole_log));
        member.kill();
        assert_refuses(&mut member, Some(V3_7), "member/snap");
    }
}
