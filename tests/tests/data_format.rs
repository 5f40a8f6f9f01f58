//! Data directories and backup archives of every earlier format open whole.

use etcd_proto::etcdserverpb::RangeRequest;
use etcd_tests::backup::Archive;
use etcd_tests::operator::{assert_fails, assert_refuses, command, etcdutl, listing};
use etcd_tests::process::Signal;
use etcd_tests::revision_files::{TEMPORARY, files, has_compressed, has_no_leftovers};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Client, Etcdctl, member::Member};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tonic::Code;

/// The directory of a killed member, and what its release said of it. It has forty keys of which one
/// was deleted and one has a lease, a compaction, and a user with a role.
struct Written {
    fixture: &'static str,
    revision: i64,
    hash: u32,
    member: u64,
}

/// Written by the release of commit 77cd4f6.
const FORMAT_1: Written = Written {
    fixture: "fixtures/data-format-1.tar.gz",
    revision: 44,
    hash: 1_908_693_788,
    member: 0xcc4a_c920_d46f_f089,
};

/// Written by the release of commit e671777. With 70 MB of other keys it has a compressed file, index
/// files and a purged log.
const FORMAT_2: Written = Written {
    fixture: "fixtures/data-format-2.tar.gz",
    revision: 183,
    hash: 3_388_965_474,
    member: 0x8203_9f3e_ee02_bfb3,
};

/// Written by the release of commit b9b3550, with authors and the journal of a backup.
const FORMAT_3: Written = Written {
    fixture: "fixtures/data-format-3.tar.gz",
    revision: 44,
    hash: 244_244_563,
    member: 0x2e12_59d4_15f2_a040,
};

/// Written by the release of commit 5bea5082, with a running checksum.
const FORMAT_4: Written = Written {
    fixture: "fixtures/data-format-4.tar.gz",
    revision: 44,
    hash: 3_674_660_832,
    member: 0xbdae_9bbc_11dd_390d,
};

/// Written by the release of commit 29391600: a member, its backup and the key file. The backup is not encrypted up to
/// revision 21.
const FORMAT_5: Written = Written {
    fixture: "fixtures/data-format-5.tar.gz",
    revision: 44,
    hash: 3_940_643_203,
    member: 0x8e9e_05c5_2164_694d,
};

/// Written by the release of commit 495c045f, with the same files as [`FORMAT_5`]. The member has had a learner, so
/// its log has the mark `incarnations`.
const FORMAT_6: Written = Written {
    fixture: "fixtures/data-format-6.tar.gz",
    revision: 44,
    hash: 3_619_461_303,
    member: 0x8e9e_05c5_2164_694d,
};

/// Written by the release of commit 32425c7b, with the same files as [`FORMAT_5`].
const FORMAT_7: Written = Written {
    fixture: "fixtures/data-format-7.tar.gz",
    revision: 44,
    hash: 3_940_643_203,
    member: 0x8e9e_05c5_2164_694d,
};

/// Written by the release of commit eb7813ba, with the same files as [`FORMAT_5`]. Its clock has jumped forward by an hour
/// after revision 31, and `etcdctl tenant apply` has limited the prefix `k` to its 39 keys.
const FORMAT_8: Written = Written {
    fixture: "fixtures/data-format-8.tar.gz",
    revision: 44,
    hash: 3_940_643_203,
    member: 0x8e9e_05c5_2164_694d,
};

/// Written by release 0.3.0, with the same files as [`FORMAT_5`]. `etcdctl tenant apply` has turned on the tenant rules,
/// and limited the prefix `k` to its 39 keys.
const FORMAT_9: Written = Written {
    fixture: "fixtures/data-format-9.tar.gz",
    revision: 44,
    hash: 3_867_120_528,
    member: 0x8e9e_05c5_2164_694d,
};

/// Written by release 0.3.0: a killed member with authentication, its backup and the key file. Each of [`TENANTS`] has a
/// keyspace and `max-leases: 1`. Each has put the key `k` twice, compacted the first value, and granted a lease.
const KEYSPACES_FORMAT_9: &str = "fixtures/data-format-9-with-keyspaces.tar.gz";
/// The tenants' names, and the revisions of their first values. The second tenant exists only in the Raft log.
const TENANTS: [(&str, i64); 2] = [("flushed", 2), ("logged", 4)];

/// The backup of the member of format 3, with its key file. It is not encrypted up to revision 21.
const ARCHIVE_FORMAT_1: &str = "fixtures/archive-format-1.tar.gz";

/// Written by the release of commit 5bea5082: a member, its backup and the key file. The backup is not encrypted up to
/// revision 21.
const BACKED_UP_FORMAT_4: Written = Written {
    fixture: "fixtures/data-format-4-with-archive.tar.gz",
    revision: 44,
    hash: 1_151_437_238,
    member: 0xb71f_7532_0dc0_6a6c,
};

/// Written by the release of commit 77cd4f6: 70 MB with updates, a deletion and a compaction.
const LARGE_FORMAT_1: &str = "fixtures/data-format-1-large.tar.gz";
const LARGE_REVISION: i64 = 142;
const LARGE_HASH: u32 = 161_334_679;

fn unpack(fixture: &str) -> tempfile::TempDir {
    let home = tempfile::tempdir().expect("a temporary folder");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(fixture);
    let unpacked = Command::new("tar").arg("xzf").arg(archive).arg("-C").arg(home.path()).status();
    assert!(unpacked.expect("tar is installed").success());
    home
}

/// A member with data of format 1 that was killed in the middle of a file's conversion; `None` if the
/// kill came too late.
fn kill_in_conversion() -> Option<(tempfile::TempDir, Member)> {
    let home = unpack(LARGE_FORMAT_1);
    let mut member = Member::standalone(home.path());
    member.start();
    let deadline = Instant::now() + PATIENCE;
    while files(&member, TEMPORARY).is_empty() && !has_compressed(&member) {
        assert!(Instant::now() < deadline, "no conversion began");
        std::thread::sleep(Duration::from_millis(1));
    }
    member.stop(Signal::KILL);
    (!files(&member, TEMPORARY).is_empty()).then_some((home, member))
}

#[test]
fn data_of_format_1_are_converted_to_format_2() {
    let (_home, mut member) = eventually("a kill in a conversion", kill_in_conversion);
    let oldest = member.data_dir.join("member/state/00000001/revisions-0000000000000001");
    for _ in 0..2 {
        let client = member.start_serving();
        eventually("a compressed file", || {
            (oldest.metadata().ok()?.len() < 1 << 20 && has_no_leftovers(&member)).then_some(())
        });
        assert_eq!(client.hash_kv(LARGE_REVISION).expect("the revision is there").hash, LARGE_HASH);
        member.stop(Signal::KILL);
    }
}

#[test]
fn data_of_format_1_open_whole() {
    check_opens_whole(&FORMAT_1);
}

#[test]
fn data_of_format_2_open_whole() {
    check_opens_whole(&FORMAT_2);
}

#[test]
fn data_of_format_3_open_whole() {
    check_opens_whole(&FORMAT_3);
}

#[test]
fn data_of_format_4_open_whole() {
    check_opens_whole(&FORMAT_4);
}

#[test]
fn data_of_format_5_open_whole() {
    check_opens_whole(&FORMAT_5);
}

#[test]
fn data_of_format_6_open_whole() {
    check_opens_whole(&FORMAT_6);
}

#[test]
fn data_of_format_7_open_whole() {
    check_opens_whole(&FORMAT_7);
}

#[test]
fn data_of_format_8_open_whole() {
    check_opens_whole(&FORMAT_8);
}

#[test]
fn data_of_format_9_open_whole() {
    check_opens_whole(&FORMAT_9);
}

#[test]
fn data_of_the_formats_8_and_9_keep_their_limits() {
    for written in [FORMAT_8, FORMAT_9] {
        let home = unpack(written.fixture);
        let mut member = Member::standalone(home.path());
        member.start_serving();
        let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
        let refusal = etcdctl.fail(&["put", "k99", "value"]);
        assert!(refusal.contains("has max-keys 39"), "{}: {refusal}", written.fixture);
    }
}

#[test]
fn data_and_an_archive_of_format_9_keep_their_keyspaces() {
    let home = unpack(KEYSPACES_FORMAT_9);
    let mut member = Member::standalone(home.path());
    check_keyspaces(&mut member);

    let new_home = tempfile::tempdir().expect("a temporary folder");
    let mut restored = Member::standalone(new_home.path());
    let key = format!("--backup-key-file={}", home.path().join("backup.key").display());
    let archive = Archive::in_directory(&home.path().join("archive"));
    archive.restore(&restored, &[&key, "--bump-revision=0", "--old-users"]).expect("a restore");
    check_keyspaces(&mut restored);
}

fn check_keyspaces(member: &mut Member) {
    member.start_serving();
    for (name, first_revision) in TENANTS {
        let tenant = member.client().login(name, "secret").expect("its password");
        let stored = tenant.get_prefix("k").expect("readable");
        let pairs = Vec::from_iter(stored.iter().map(|it| (&it.key[..], &it.value[..])));
        assert_eq!(pairs, [(&b"k"[..], &b"new"[..])], "{name}");
        let first =
            RangeRequest { key: "k".into(), revision: first_revision, ..Default::default() };
        assert_eq!(tenant.range(first).expect_err("compacted").code, Code::OutOfRange, "{name}");
        assert_eq!(tenant.leases().expect("readable").len(), 1, "{name}");
        let refusal = tenant.grant(0, 60).expect_err("it owns a lease").message;
        assert!(refusal.contains("max-leases 1"), "{name}: {refusal}");
    }
}

/// Three killed members, whose states have applied none of their forty puts. The second has missed the last ten. The
/// leader's log ends with a put that nobody has acknowledged. Their peers listen on the ports 12381 to 12383.
fn check_stopped_cluster(fixture: &str) {
    let home = unpack(fixture);
    let mut members = [1, 2, 3].map(|number| {
        let mut member = Member::standalone(home.path());
        member.set_data_dir(home.path().join(format!("m{number}.etcd")));
        member.set_flag("--listen-peer-urls", &format!("http://127.0.0.1:1238{number}"));
        member.start();
        member
    });
    members.iter().for_each(Member::wait_until_ready);
    let revision = eventually("a put", || members[0].client().put("new", "").ok());
    let hashes = members.each_mut().map(|member| {
        let client = member.client();
        let stored = eventually("a read", || client.get_prefix("k").ok());
        let pairs = stored.iter().map(|it| [&it.key[..], &it.value[..]].concat());
        assert!(pairs.eq((10..50).map(|number| format!("k{number}v{number}").into_bytes())));
        client.hash_kv(revision).expect("a hash").hash
    });
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn a_stopped_cluster_of_format_1_loses_nothing() {
    check_stopped_cluster("fixtures/cluster-format-1.tar.gz");
}

#[test]
fn a_stopped_cluster_of_the_formats_2_and_3_loses_nothing() {
    check_stopped_cluster("fixtures/cluster-formats-2-and-3.tar.gz");
}

#[test]
fn a_stopped_cluster_of_format_6_loses_nothing() {
    check_stopped_cluster("fixtures/cluster-format-6.tar.gz");
}

#[test]
fn a_higher_format_is_refused_and_left_as_it_is() {
    let home = unpack(FORMAT_7.fixture);
    let mut member = Member::standalone(home.path());
    member.start_serving();
    member.kill();
    let note = member.data_dir.join("member/format");
    assert_eq!(std::fs::read_to_string(&note).expect("a note"), "8\n");
    std::fs::write(note, "10\n").expect("a writable directory");
    let (before, reason) = (listing(&member), "it has the data format 10");
    assert_refuses(&mut member, None, reason);
    for words in ["defrag", "rollback --target-version=3.6"] {
        assert_fails(&mut etcdutl(words, &member), reason);
    }
    for words in ["hashkv", "verify", "compare"] {
        assert_fails(command(words).arg(&member.data_dir), reason);
    }
    assert_eq!(listing(&member), before);
}

#[test]
fn an_archive_of_format_1_is_restored_and_continued() {
    let history = restore_and_continue(&FORMAT_3, ARCHIVE_FORMAT_1);
    let deletion = "42, 2026-12-30T01:42:27.911355Z, -, 127.0.0.1:34850, DELETE, k7\n";
    assert!(
        history.starts_with("8, 2026-12-30T01:42:2") && history.ends_with(deletion),
        "{history}"
    );
}

#[test]
fn an_archive_of_release_0_1_3_is_restored_and_continued() {
    assert_eq!(
        restore_and_continue(&BACKED_UP_FORMAT_4, BACKED_UP_FORMAT_4.fixture),
        "8, 2026-12-31T11:21:17.812719Z, -, 127.0.0.1:48894, PUT, k7\n\
         42, 2026-12-31T11:21:22.007605Z, -, 127.0.0.1:49176, DELETE, k7\n"
    );
}

#[test]
fn an_archive_of_release_0_1_4_is_restored_and_continued() {
    assert_eq!(
        restore_and_continue(&FORMAT_5, FORMAT_5.fixture),
        "8, 2027-01-01T14:16:02.421010Z, -, 127.0.0.1:51058, PUT, k7\n\
         42, 2027-01-01T14:16:03.018263Z, -, 127.0.0.1:51352, DELETE, k7\n"
    );
}

#[test]
fn an_archive_of_release_0_1_5_is_restored_and_continued() {
    assert_eq!(
        restore_and_continue(&FORMAT_6, FORMAT_6.fixture),
        "8, 2027-01-02T18:08:58.028378Z, -, 127.0.0.1:44814, PUT, k7\n\
         42, 2027-01-02T18:09:07.613762Z, -, 127.0.0.1:55230, DELETE, k7\n"
    );
}

#[test]
fn an_archive_of_release_0_1_7_is_restored_and_continued() {
    assert_eq!(
        restore_and_continue(&FORMAT_7, FORMAT_7.fixture),
        "8, 2027-01-05T06:35:21.101776Z, -, 127.0.0.1:37198, PUT, k7\n\
         42, 2027-01-05T06:35:25.709738Z, -, 127.0.0.1:45510, DELETE, k7\n"
    );
}

#[test]
fn an_archive_of_release_0_2_0_is_restored_and_continued() {
    assert_eq!(
        restore_and_continue(&FORMAT_8, FORMAT_8.fixture),
        "8, 2027-01-08T13:25:52.277434Z, -, 127.0.0.1:49044, PUT, k7\n\
         42, 2027-01-08T14:26:06.044088Z, -, 127.0.0.1:55204, DELETE, k7\n"
    );
}

#[test]
fn an_archive_of_release_0_3_0_is_restored_and_continued() {
    assert_eq!(
        restore_and_continue(&FORMAT_9, FORMAT_9.fixture),
        "8, 2027-01-10T13:27:23.191443Z, -, 127.0.0.1:38896, PUT, k7\n\
         42, 2027-01-10T13:27:25.423927Z, -, 127.0.0.1:39190, DELETE, k7\n"
    );
}

/// Returns the history of the deleted key.
fn restore_and_continue(data: &Written, backup: &str) -> String {
    let (home, backup) = (unpack(data.fixture), unpack(backup));
    let archive = Archive::in_directory(&backup.path().join("archive"));
    let key_file = backup.path().join("backup.key").display().to_string();
    let key = format!("--backup-key-file={key_file}");
    archive.run(&["verify", &key]).expect("no problem");
    archive.with_restored(&[&key], |client| check_contents(client, data));
    let keys = |client: &Client| client.get_prefix("k").expect("readable").len();
    assert_eq!(archive.with_restored(&[&key, "--to-revision=15"], keys), 14);

    let mut member = Member::standalone(home.path());
    archive.configure(&mut member, "10ms");
    member.set_flag("--backup-key-file", &key_file);
    member.set_flag("--backup-retention", "0");
    let (timeline, ranges) = (archive.wait_for(data.revision), archive.ranges().len());
    let revision = member.start_serving().put("new", "value").expect("it serves");
    assert_eq!((archive.wait_for(revision), archive.ranges().len()), (timeline, ranges));
    // The first change is only in the archive.
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    etcdctl.succeed(&["history", "k7"])
}

fn check_contents(client: &Client, written: &Written) {
    let hash = client.hash_kv(written.revision).expect("the revision is there");
    assert_eq!((hash.hash, hash.compact_revision), (written.hash, 12));
    assert_eq!(client.get_prefix("k").expect("readable").len(), 39);
    let lease = client.time_to_live(777).expect("it lives on");
    assert_eq!(lease.granted_ttl, 1_000_000);
    assert_eq!(client.users().expect("readable"), [("someone".into(), vec!["reader".into()])]);
}

fn check_opens_whole(written: &Written) {
    let home = unpack(written.fixture);
    let mut member = Member::standalone(home.path());
    // The second start is on what the first has made of it.
    for writes in 0..2 {
        member.start();
        member.wait_until_ready();
        let client = member.client();
        check_contents(&client, written);
        let members = client.members().expect("readable").members;
        assert_eq!(members.iter().map(|member| member.id).collect::<Vec<_>>(), [written.member]);
        assert_eq!(client.put("new", "value").expect("it serves"), written.revision + 1 + writes);
        assert!(member.data_dir.join("member/snap").is_file(), "format 8");
        member.stop(Signal::KILL);
    }
}
