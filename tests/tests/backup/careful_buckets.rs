//! Versioning and archive tiers stop neither the backup nor a restore, however long they go on.

use chrono::{DateTime, TimeDelta, Utc};
use etcd_tests::Signal;
use etcd_tests::backup::VersionedBucket;
use etcd_tests::random::rng;
use etcd_tests::torture::preload::{self, WallClock};
use etcd_tests::wait::eventually;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::setup::{Setup, assert_fails};

/// A little more than the age at which a base is renewed.
const DAY_SECONDS: i64 = 25 * 3600;
const RETENTION: TimeDelta = TimeDelta::days(2);
const COLD: Option<&str> = Some("InvalidObjectState");
/// After so many uploads the leader lists and merges.
const BUSY_UPLOADS: usize = 64;

/// A member and a bucket whose clocks begin a hundred days ago.
struct Site {
    setup: Setup,
    bucket: VersionedBucket,
    clock: WallClock,
}

impl Site {
    fn start() -> Site {
        let mut setup = Setup::prepare(1);
        let bucket = VersionedBucket::start();
        bucket.archive().configure(setup.member(), "1ms");
        setup.archive = bucket.uncounted_archive();
        setup.member().set_flag("--backup-retention", "2d");
        let clock = preload::install(&mut setup.cluster, None).remove(0);
        let mut site = Site { setup, bucket, clock };
        site.pass(-100);
        site.setup.cluster.start_all();
        site.setup.upload(1);
        site
    }

    fn pass(&self, days: i64) {
        self.bucket.with(|it| {
            it.offset_seconds += days * DAY_SECONDS;
            self.clock.set_offset(it.offset_seconds);
        });
    }

    /// Returns once the leader has renewed its base.
    fn pass_and_renew(&self, days: i64) {
        let newest = self.bucket.last("total");
        self.pass(days);
        self.bucket.wait_for_next("total", &newest);
    }

    /// Lets a day pass while the member is down.
    fn rest_and_renew(&mut self) {
        self.setup.member().kill();
        let newest = self.bucket.last("total");
        self.pass(1);
        self.setup.cluster.start_all();
        self.bucket.wait_for_next("total", &newest);
    }

    /// Makes at least this many uploads, and returns the last revision.
    fn write(&self, uploads: usize) -> i64 {
        let client = self.setup.client();
        for _ in 1..uploads {
            let last = self.bucket.last("changes");
            client.put("key", "value").expect("a put");
            self.bucket.wait_for_next("changes", &last);
        }
        self.setup.upload(1)
    }

    fn restore(&self, arguments: &[&str]) -> Result<String, String> {
        self.setup.archive.run(&[&["restore", "--dry-run"], arguments].concat())
    }

    /// Whether an alert or the weekly check tells of a problem.
    fn is_reported(&self) -> bool {
        self.setup.metric("etcd_backup_gap_timestamp_seconds") > 0.0
            || self.setup.archive.run(&["verify", "--timeline=live"]).is_err()
    }
}

#[test]
fn a_new_leader_uploads_and_finds_its_base_while_no_full_listing_ends() {
    let mut site = Site::start();
    site.write(4 * BUSY_UPLOADS);
    site.pass_and_renew(1);
    site.setup.member().kill();
    site.bucket.with(|it| it.stalls_full_listings = true);
    site.setup.cluster.start_all();
    site.write(3);
    assert_eq!(site.setup.metric("etcd_backup_gap_timestamp_seconds"), 0.0);

    // The base after a gap does not wait either.
    site.setup.member().kill();
    site.setup.member().set_flag("--backup-url", "");
    site.setup.member().start_serving().put("unseen", "").expect("a put");
    site.setup.member().stop(Signal::TERM);
    site.bucket.archive().configure(site.setup.member(), "1ms");
    site.setup.cluster.start_all();
    site.write(1);
    site.bucket.with(|it| it.stalls_full_listings = false);
    assert_eq!(site.setup.archive.restored(&[]), site.setup.state());
    assert_eq!(site.setup.archive.ranges().len(), 2);
}

#[test]
fn an_empty_token_ends_a_listing() {
    let mut site = Site::start();
    site.setup.member().kill();
    site.bucket.with(|it| it.sends_empty_token = true);
    site.setup.cluster.start_all();
    let revision = site.write(1);
    assert!(site.restore(&[]).expect("a state").contains(&format!("revision {revision} ")));
}

#[test]
fn a_restore_needs_only_the_last_revision_of_an_ended_timeline() {
    let mut site = Site::start();
    let ended = site.setup.archive.wait_for(site.write(3));
    site.setup.member().stop(Signal::TERM);
    site.setup.member().delete_data();
    site.setup.archive.clone().restore(site.setup.member(), &[]).expect("a restore");
    site.setup.cluster.start_all();
    let revision = site.write(1);
    let live = site.setup.archive.wait_for(revision);
    let only = format!("--timeline={live}");
    let last = site.bucket.last(&ended);
    for (code, problem) in
        [(COLD, "is in an archive tier"), (Some("AccessDenied"), "cannot be read")]
    {
        let refuse = |kept: &str| {
            site.bucket.with(|it| {
                for (name, object) in it.objects(&ended) {
                    object.refusal = code.filter(|_| name != kept);
                }
            });
        };
        refuse(&last);
        let described = site.setup.archive.run(&["describe"]).expect("two timelines");
        assert!(described.contains(problem) && described.contains(&live), "{described}");
        site.restore(&[&only]).expect("the live timeline");
        site.setup.archive.run(&["verify", "--timeline=live"]).expect("no problem");
        assert_fails(site.restore(&[&format!("--to-revision={revision}")]), &["--timeline"]);
        refuse("");
        site.restore(&[&only]).expect("the live timeline");
        // The member's clock is months behind.
        let weekly = ["verify", "--timeline=live", "--max-age=87600h"];
        site.setup.archive.run(&weekly).expect("no problem");
    }
}

#[test]
fn expiry_pauses_for_a_day_after_both_clocks_have_jumped() {
    let site = Site::start();
    let oldest = site.bucket.last("total");
    let has_oldest = || site.bucket.with(|it| !it.objects(&oldest).is_empty());
    site.pass_and_renew(1);
    site.pass_and_renew(30);
    site.setup.cluster.members[0].process().wait_for_line("expiry pauses");
    assert!(has_oldest());
    site.pass_and_renew(1);
    eventually("an expiry", || (!has_oldest()).then_some(()));
}

#[derive(PartialEq)]
enum DaysPass {
    /// Each start costs a full listing.
    WhileDown,
    /// One leader runs throughout, but the jumps of its clock make the times doubtful.
    InJumps,
}

/// A site with a lifecycle rule, and what its backup has promised.
struct Life {
    site: Site,
    days_pass: DaysPass,
    random: StdRng,
    moments: Vec<(DateTime<Utc>, i64)>,
    revision: i64,
    is_damaged: bool,
}

impl Life {
    fn start(days_pass: DaysPass) -> Life {
        let site = Site::start();
        site.bucket.with(|it| it.sends_empty_token = true);
        let revision = site.write(1);
        Life { site, days_pass, random: rng(), moments: Vec::new(), revision, is_damaged: false }
    }

    /// Lives for days with this many uploads each. Returns the requests of each day, and the delete
    /// markers that they have passed.
    fn days(&mut self, days: usize, uploads: usize) -> Vec<[usize; 2]> {
        Vec::from_iter((0..days).map(|_| {
            match self.days_pass {
                DaysPass::WhileDown => self.site.rest_and_renew(),
                DaysPass::InJumps => self.site.pass_and_renew(1),
            }
            let now = self.site.bucket.with(|it| it.now());
            self.site.bucket.with(|it| {
                for (_, object) in it.objects("") {
                    if now - object.modified > RETENTION + TimeDelta::days(3) {
                        object.refusal = COLD;
                    }
                }
            });
            self.moments.retain(|(time, _)| now - *time <= RETENTION);
            if self.days_pass == DaysPass::WhileDown {
                self.check();
            }
            let first = self.random.random_range(0..=uploads);
            for uploads in [first, uploads - first] {
                if uploads > 0 {
                    self.revision = self.site.write(uploads);
                }
                self.moments.push((self.site.bucket.with(|it| it.now()), self.revision));
            }
            // This one is at the very edge of the retention when it is checked last.
            let edge = now + TimeDelta::seconds(2 * DAY_SECONDS + 1800) - RETENTION;
            self.moments.push((edge, self.revision));
            self.site
                .bucket
                .with(|it| [&mut it.requests, &mut it.passed_markers].map(std::mem::take))
        }))
    }

    fn check(&mut self) {
        let chosen = self.moments.first().into_iter().chain(self.moments.choose(&mut self.random));
        for (time, revision) in chosen {
            let outcome = eventually("the day's first heartbeat", || {
                match self.site.restore(&["--to-time", &time.to_rfc3339()]) {
                    Err(said) if said.contains("complete only until") && !self.is_damaged => None,
                    outcome => Some(outcome),
                }
            });
            match outcome {
                Ok(said) => {
                    assert!(said.contains(&format!("restore revision {revision} ")), "{said}")
                }
                Err(said) => assert!(self.is_damaged && self.site.is_reported(), "{time}: {said}"),
            }
        }
    }
}

#[test]
fn through_several_retentions_a_day_costs_no_more() {
    let mut life = Life::start(DaysPass::InJumps);
    for uploads in [BUSY_UPLOADS, 0] {
        let days = life.days(8, uploads);
        assert!(!life.site.is_reported());
        // A full listing or a merge of merged objects may fall on any one day.
        for cost in 0..2 {
            let filled = days[3][cost].max(days[4][cost]);
            let last = days[6][cost].min(days[7][cost]);
            assert!(last <= filled + filled / 4 + 10, "{days:?}");
        }
    }
}

#[test]
fn through_several_retentions_each_promised_moment_is_restorable_or_reported() {
    let mut life = Life::start(DaysPass::WhileDown);
    for uploads in [BUSY_UPLOADS, 0] {
        life.days(8, uploads);
        assert!(!life.site.is_reported());
    }
    life.days(1, 10);
    life.site.bucket.with(|it| {
        let mut objects = it.objects("");
        let chosen = life.random.random_range(objects.len() - 10..objects.len());
        *objects[chosen].1.bytes.last_mut().expect("a header") ^= 1;
    });
    life.is_damaged = true;
    assert!(life.site.is_reported());
    life.days(2, BUSY_UPLOADS);
    life.is_damaged = false;
    life.days(2, 1);
}
