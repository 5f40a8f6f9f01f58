//! A seeded walk through the steps of a move, an export and a rollback, in any order, with forgotten flags and
//! with kills. A server either has every key or refuses to start, and the way back stays open.

use super::kills::Kills;
use etcd_tests::operator::{add_wal_dir, command, etcdutl, lone_member, serve, succeed};
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Fixture, Member, Release, random};
use rand::RngExt as _;
use std::process::Command;

/// No import or rollback has more renames.
const RENAMES: i32 = 16;

#[test]
fn from_etcd_3_4() {
    walk(Release::V3_4, None);
}

#[test]
fn from_etcd_3_5() {
    walk(Release::V3_5, None);
}

#[test]
fn from_etcd_3_6() {
    walk(Release::V3_6, None);
}

#[test]
fn from_etcd_3_7() {
    walk(Release::V3_7, None);
}

/// The servers run as `user`, and `etcdutl` as the user of this process.
pub(crate) fn walk(release: Release, user: Option<u32>) {
    let mut random = random::rng();
    for has_wal_dir in [false, true] {
        let fixture = Fixture::new();
        let kills = Kills::build(&fixture);
        let mut host = Host { member: lone_member(&fixture), release, keys: 0 };
        host.member.user = user;
        std::os::unix::fs::chown(fixture.home(), user, user).expect("the home is ours");
        if has_wal_dir {
            add_wal_dir(&mut host.member);
        }
        serve(&mut host.member, Some(release)).defragment().expect("the database is written");
        host.check_and_stop();
        for round in 0..random::rounds(random::usual_or_full(2, 20)) {
            let steps = [RENAMES, RENAMES, 3].map(|last| random.random_range(1..=last));
            let (to_original, slips) = (random.random_bool(0.3), random.random::<[u8; 3]>());
            eprintln!(
                "--wal-dir: {has_wal_dir}, kills: {steps:?}, to original: {to_original}, {slips:?}"
            );
            host.member.environment = kills.before_rename(steps[0]);
            host.try_start(None);
            host.member.kill();
            host.member.environment.clear();
            host.slip(slips[0] & !OURS);
            let imported = host.keys;
            serve(&mut host.member, None);
            host.check_and_stop();
            if slips[1] & EXPORT != 0 {
                let mut export = etcdutl("export", &host.member);
                export.arg("--to").arg(fixture.home().join(format!("export-{round}")));
                run_until_killed(export.envs(kills.before_rename(steps[2])));
            }
            host.slip(slips[1]);

            let words = if to_original { "rollback --to-original" } else { "rollback" };
            run_until_killed(etcdutl(words, &host.member).envs(kills.before_rename(steps[1])));
            if to_original {
                host.keys = imported;
            }
            host.slip(if to_original { slips[2] & !OURS } else { slips[2] });
            for _ in 0..2 {
                succeed(&mut etcdutl(words, &host.member));
            }
            serve(&mut host.member, Some(release));
            host.check_and_stop();
        }
        assert!(host.member.data_dir.join("member/state.rollback-1").is_dir());
    }
}

#[track_caller]
fn run_until_killed(command: &mut Command) {
    let status = command.status().expect("it runs");
    assert!(matches!(status.code(), None | Some(0)), "{status}");
}

/// The slips, as bits.
const ETCD: u8 = 1;
const OURS: u8 = 2;
const NO_WAL_DIR: u8 = 4;
/// An export that is never used.
const EXPORT: u8 = 8;

struct Host {
    member: Member,
    release: Release,
    /// The number of acknowledged keys.
    keys: usize,
}

impl Host {
    fn slip(&mut self, slips: u8) {
        if slips & NO_WAL_DIR != 0 && self.member.data_dir.with_extension("wal").exists() {
            let output = command("rollback --data-dir").arg(&self.member.data_dir).output();
            let output = format!("{:?}", output.expect("it runs"));
            assert!(
                output.contains("--wal-dir") || output.contains("nothing was changed"),
                "{output}"
            );
        }
        for (slip, release, reason) in [
            (ETCD, Some(self.release), "member/snap"),
            (OURS, None, "run `etcdutl rollback` again"),
        ] {
            if slips & slip == 0 {
                continue;
            }
            if self.try_start(release) {
                self.check_and_stop();
            } else {
                self.member.take_process().wait_for_line(reason);
            }
        }
    }

    fn try_start(&mut self, release: Option<Release>) -> bool {
        self.member.program = release.map(Release::server);
        self.member.start();
        !self.member.stays_unready(PATIENCE)
    }

    #[track_caller]
    fn check_and_stop(&mut self) {
        let client = self.member.client();
        self.keys += 1;
        let revision = client.put(&format!("k{}", self.keys), "v").expect("a put");
        assert_eq!(client.get_prefix("k").expect("a range").len(), self.keys);
        assert_eq!(usize::try_from(revision), Ok(self.keys + 1));
        self.member.kill();
    }
}
