//! Backs the cluster up to a failing bucket in memory, and compares restores with what the cluster had.
//!
//! The event log has the keys of every revision. Samples between the faults add the hash, leases, users and roles.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::thread::sleep;
use std::time::{Duration, Instant};

use chrono::{DateTime, SecondsFormat, TimeDelta, Utc};
use etcd_proto::etcdserverpb::CompactionRequest;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt, SeedableRng};

use super::fault::Fault;
use super::nemesis::Nemesis;
use super::rare::Rare;
use super::sampler::{self, Sampler, own_part, read_keys, read_state};
use super::violation::{Property, Violation, first_difference};
use crate::Member;
use crate::backup::{Archive, BucketFault, BucketProxy, Span, State, VersionedBucket};

const UPLOAD_INTERVALS: [&str; 2] = ["200ms", "1s"];
const OUTAGES: [BucketFault; 6] = [
    BucketFault::Hanging,
    BucketFault::Forbidden,
    BucketFault::Full,
    BucketFault::AppendOnly,
    BucketFault::Unavailable,
    BucketFault::NoBases,
];
/// After an outage, a leader pauses for up to a minute before it tries to upload a base again.
const UPLOAD_TIMEOUT: Duration = Duration::from_mins(2);
/// Each look at the archive starts etcdutl.
const DESCRIBE_PAUSE: Duration = Duration::from_secs(1);
/// Far more than the clocks of the hosts drift apart in a run.
const CLOCK_MARGIN: TimeDelta = TimeDelta::seconds(1);

pub(super) struct BackupCheck {
    /// It bypasses the proxy.
    archive: Archive,
    proxy: BucketProxy,
    random: StdRng,
    /// From this revision on, the cluster has the users and tenants that the clients need.
    first_revision: i64,
    /// A time at which the archive had that revision.
    first_time: DateTime<Utc>,
    sampler: Sampler,
    samples: Vec<Sample>,
}

struct Sample {
    state: State,
    /// Whether the bucket took uploads at that time.
    has_bucket: bool,
}

impl BackupCheck {
    /// The members must not run yet.
    pub(super) fn start(nemesis: &mut Nemesis, random: &mut StdRng) -> BackupCheck {
        let mut random = StdRng::from_rng(random);
        let bucket = VersionedBucket::start();
        let proxy = bucket.proxy(nemesis.machines.own_address(), random.random());
        proxy.set(BucketFault::Flaky);
        let interval = UPLOAD_INTERVALS.choose(&mut random).expect("an interval");
        // The faults spare this file, since it is on no member's disk.
        let key_file = nemesis.cluster.home.path().join("backup.key");
        std::fs::write(&key_file, "none").expect("a writable directory");
        for member in &mut nemesis.cluster.members {
            member.set_flag("--backup-key-file", &key_file.to_string_lossy());
            Archive::in_bucket(proxy.address).configure(member, interval);
            member.set_flag("--bcrypt-cost", "4");
        }
        BackupCheck {
            archive: bucket.uncounted_archive(),
            proxy,
            random,
            first_revision: 0,
            first_time: Utc::now(),
            sampler: Sampler::default(),
            samples: Vec::new(),
        }
    }

    /// Waits until the archive has all that was set up for the clients, so that no recovery takes it back.
    pub(super) fn wait_for_first_upload(&mut self, nemesis: &Nemesis) -> Result<(), Violation> {
        self.first_revision = read_state(nemesis)?.revision + 1;
        self.wait_for(nemesis, self.first_revision)?;
        self.first_time = Utc::now() + CLOCK_MARGIN;
        Ok(())
    }

    /// Takes a sample, and changes leases and users, which the next fault may hit before their upload. Draws what the
    /// bucket does meanwhile. The clients must have written since the last call.
    pub(super) fn before_fault(&mut self, nemesis: &Nemesis) -> Result<(), Violation> {
        self.take_sample(nemesis)?;
        self.sampler.change(nemesis)?;
        self.proxy.set(match self.random.random_range(0..3) {
            0 => BucketFault::None,
            1 => BucketFault::Flaky,
            _ => *OUTAGES.choose(&mut self.random).expect("an outage"),
        });
        Ok(())
    }

    /// A recovery waits for the bucket, which may stay flaky. Uploads that hang arrive now, after their member's end.
    pub(super) fn end_outage(&mut self) {
        if OUTAGES.contains(&self.proxy.fault()) {
            self.proxy.set(BucketFault::Flaky);
        }
    }

    /// Draws a restorable moment. Returns the flags that name it, and the revisions that it may have.
    pub(super) fn draw_target(
        &mut self,
        nemesis: &Nemesis,
    ) -> Result<(String, RangeInclusive<i64>), Violation> {
        let mut spans = self.archive.spans();
        spans.retain(|span| *span.revisions.end() >= self.first_revision);
        let evidence = || format!("the archive has lost revision {}", self.first_revision);
        let Span { timeline, revisions, times } = spans
            .choose(&mut self.random)
            .ok_or_else(|| Property::Restorable.violated(evidence()))?;
        let first = self.first_revision.max(*revisions.start());
        let earliest = self.first_time.max(*times.start() + CLOCK_MARGIN);
        let length_ms = (*times.end() - CLOCK_MARGIN - earliest).num_milliseconds();
        // A jump makes times ambiguous.
        let has_times = length_ms > 0 && !nemesis.plan.faults.contains(&Fault::ClockJump);
        if has_times && self.random.random() {
            let time = earliest + TimeDelta::milliseconds(self.random.random_range(0..length_ms));
            let last = last_sent_before(nemesis, time + CLOCK_MARGIN, revisions);
            let time = time.to_rfc3339_opts(SecondsFormat::Millis, true);
            return Ok((format!("--timeline={timeline} --to-time={time}"), first..=last));
        }
        let revision = self.random.random_range(first..=*revisions.end());
        Ok((format!("--timeline={timeline} --to-revision={revision}"), revision..=revision))
    }

    /// Heals the bucket, and revokes the sampler's leases.
    pub(super) fn after_faults(&mut self, nemesis: &Nemesis) -> Result<(), Violation> {
        self.take_sample(nemesis)?;
        self.proxy.set(BucketFault::None);
        sampler::revoke_leases(nemesis)
    }

    /// Restores the last revision, and random earlier ones. The event log must be complete. Returns a summary.
    pub(super) fn check(mut self, nemesis: &Nemesis) -> Result<String, Violation> {
        let last = read_state(nemesis)?;
        let (current, spans) = self.wait_for(nemesis, last.revision)?;
        let verified = self.archive.run(&["verify", "--timeline", &current]);
        verified.map_err(|output| Property::Restorable.violated(format!("{output:?}")))?;
        let timeline_of = |revision: i64| {
            spans.iter().rfind(|it| it.revisions.contains(&revision)).map(|it| &*it.timeline)
        };

        let expected = Vec::from_iter(self.samples.iter().filter(|sample| sample.has_bucket));
        let count = expected.iter().filter(|it| timeline_of(it.state.revision).is_some()).count();
        let evidence = || format!("only {count} of {} samples are in {spans:?}", expected.len());
        Property::Restorable.require(count >= expected.len() / 10, evidence)?;

        let known = Vec::from_iter(nemesis.history.lock().events.iter().map(|(number, _)| number));
        let total = known.len();
        let mut restorable = known;
        restorable.retain(|it| *it >= self.first_revision && timeline_of(*it).is_some());
        let mut samples = Vec::from_iter(self.samples.iter().map(|sample| &sample.state));
        // A span starts with a base, which may be from any time within its revision.
        samples.retain(|state| spans.iter().all(|it| *it.revisions.start() != state.revision));
        samples.retain(|state| restorable.binary_search(&state.revision).is_ok());
        samples.shuffle(&mut self.random);

        self.check_restore(nemesis, &current, last.revision, Some(&last))?;
        for _ in 1..nemesis.plan.restores {
            let sample = self.random.random::<bool>().then(|| samples.pop()).flatten();
            let any = *restorable.choose(&mut self.random).unwrap_or(&last.revision);
            let revision = sample.map_or(any, |state| state.revision);
            let timeline = timeline_of(revision).expect("the revision is restorable");
            self.check_restore(nemesis, timeline, revision, sample)?;
            if sample.is_some() {
                Rare::SampleRestored.reach();
            }
        }
        let timelines = BTreeSet::from_iter(spans.iter().map(|span| &span.timeline)).len();
        Ok(format!(
            "{} restores were right; {} of {total} revisions are restorable, in {} ranges of \
             {timelines} timelines",
            nemesis.plan.restores,
            restorable.len(),
            spans.len(),
        ))
    }

    fn take_sample(&mut self, nemesis: &Nemesis) -> Result<(), Violation> {
        let has_bucket = !OUTAGES.contains(&self.proxy.fault());
        self.samples
            .extend(self.sampler.sample(nemesis)?.map(|state| Sample { state, has_bucket }));
        Ok(())
    }

    /// Waits until the archive reaches a revision. Returns the timeline that does, and all spans.
    fn wait_for(&self, nemesis: &Nemesis, revision: i64) -> Result<(String, Vec<Span>), Violation> {
        let condition = format!("revision {revision} in the archive");
        nemesis.wait_within(UPLOAD_TIMEOUT, Property::Restorable, &condition, || {
            sleep(DESCRIBE_PAUSE);
            let spans = self.archive.spans();
            let timeline =
                spans.iter().rfind(|it| *it.revisions.end() >= revision)?.timeline.clone();
            Some((timeline, spans))
        })
    }

    /// Restores a revision beside the cluster, and starts a member on it.
    fn check_restore(
        &self,
        nemesis: &Nemesis,
        timeline: &str,
        revision: i64,
        sample: Option<&State>,
    ) -> Result<(), Violation> {
        let home = tempfile::tempdir_in(nemesis.cluster.home.path()).expect("a writable directory");
        let mut member = Member::standalone(home.path());
        member.login = nemesis.cluster.members[0].login.separate();
        let target = format!("--to-revision={revision}");
        let arguments = ["--timeline", timeline, &target, "--bump-revision=0", "--old-users"];
        let failed = |output| Property::Restorable.violated(format!("{arguments:?}: {output:?}"));
        self.archive.restore(&member, &arguments).map_err(failed)?;
        let client = member.start_serving();
        let keys = read_keys(&client, revision).map_err(|it| failed(it.to_string()))?;
        let state = sample.map(|sample| {
            // The cluster may have compacted between the revision and its hash.
            let compaction =
                CompactionRequest { revision: sample.compact_revision, physical: true };
            let _ = client.compact(compaction);
            State::read(&client, revision).map(own_part)
        });
        let state = state.transpose().map_err(|it| failed(it.to_string()))?;
        let expected = nemesis.history.lock().events.state_at(revision);
        let expected = expected.ok_or_else(|| failed("the event log lacks it".to_owned()))?;
        if let Some(difference) = first_difference(keys.into_values(), expected.into_values()) {
            return Err(failed(format!("the restore has {difference}")));
        }
        Property::Restorable.require(state.as_ref() == sample, || {
            format!("{arguments:?} restores {state:?}, and the cluster had {sample:?}")
        })
    }
}

/// The last of these revisions before the first one whose request a client has sent after `time`.
fn last_sent_before(
    nemesis: &Nemesis,
    time: DateTime<Utc>,
    revisions: &RangeInclusive<i64>,
) -> i64 {
    let moment = Instant::now() - (Utc::now() - time).to_std().unwrap_or_default();
    let history = nemesis.history.lock();
    let later = history.operations.iter().filter(|operation| operation.sent > moment);
    let writes = later.flat_map(|operation| &operation.response).filter(|it| it.has_written);
    let own = writes.map(|response| response.revision).filter(|it| revisions.contains(it));
    own.min().map_or(*revisions.end(), |first| first - 1)
}
