//! Follows a source from its snapshot to the cut-over.

use std::mem;
use std::path::PathBuf;
use std::time::Duration;

use etcd_migration::{Bootstrap, EtcdVersion};
use etcd_proto::leasepb::Lease;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::auth::AuthChange;
use crate::cluster::ClusterPlan;
use crate::download::download;
use crate::fence::Fence;
use crate::local_copy::{LocalCopy, verify_checkpoint};
use crate::output_dir::OutputDir;
use crate::progress::Progress;
use crate::signals::Signals;
use crate::source::Source;
use crate::watch::Watch;
use crate::{Error, NewCluster, SourceOptions, alarm_record, trigger_file};

/// The delay before the copy restarts.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// The interval for polling the revisions of the source, which a watch does not report.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval while the cut-over is pending.
const CUT_OVER_INTERVAL: Duration = Duration::from_millis(50);
/// How often an idle source is asked whether another host has fenced it. It is short, because it
/// adds to the pause that clients see.
const FENCE_INTERVAL: Duration = Duration::from_millis(10);
/// The longest time for which the copy may lag behind a fenced source.
const FENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many leases are fetched in one poll, during which the watch is not read.
const LEASES_PER_POLL: usize = 2000;
/// Without a fence: after this time without a change, the writers are assumed to have stopped.
const QUIET_TIME: Duration = Duration::from_millis(200);

/// The options of [`follow`].
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The cluster to follow.
    pub source: SourceOptions,
    /// The directory for the new cluster's data. It must be empty or missing.
    pub data_dir: PathBuf,
    /// The members of the new cluster.
    pub cluster: NewCluster,
    /// Cuts over as soon as the copy has caught up. Otherwise [`CutOverOptions::trigger_file`] must be set.
    pub cut_over: bool,
    /// Compares hashes with the source when the copy has caught up, and at the cut-over.
    pub verify: bool,
    /// Keeps a copy though users or roles were changed since its snapshot.
    pub ignore_auth_changes: bool,
}

/// The further options of [`follow_with`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct CutOverOptions {
    /// Makes the source refuse writes from the cut-over on. All processes that follow it with a fence
    /// for the same new cluster cut over together. Without a fence the result is only a copy, which lacks
    /// all later writes to the source.
    pub fence: bool,
    /// The directory for the log of the only local member. It must be empty or missing.
    pub wal_dir: Option<PathBuf>,
    /// Makes the data directories for this etcd instead of this server.
    pub etcd_version: Option<EtcdVersion>,
    /// Cuts over when this file is created.
    pub trigger_file: Option<PathBuf>,
}

/// The result of a cut-over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CutOver {
    /// The last revision of the copy.
    pub revision: i64,
    /// The number of copied leases.
    pub leases: usize,
    /// The data directories that were made.
    pub data_dirs: Vec<PathBuf>,
}

/// Makes only a copy of a source, as the data of a new cluster, once its writes pause. The source keeps taking
/// writes, so a move needs [`follow_with`] and a fence. SIGINT and SIGTERM abort.
///
/// # Errors
/// An option is invalid, the source is unreachable at the start, has keys of the v2 API or rejects a request,
/// or an I/O error occurs. If the source becomes unreachable later, this function waits for it.
pub fn follow(options: &Options) -> Result<CutOver, Error> {
    follow_with(options, &CutOverOptions::default())
}

/// Like [`follow`], with further options.
///
/// # Errors
/// As [`follow`]. A fence is lifted, unless a data directory was made. That of a killed process is
/// lifted by the next call for its directory.
pub fn follow_with(options: &Options, cut_over: &CutOverOptions) -> Result<CutOver, Error> {
    let plan = options.cluster.plan(&options.data_dir)?;
    plan.check_wal_dir(cut_over.wal_dir.as_deref())?;
    match &cut_over.trigger_file {
        Some(file) => trigger_file::check(file)?,
        None if options.cut_over => {}
        None => {
            let reason = "nothing would start the cut-over: give --trigger-file or --cut-over";
            return Err(Error::Options(reason.to_owned()));
        }
    }
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime =
        runtime.map_err(|error| Error::Options(format!("cannot start a thread: {error}")))?;
    let outcome = runtime.block_on(async {
        let source = Source::new(&options.source)?;
        // Check that the source is reachable before the directory is created.
        source.revision().await?;
        let progress = Progress::new();
        source.ensure_no_v2_keys(&progress).await?;
        let output_dir = OutputDir::lock(&options.data_dir, cut_over.wal_dir.as_deref())?;
        plan.local_members.iter().try_for_each(|member| Bootstrap::reserve(&member.data_dir))?;
        let signals = Signals::listen().map_err(Error::io(&options.data_dir))?;
        let requested = SetOnce::new();
        let follower = Follower {
            options,
            cut_over,
            fence: cut_over.fence.then(|| Fence::new(&source, plan.cluster)),
            plan,
            source: &source,
            output_dir: &output_dir,
            requested: &requested,
            progress: &progress,
        };
        let request = async {
            trigger_file::created(cut_over.trigger_file.as_deref()).await;
            let when = match cut_over.fence {
                true => "the copy has caught up",
                false => "nothing writes to the source, which only --fence can ensure",
            };
            progress.print(&format!("cutting over once {when}; Ctrl-C aborts"));
            requested.set(()).expect("only this sets it");
            std::future::pending().await
        };
        let outcome = tokio::select! {
            biased;
            () = signals.any() => Err(Error::Aborted),
            outcome = request => outcome,
            outcome = follower.run() => outcome,
        };
        if outcome.is_err() {
            follower.lift_fence().await;
            // The next copy removes what is left, too.
            let _ = output_dir.clear();
        }
        outcome
    });
    // Do not wait for a blocking task that may still be importing a snapshot.
    runtime.shutdown_background();
    outcome
}

struct Follower<'f> {
    options: &'f Options,
    cut_over: &'f CutOverOptions,
    fence: Option<Fence<'f>>,
    plan: ClusterPlan,
    source: &'f Source,
    output_dir: &'f OutputDir,
    /// Set once the operator has asked for the cut-over.
    requested: &'f SetOnce<()>,
    progress: &'f Progress,
}

impl Follower<'_> {
    async fn run(&self) -> Result<CutOver, Error> {
        self.succeed_earlier_run().await?;
        loop {
            let outcome = match self.copy().await {
                Ok(copy) => self.replicate(copy).await,
                Err(error) => Err(error),
            };
            match outcome {
                // The clients must not wait for another copy.
                outcome if self.raised_fence().is_some() => return outcome,
                Err(Error::Outdated(reason)) => {
                    self.progress.print(&format!("{reason}: restarting the copy"));
                }
                Err(Error::Unreachable(reason)) => self.report_unreachable(&reason),
                outcome => return outcome,
            }
            sleep(RESTART_DELAY).await;
        }
    }

    /// Lifts the alarm that a killed run has left, and records that of this one.
    async fn succeed_earlier_run(&self) -> Result<(), Error> {
        // This directory is the first that a cut-over completes.
        let data_dir = &self.plan.local_members[0].data_dir;
        if let Some(id) = alarm_record::read(data_dir)?
            && Fence::lift_abandoned(self.source, id).await?
        {
            self.progress.print("the alarm of an interrupted cut-over is lifted");
        }
        let Some(fence) = &self.fence else { return Ok(()) };
        alarm_record::write(data_dir, &self.output_dir.prepare_scratch_file()?, fence.id)
    }

    fn raised_fence(&self) -> Option<&Fence<'_>> {
        self.fence.as_ref().filter(|fence| fence.is_raised())
    }

    async fn lift_fence(&self) {
        let Some(fence) = self.raised_fence() else { return };
        self.progress.print(&match (fence.lift().await, fence.has_begun().await) {
            (Ok(()), Ok(false)) => {
                "the fence is lifted: the source takes writes again, unless other hosts go on"
                    .to_owned()
            }
            (Ok(()), Ok(true)) => "another host keeps the source fenced".to_owned(),
            (Err(error), _) | (_, Err(error)) => format!("the source may still be fenced: {error}"),
        });
    }

    /// Completes when another host has fenced the source. The caller drops it at each event, so a busy
    /// source is not asked.
    async fn fenced_by_another_host(&self) {
        let Some(fence) = &self.fence else { return std::future::pending().await };
        loop {
            sleep(FENCE_INTERVAL).await;
            match fence.may_have_begun().await {
                Ok(false) => {}
                Ok(true) if matches!(fence.has_begun().await, Ok(true)) => return,
                _ => sleep(CUT_OVER_INTERVAL).await,
            }
        }
    }

    fn report_unreachable(&self, reason: &str) {
        self.progress.show(format!("waiting for the source: {reason}"));
    }

    /// Downloads a snapshot, and converts it to a state.
    async fn copy(&self) -> Result<LocalCopy, Error> {
        let (directory, version) = (self.output_dir.unfinished(), self.cut_over.etcd_version);
        let file = self.output_dir.prepare_scratch_file()?;
        download(self.source, &file, self.progress).await?;
        self.progress.show("importing the snapshot".to_owned());
        let create = move || LocalCopy::create(&directory, &file, version);
        tokio::task::spawn_blocking(create).await.expect("it does not panic")
    }

    /// Adds the changes of the source to the copy until the cut-over.
    async fn replicate(&self, mut copy: LocalCopy) -> Result<CutOver, Error> {
        let mut watch = Watch::new(self.source, self.progress);
        let mut catch_up = CatchUp::begin(&copy);
        let mut next_poll = Instant::now();
        let mut is_requested = false;
        loop {
            let mut is_fenced = false;
            tokio::select! {
                response = watch.next(copy.watch_revision()) => {
                    copy.add(&response?)?;
                    continue;
                }
                () = sleep_until(next_poll) => {}
                _ = self.requested.wait(), if !is_requested => is_requested = true,
                () = self.fenced_by_another_host(), if !is_requested => {
                    (is_requested, is_fenced) = (true, true);
                }
            }
            // Clients are blocked once the source is fenced, so skip this sync. The cut-over syncs
            // everything at once.
            if is_fenced {
                catch_up.is_fenced = true;
            } else {
                copy.prepare()?;
            }
            let is_due = is_requested || (self.options.cut_over && catch_up.has_caught_up);
            match self.compare(&mut copy, &mut watch, &mut catch_up, is_due).await {
                Ok(Some(leases)) => return self.cut_over(copy, &leases).await,
                Ok(None) => {}
                Err(Error::Unreachable(reason)) if self.raised_fence().is_none() => {
                    self.report_unreachable(&reason)
                }
                Err(error) => return Err(error),
            }
            let interval = if is_due || catch_up.missing_leases > 0 {
                CUT_OVER_INTERVAL
            } else {
                POLL_INTERVAL
            };
            next_poll = Instant::now() + interval;
        }
    }

    /// Compares the copy with the source. Returns the source's leases once the cut-over is due and
    /// writes to the source have stopped.
    async fn compare(
        &self,
        copy: &mut LocalCopy,
        watch: &mut Watch<'_>,
        catch_up: &mut CatchUp,
        is_due: bool,
    ) -> Result<Option<Vec<Lease>>, Error> {
        let revision = self.poll_source(copy).await?;
        self.progress.show(catch_up.describe(copy, revision, is_due && self.fence.is_none()));
        // The source may have advanced during the poll, so the copy only has to reach the revision
        // of the previous poll.
        let expected_revision = revision.min(mem::replace(&mut catch_up.source_revision, revision));
        let has_leases = catch_up.is_fenced || self.fetch_leases(copy, catch_up).await?;
        if copy.revision() < expected_revision {
            watch.fail_over_if_silent();
        } else if !is_due && !catch_up.has_caught_up && has_leases {
            catch_up.has_caught_up = !self.options.verify || self.verify(copy).await?;
            if catch_up.has_caught_up {
                // Show the cluster id, because hosts cut over together only if they have the same
                // one.
                self.progress.print(&format!("the new cluster has the id {}", self.plan.cluster));
                self.progress.print(&format!("caught up at revision {}", copy.revision()));
            }
        }
        if let Some(fence) = &self.fence {
            let is_ready = is_due && has_leases && copy.revision() >= expected_revision;
            return if is_ready {
                self.drain(fence, copy, watch).await.map(Some)
            } else {
                Ok(None)
            };
        }
        if !is_due || copy.revision() < revision || copy.last_change.elapsed() < QUIET_TIME {
            return Ok(None);
        }
        let leases = copy.leases.all(self.source).await?;
        // A lease that expired in the meantime deletes its keys, which raises the revision.
        let is_last = self.source.revision().await? == copy.revision();
        Ok(is_last.then_some(leases))
    }

    /// Fetches more leases. Returns true if none is missing, or if clients grant new ones as fast
    /// as they are fetched.
    async fn fetch_leases(
        &self,
        copy: &mut LocalCopy,
        catch_up: &mut CatchUp,
    ) -> Result<bool, Error> {
        let missing = copy.leases.refresh(self.source, LEASES_PER_POLL).await?;
        let before = mem::replace(&mut catch_up.missing_leases, missing);
        Ok(missing == 0 || (1..=missing).contains(&before))
    }

    /// Fences the source, copies its last changes, and returns its leases.
    async fn drain(
        &self,
        fence: &Fence<'_>,
        copy: &mut LocalCopy,
        watch: &mut Watch<'_>,
    ) -> Result<Vec<Lease>, Error> {
        fence.raise().await?;
        let (last, deadline) = (self.source.revision().await?, Instant::now() + FENCE_TIMEOUT);
        self.progress.print(&format!("the source is fenced at revision {last}"));
        while copy.revision() < last {
            let late = |_| Error::Unreachable("its last changes have not arrived".to_owned());
            copy.add(
                &timeout_at(deadline, watch.next(copy.watch_revision())).await.map_err(late)??,
            )?;
        }
        let leases = copy.leases.all(self.source).await?;
        if self.poll_source(copy).await? != last {
            return Err(Error::Outdated(
                "the source has taken a write in spite of the fence".to_owned(),
            ));
        }
        fence.ensure_active().await?;
        Ok(leases)
    }

    /// Polls the source's revision, auth revision and compact revision. Returns the first.
    async fn poll_source(&self, copy: &mut LocalCopy) -> Result<i64, Error> {
        let revision = self.source.revision().await?;
        if revision < copy.revision() {
            let reason = "the source has lost changes that it had already sent";
            return Err(Error::Outdated(reason.to_owned()));
        }
        let change = match copy.auth.compare(self.source).await? {
            Some(AuthChange::Switched) => Some("authentication was enabled or disabled"),
            Some(AuthChange::UsersOrRoles) if !self.options.ignore_auth_changes => {
                Some("users or roles of the source were changed")
            }
            Some(AuthChange::Limits) if !self.options.ignore_auth_changes => {
                Some("limits of the source were changed")
            }
            _ => None,
        };
        if let Some(change) = change {
            return Err(Error::Outdated(format!("{change} since the snapshot")));
        }
        copy.compact(self.source.compact_revision(copy.compact_revision(), revision).await?)?;
        Ok(revision)
    }

    /// Compares the hashes of copy and source. Returns `false` if the source cannot compute its
    /// hash.
    async fn verify(&self, copy: &mut LocalCopy) -> Result<bool, Error> {
        let revision = copy.revision();
        let hash = self.source.hash_kv(revision, copy.compact_revision()).await?;
        let Some(hash) = hash else { return Ok(false) };
        copy.verify(&hash, revision)?;
        self.print_verified(hash.hash, revision);
        Ok(true)
    }

    fn print_verified(&self, hash: u32, revision: i64) {
        let text = format!("verified: hash {hash} at revision {revision} on both sides");
        self.progress.print(&text);
    }

    /// Installs the copy, and only then verifies it, because that takes longer than all the rest.
    async fn cut_over(&self, copy: LocalCopy, leases: &[Lease]) -> Result<CutOver, Error> {
        let (revision, compact_revision) = (copy.revision(), copy.compact_revision());
        let checkpoint_dir = self.output_dir.checkpoint_dir();
        if self.options.verify {
            copy.checkpoint(&checkpoint_dir)?;
        }
        let verify = async || {
            let hash = self.source.hash_kv(revision, compact_revision).await;
            let hash = hash.map_err(|error| Error::Unverified(error.to_string()))?;
            let compacted = || Error::Unverified("the source was compacted meanwhile".to_owned());
            let hash = hash.ok_or_else(compacted)?;
            verify_checkpoint(&checkpoint_dir, &hash, revision)?;
            self.print_verified(hash.hash, revision);
            Ok::<_, Error>(())
        };
        // Once a directory exists, the fence cannot be lifted.
        let verifies_first = self.options.verify && self.raised_fence().is_some();
        if verifies_first {
            verify().await?;
        }
        let data_dirs = self.create_data_dirs(copy, leases)?;
        self.progress.print(&format!("the data are ready at revision {revision}"));
        if self.options.verify {
            if !verifies_first {
                verify().await?;
            }
            self.output_dir.clear()?;
        }
        match self.source.revision().await {
            Ok(source_revision) if source_revision > revision => {
                Err(Error::Incomplete { revision, source_revision })
            }
            // A stopped source has no writers.
            _ => Ok(CutOver { revision, leases: leases.len(), data_dirs }),
        }
    }

    fn create_data_dirs(&self, copy: LocalCopy, leases: &[Lease]) -> Result<Vec<PathBuf>, Error> {
        let ClusterPlan { cluster, members, local_members } = &self.plan;
        let bootstrap = copy.into_bootstrap().with_wal_dir(self.cut_over.wal_dir.clone());
        let created = bootstrap.finish(*cluster, members, leases, local_members);
        // A supervisor may start a member as soon as its directory is there.
        if let Some(fence) = &self.fence
            && local_members.iter().any(|it| it.data_dir.join("member").is_dir())
        {
            fence.keep();
        }
        created?;
        Ok(local_members.iter().map(|local_member| local_member.data_dir.clone()).collect())
    }
}

/// Tracks how the copy catches up with the source.
struct CatchUp {
    /// Whether the copy has caught up at least once.
    has_caught_up: bool,
    /// Whether another host has fenced the source.
    is_fenced: bool,
    /// The number of leases that the last poll has left for later.
    missing_leases: usize,
    /// The revision of the source at the last poll.
    source_revision: i64,
    /// The number of changes in the copy at the last poll.
    changes: u64,
    last_poll: Instant,
}

impl CatchUp {
    fn begin(copy: &LocalCopy) -> CatchUp {
        let (source_revision, last_poll) = (i64::MAX, Instant::now());
        CatchUp {
            has_caught_up: false,
            is_fenced: false,
            missing_leases: 0,
            source_revision,
            changes: copy.changes,
            last_poll,
        }
    }

    /// Formats the progress line: revision, lag and rate.
    fn describe(&mut self, copy: &LocalCopy, source_revision: i64, is_due: bool) -> String {
        let (changes, elapsed) = (copy.changes - self.changes, self.last_poll.elapsed());
        (self.changes, self.last_poll) = (copy.changes, Instant::now());
        let revision = copy.revision();
        let behind = source_revision - revision;
        let rate = changes * 1000 / u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
        let wait = if is_due { "; waiting until nothing writes to the source" } else { "" };
        format!("revision {revision}, {behind} behind, {rate} changes a second{wait}")
    }
}
