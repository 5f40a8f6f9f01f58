//! What other programs and commands make of a data directory.

use etcd_tests::Fixture;
use etcd_tests::Release::{V3_4, V3_5, V3_6, V3_7};
use etcd_tests::operator::{
    add_wal_dir, assert_fails, assert_refuses, bootstrap, command, etcdutl, listing, lone_member,
    serve, succeed,
};

#[test]
fn every_etcd_refuses_a_directory_once_this_server_has_started_on_it() {
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    serve(&mut member, None).put("k", "v").expect("a put");
    member.kill();
    // Earlier releases write no guard.
    std::fs::remove_file(member.data_dir.join("member/snap")).expect("the guard");
    serve(&mut member, None);
    member.kill();
    for release in [V3_4, V3_5, V3_6, V3_7] {
        assert_refuses(&mut member, Some(release), "member/snap");
    }
    // Release 0.1.0 refuses a directory in which one of these exists.
    assert!(!["member/snap", "member/wal"].iter().any(|it| member.data_dir.join(it).exists()));
    assert_eq!(serve(&mut member, None).get_prefix("k").expect("a range").len(), 1);
}

#[test]
fn a_killed_members_directory_serves_as_a_snapshot_and_stays_unchanged() {
    for release in [None, Some(V3_5)] {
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

#[test]
fn the_source_of_an_export_starts_until_etcd_has_used_their_wal_dir() {
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    add_wal_dir(&mut member);
    for (key, release) in [("k1", Some(V3_4)), ("k2", None)] {
        serve(&mut member, release).put(key, "v").expect("a put");
        member.kill();
    }
    let (source, back) = (member.data_dir.clone(), fixture.home().join("back"));
    succeed(etcdutl("export --to back", &member).current_dir(fixture.home()));
    for words in ["export --to again", "rollback"] {
        assert_fails(etcdutl(words, &member).current_dir(fixture.home()), "WAL of an etcd");
    }
    for (directory, release) in [(source.clone(), None), (back, Some(V3_4))] {
        member.set_data_dir(directory);
        assert_eq!(serve(&mut member, release).get_prefix("k").expect("a range").len(), 2);
        member.kill();
    }
    member.set_data_dir(source);
    assert_refuses(&mut member, None, "may have newer ones");
}
