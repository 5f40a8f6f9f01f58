//! Root runs the commands for a member of another user.

use super::slips::walk;
use etcd_tests::operator::{add_wal_dir, command, etcdutl, lone_member, serve, succeed};
use etcd_tests::{Fixture, Release, random};
use rand::seq::IndexedRandom as _;
use std::process::Command;

#[test]
fn no_slip_of_root_locks_the_members_user_out() {
    let releases = Release::available();
    for release in releases.sample(&mut random::rng(), random::usual_or_full(1, 4)) {
        walk(*release, Some(65534));
    }
}

#[test]
fn all_new_files_belong_to_the_members_user() {
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    add_wal_dir(&mut member);
    serve(&mut member, None).put("k", "v").expect("a put");
    member.kill();
    succeed(Command::new("chown").args(["-R", "65534"]).arg(fixture.home()));
    let run = |command: &mut Command| succeed(command.current_dir(fixture.home()));
    let check = |command: &mut Command| {
        run(command);
        assert_eq!(run(Command::new("find").args(["-uid", "0"])), "", "{command:?}");
    };
    check(command("defrag --data-dir").arg(&member.data_dir));
    check(&mut etcdutl("export --to back", &member));
    check(&mut command("snapshot restore back --data-dir restored"));
    check(&mut etcdutl("export --to other --member alone", &member));
    check(&mut command("rollback --data-dir other --wal-dir other.wal"));
    check(&mut etcdutl("rollback --target-version 3.7", &member));
}
