//! Root runs the commands for a member of another user.

use etcd_tests::Fixture;
use etcd_tests::operator::{add_wal_dir, command, etcdutl, lone_member, serve, succeed};
use std::process::Command;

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
    run(Command::new("sh").args(["-c", "rm *.wal/*.wal"]));
    check(&mut etcdutl("rollback --target-version 3.7", &member));
}
