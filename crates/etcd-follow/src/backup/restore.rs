//! Restores a state of an archive, for a new cluster or as a snapshot file.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use etcd_backup::{
    Archive, Moment, Origin, Sink, Target, Timeline, TimelineEnd, TimelineId, format_time, replay,
};
use etcd_input::quote;
use etcd_migration::{AuthTables, Bootstrap, bump_state};
use etcd_mvcc::Replica;
use etcd_proto::backuppb::Record;
use etcd_proto::leasepb::Lease;
use etcd_recovery::{AuthState, DataCopy, Options, Plan, Situation, has_later_writes};
use etcd_storage::{Batch, Storage, Table};
use prost::Message as _;
use tokio::time::sleep;

use crate::backup::compaction::remove_compacted;
use crate::backup::error::BackupError;
use crate::backup::newest_users::{NewestUsers, add_record};
use crate::backup::timeline_choice;
use crate::cluster::ClusterPlan;
use crate::output_dir::OutputDir;
use crate::progress::Progress;
use crate::{Error, NewCluster};

const BATCH_BYTES: usize = 4 << 20;
/// An idle cluster writes a heartbeat every minute.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const OLD_USERS: &str =
    "For the users, roles and authentication of the restored state, give --old-users";

/// The options of [`restore`].
#[derive(Debug, Clone)]
pub struct RestoreOptions {
    /// Needed if more than one timeline may be meant.
    pub timeline: Option<TimelineId>,
    /// The state to restore.
    pub target: Target,
    /// The other options, and the copies outside the archive.
    pub situation: Situation,
    /// The members of the new cluster.
    pub cluster: NewCluster,
    /// What is written.
    pub output: RestoreOutput,
}

/// What [`restore`] writes.
#[derive(Debug, Clone)]
pub enum RestoreOutput {
    /// Everything is read and checked, and nothing is written.
    Nothing,
    /// Data directories of this server, as [`follow`](crate::follow) makes them.
    DataDir {
        /// It must be empty or missing.
        data_dir: PathBuf,
        /// For the log of the only local member.
        wal_dir: Option<PathBuf>,
    },
    /// A new snapshot file, which etcd reads too.
    Snapshot(PathBuf),
}

/// The result of [`restore`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Restored {
    /// The state that was restored.
    pub moment: Moment,
    /// What was made of it.
    pub plan: Plan,
    /// The data directories, or the snapshot file.
    pub paths: Vec<PathBuf>,
}

/// Restores a state of an archive, and shows its progress on stderr. It blocks on the disk.
///
/// # Errors
/// The archive lacks the state, the plan is a refusal, the output is in the way, or I/O fails. No server starts on a data
/// directory that is left incomplete, and the next call takes it over.
pub async fn restore(archive: &Archive, options: &RestoreOptions) -> Result<Restored, BackupError> {
    let progress = Progress::new();
    // Wrong flags fail before the archive is read.
    if let RestoreOutput::DataDir { data_dir, .. } = &options.output {
        options.cluster.plan(data_dir)?;
    }
    let timelines = describe_once_confirmed(archive, options, &progress).await?;
    let candidates = timeline_choice::candidates(&timelines, options.target);
    let replays = etcd_backup::plans(archive, candidates, options.target).await?;
    let complete = format_time(replays[0].timeline().complete_micros);
    progress.print(&format!("the backup is complete until {complete}"));
    if replays[0].is_doubtful() && !options.situation.options.accepts_doubtful {
        return Err(refusal(
            "this state is doubtful: it may come from a member whose data the cluster has outvoted. \
             `etcdutl backup describe` says which states are not. To restore it all the same, give \
             --accept-doubtful",
        ));
    }
    let mut situation = options.situation.clone();
    add_timelines(archive, replays[0].timeline(), &mut situation, &progress).await?;
    let restore = Restore { archive, options, situation, replays, progress };
    let (state, paths) = match &options.output {
        RestoreOutput::Nothing => (restore.read(None).await?.0, Vec::new()),
        RestoreOutput::Snapshot(path) => (restore.to_snapshot(path).await?, vec![path.clone()]),
        RestoreOutput::DataDir { data_dir, wal_dir } => {
            let plan = options.cluster.plan(data_dir)?;
            plan.check_wal_dir(wal_dir.as_deref())?;
            let output_dir = OutputDir::lock(data_dir, wal_dir.as_deref())?;
            let state = restore.to_data_dirs(&plan, &output_dir, wal_dir.clone()).await;
            let state = state.inspect_err(|_| drop(output_dir.clear()))?;
            (state, plan.local_members.into_iter().map(|member| member.data_dir).collect())
        }
    };
    Ok(Restored { moment: state.moment, plan: state.plan, paths })
}

fn refusal(reason: impl Into<String>) -> BackupError {
    etcd_backup::Error::NotRestorable(reason.into()).into()
}

/// Adds the ends of all timelines to the situation, and warns of those that have more than the `chosen` one.
async fn add_timelines(
    archive: &Archive,
    chosen: &Timeline,
    situation: &mut Situation,
    progress: &Progress,
) -> Result<(), etcd_backup::Error> {
    let Options { timeline, bump, .. } = &situation.options;
    let (ends, unreadable) = match (timeline, bump) {
        (Some(_), Some(0)) => return Ok(()),
        (Some(_), Some(_)) => TimelineEnd::all(archive).await.unwrap_or_else(|error| {
            progress.print(&format!("the other timelines are not compared: {error}"));
            Default::default()
        }),
        _ => TimelineEnd::all(archive).await?,
    };
    warn_of_longer_timelines(&ends, chosen, progress);
    for end in &unreadable {
        progress.print(&format!("{end}; it is not compared"));
        // A timeline that was restored from another one has revisions with at least as many digits.
        let has_successor = ends.iter().filter_map(|it| it.origin).any(|it| it.timeline == end.id);
        situation
            .unreadable
            .extend((end.id != chosen.id && !has_successor).then(|| end.to_string()));
    }
    situation.others.extend(ends.iter().map(|end| DataCopy {
        revision: end.moment.revision,
        written_micros: Some(end.complete_micros),
        ..DataCopy::default()
    }));
    Ok(())
}

/// Warns if another timeline of this cluster has later revisions. That happens after
/// `--force-new-cluster` on an outdated copy.
fn warn_of_longer_timelines(all: &[TimelineEnd], chosen: &Timeline, progress: &Progress) {
    let (index, own) = chosen.end().map_or((0, 0), |end| (end.index, end.revision));
    let others = all.iter().filter(|it| it.cluster_id == chosen.cluster_id && it.id != chosen.id);
    for TimelineEnd { id, moment: end, .. } in others {
        if has_later_writes((end.index, end.revision), (index, own)) {
            progress.print(&format!(
                "timeline {id} of the same cluster has more: it reaches {end}, and this one revision {own}"
            ));
        }
    }
}

/// Describes the archive. If a live timeline has yet to confirm the wanted time, waits for that.
async fn describe_once_confirmed(
    archive: &Archive,
    options: &RestoreOptions,
    progress: &Progress,
) -> Result<Vec<Timeline>, BackupError> {
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    loop {
        let timelines = Timeline::describe(archive, options.timeline).await?;
        match (&timelines[..], options.target) {
            ([only], Target::Time(time))
                if only.complete_micros < time && only.is_live() && Instant::now() < deadline =>
            {
                let complete = format_time(only.complete_micros);
                progress.show(format!(
                    "the backup is complete until {complete}: waiting for the cluster's next heartbeat"
                ));
                sleep(POLL_INTERVAL).await;
            }
            _ => return Ok(timelines),
        }
    }
}

/// What a restore has read, beside the keys and leases.
struct State {
    moment: Moment,
    users: AuthTables,
    plan: Plan,
}

struct Restore<'r> {
    archive: &'r Archive,
    options: &'r RestoreOptions,
    /// That of the options, with the ends of all timelines.
    situation: Situation,
    /// The ways to the state, each from another base.
    replays: Vec<etcd_backup::Plan<'r>>,
    progress: Progress,
}

impl Restore<'_> {
    async fn to_data_dirs(
        &self,
        plan: &ClusterPlan,
        output_dir: &OutputDir,
        wal_dir: Option<PathBuf>,
    ) -> Result<State, BackupError> {
        let ClusterPlan { cluster, members, local_members } = plan;
        for member in local_members {
            Bootstrap::reserve(&member.data_dir).map_err(Error::from)?;
        }
        let (state, mut bootstrap, leases) = self.build(&output_dir.unfinished()).await?;
        let mut batch = Batch::new();
        Origin::new(self.replays[0].timeline().id, state.moment.revision).save(&mut batch);
        bootstrap.storage().commit(batch).map_err(Error::from)?;
        bootstrap.prepare().map_err(Error::from)?;
        let bootstrap = bootstrap.with_wal_dir(wal_dir);
        bootstrap.finish(*cluster, members, &leases, local_members).map_err(Error::from)?;
        Ok(state)
    }

    async fn to_snapshot(&self, path: &Path) -> Result<State, BackupError> {
        if path.exists() {
            return Err(
                Error::Options(format!("{} exists: name a new file", path.display())).into()
            );
        }
        let members = self.options.cluster.plan(path)?.members;
        let parent = std::path::absolute(path).map_err(Error::io(path))?.with_file_name("");
        let scratch = tempfile::TempDir::with_prefix_in("restore.", parent);
        let scratch = scratch.map_err(Error::io(path))?;
        let (state, bootstrap, leases) = self.build(&scratch.path().join("copy")).await?;
        self.progress.show("writing the snapshot".to_owned());
        bootstrap.finish_snapshot(&members, &leases, path).map_err(Error::from)?;
        Ok(state)
    }

    async fn build(&self, path: &Path) -> Result<(State, Bootstrap, Vec<Lease>), BackupError> {
        let (state, bootstrap) = self.read(Some(path)).await?;
        let bootstrap = bootstrap.expect("there is a directory");
        self.progress.show("removing compacted revisions".to_owned());
        let leases = self.settle(bootstrap.storage(), &state)?;
        Ok((state, bootstrap, leases))
    }

    /// Replays from the first base that is whole, into a new state in `directory`.
    async fn read(
        &self,
        directory: Option<&Path>,
    ) -> Result<(State, Option<Bootstrap>), BackupError> {
        for plan in &self.replays {
            self.progress.print(&format!("reading the base at {}", plan.base()));
            let bootstrap = directory.map(Bootstrap::empty).transpose().map_err(Error::from)?;
            let mut writer = StateWriter {
                storage: bootstrap.as_ref().map(Bootstrap::storage),
                batch: Batch::new(),
                batch_bytes: 0,
                progress: &self.progress,
                base_bytes: plan.base_bytes(),
                read_bytes: 0,
                revision: 0,
                users: AuthTables::default(),
                loses_authentication: false,
            };
            match replay(self.archive, *plan, &mut writer).await {
                Err(error) if error.is_damage() => self.progress.print(&error.to_string()),
                moment => {
                    let moment = writer.commit().and(moment)?;
                    let StateWriter { users, loses_authentication, .. } = writer;
                    let was_closed = loses_authentication || users.state().is_enabled;
                    let (users_index, users) = self.later_users(moment, users).await?;
                    let copy = self.replays[0].timeline().copy_at(moment);
                    let source = DataCopy { users_index, auth: users.state(), ..copy };
                    let auth = AuthState { is_enabled: was_closed, ..AuthState::default() };
                    let plan = self.plan(source, auth)?;
                    return Ok((State { moment, users, plan }, bootstrap));
                }
            }
        }
        Err(refusal(
            "every base before this state is damaged: `etcdutl backup verify` says what is restorable",
        ))
    }

    /// The users for the state at `moment`, whose own are `old`, with the entry after which they are taken. By default
    /// they are the newest that can be read, and authentication is on if it is on in either state.
    async fn later_users(
        &self,
        moment: Moment,
        old: AuthTables,
    ) -> Result<(u64, AuthTables), BackupError> {
        let target = self.options.target;
        // A revision may lie in the middle of an entry.
        let first_index = moment.index + u64::from(!matches!(target, Target::Revision(_)));
        let Restore { archive, progress, .. } = self;
        let search =
            NewestUsers { archive, timeline: self.replays[0].timeline(), first_index, progress };
        let found = match self.options.situation.options {
            // All hosts must get the users that the first one has named.
            Options { users_index: Some(index), .. } => search.at(index).await,
            Options { wants_old_users: false, .. } if target != Target::Latest => {
                search.find().await
            }
            _ => Ok(None),
        };
        let found = found.map_err(|error| {
            refusal(format!("the newest users and roles cannot be read: {error}\n{OLD_USERS}"))
        })?;
        let Some((users_index, mut users)) = found else {
            return Ok((first_index.saturating_sub(1), old));
        };
        if old.state().is_enabled {
            users.enable();
        }
        if users != old {
            progress.print(&format!(
                "users, roles or limits have changed since this state, and the restore takes the newest. {OLD_USERS}"
            ));
        }
        Ok((users_index, users))
    }

    /// Adds what the replay has shown to the situation. `auth` says whether the restored or the latest state is closed:
    /// the source is open all the same if the newest users cannot be read, or have no root.
    fn plan(&self, source: DataCopy, auth: AuthState) -> Result<Plan, BackupError> {
        let mut situation = self.situation.clone();
        let name = source.name.clone();
        situation.others.push(DataCopy { name, auth, ..DataCopy::default() });
        Ok(etcd_recovery::plan(source, &situation)?)
    }

    /// Writes the users, bumps the revision, and compacts, so that the new cluster starts within its quota. Returns the
    /// leases, each with its full time to live.
    fn settle(&self, storage: &Storage, state: &State) -> Result<Vec<Lease>, Error> {
        let moment = state.moment;
        let found = Replica::load(storage)?.last.main;
        if found != moment.revision {
            return Err(Error::Outdated(format!("the state at {moment} has revision {found}")));
        }
        let closed = state.users.save(storage)?;
        if let Some(first) = closed.first() {
            self.progress.print(&format!(
                "{} of the keyspaces, first {}, will be closed, since this state is from within their restore, or \
                 from before them. Once the cluster runs, `etcdctl doctor` says what to do",
                closed.len(), quote(first)
            ));
        }
        if state.plan.bump > 0 {
            bump_state(storage, state.plan.revision())?;
        }
        remove_compacted(storage)?;
        let mut leases = Vec::new();
        storage.scan(Table::Lease, &[]..&[], |_, row| {
            leases.extend(Lease::decode(row).map(|lease| Lease { remaining_ttl: 0, ..lease }));
            ControlFlow::Continue(())
        })?;
        Ok(leases)
    }
}

/// Writes records to a state, if there is one, and shows the progress.
struct StateWriter<'w> {
    storage: Option<&'w Storage>,
    batch: Batch,
    batch_bytes: usize,
    progress: &'w Progress,
    base_bytes: u64,
    read_bytes: u64,
    revision: i64,
    users: AuthTables,
    /// Whether authentication is off in this state, and on in the latest one.
    loses_authentication: bool,
}

impl StateWriter<'_> {
    fn commit(&mut self) -> Result<(), etcd_backup::Error> {
        let batch = std::mem::replace(&mut self.batch, Batch::with_capacity(2 * BATCH_BYTES));
        self.batch_bytes = 0;
        if let Some(storage) = self.storage {
            storage.commit(batch)?;
            // Index finished files now, while they are still in the page cache.
            etcd_mvcc::write_indexes(storage)?;
        }
        Ok(())
    }
}

impl Sink for StateWriter<'_> {
    fn record(&mut self, record: &Record, value: &[u8]) -> Result<(), etcd_backup::Error> {
        etcd_journal::restore_record(record, value, &mut self.batch)?;
        add_record(&mut self.users, record, value);
        self.revision = self.revision.max(record.revision);
        self.batch_bytes += size_of::<Record>() + value.len();
        if self.batch_bytes >= BATCH_BYTES { self.commit() } else { Ok(()) }
    }

    fn fetched(&mut self, bytes: u64) {
        self.read_bytes += bytes;
        self.progress.show(match self.read_bytes <= self.base_bytes {
            true => format!("base: {} of {} MiB", self.read_bytes >> 20, self.base_bytes >> 20),
            false => format!("changes: at revision {}", self.revision),
        });
    }

    fn loses_authentication(&mut self) {
        self.loses_authentication = true;
    }
}
