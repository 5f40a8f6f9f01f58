//! The `life` scenario: what an operator does to a large store, one step after the other.

mod step;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Result, ensure};
use indicatif::ProgressBar;
use rustix::process::Signal;

use crate::client::admin_client::AdminClient;
use crate::client::metrics;
use crate::cluster::changes::retry;
use crate::cluster::evict;
use crate::figures::Figures;
use crate::load::large_store::LargeStore;
use crate::outcome::Outcome;
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::scenario_run::ScenarioRun;
use step::Step;

const FRESH_SNAPSHOT: &str = "snapshot save after the fill";
const RESTORE: &str = "snapshot restore";
const NEW_MEMBER: &str = "new member";
const KILL: &str = "start after a kill";
const HASH: &str = "hashkv";
const SNAPSHOT: &str = "snapshot save";
const UPGRADE: &str = "upgrade";
const BACKUP: &str = "backup";
const MOVE: &str = "move out and in";

/// The steps in their order.
pub(crate) const LOADS: [&str; 9] =
    [FRESH_SNAPSHOT, RESTORE, NEW_MEMBER, KILL, HASH, SNAPSHOT, UPGRADE, BACKUP, MOVE];

/// The manual's advice for `--memory-limit` is the sum of these. Each row of a key also counts its length.
const BASE_MEMORY_BYTES: u64 = 256 << 20;
const BYTES_PER_KEY: u64 = 100;
const BYTES_PER_LEASED_KEY: u64 = 50;
const BYTES_PER_GB: u64 = 16 << 20;

struct Life<'s> {
    run: ScenarioRun<'s>,
    program: &'s Program,
    store: LargeStore,
    /// `None` on etcd.
    memory_limit: Option<u64>,
    /// The rules that this server has broken so far.
    broken: Vec<String>,
}

/// A backup, and what a restore to one of its times must have.
struct Backup {
    archive: PathBuf,
    time: SystemTime,
    revision: i64,
}

/// Runs the scenario once. A broken rule fails it only at its end, so that all figures are logged.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let store = LargeStore { pods: config.pods.count };
    let is_ours = program.is_this_server()?;
    let advised = BASE_MEMORY_BYTES
        + store.keys() * (LargeStore::KEY_BYTES + BYTES_PER_KEY)
        + store.events() * (LargeStore::KEY_BYTES + BYTES_PER_LEASED_KEY)
        + store.value_bytes().div_ceil(1_000_000_000) * BYTES_PER_GB;
    let run = ScenarioRun::start(program, 1, config, progress).await?.with_logged_figures();
    let memory_limit = is_ours.then_some(advised);
    let mut life = Life { run, program, store, memory_limit, broken: Vec::new() };
    life.fill(progress).await?;
    if config.selects(FRESH_SNAPSHOT) || config.selects(RESTORE) {
        life.save(FRESH_SNAPSHOT).await?;
        if config.selects(RESTORE) {
            life.restore_snapshot().await?;
        } else {
            fs::remove_file(life.snapshot_file())?;
        }
    }
    life.serve().await?;
    if let Some(earlier) = config.earlier.as_deref().filter(|_| is_ours && config.selects(UPGRADE))
    {
        life.upgrade(earlier).await?;
    }
    let backup = if is_ours && config.selects(BACKUP) { Some(life.back_up().await?) } else { None };
    life.run.cluster.shrink().await?;
    if let Some(backup) = backup {
        life.restore_to_time(backup).await?;
    }
    if is_ours && config.selects(MOVE) {
        life.move_out_and_in().await?;
    }
    ensure!(life.broken.is_empty(), "{}", life.broken.join("; "));
    Ok(life.run.finish())
}

impl Life<'_> {
    async fn fill(&mut self, progress: &ProgressBar) -> Result<()> {
        if let Some(limit) = self.memory_limit {
            self.run.cluster.set_flag("memory-limit", Some(&limit.to_string()));
            self.run.cluster.restart().await?;
        }
        let step = Step::outage();
        self.run.set_message("fill");
        self.store.fill(self.first(), progress).await?;
        self.record("fill", step).await
    }

    /// The steps that both servers take while they serve.
    async fn serve(&mut self) -> Result<()> {
        let config = self.run.config;
        self.run.set_message("compression");
        let step = Step::outage();
        self.run.cluster.settle().await?;
        self.record("rest of the compression", step).await?;
        for _ in 0..if config.selects(NEW_MEMBER) { 2 } else { 0 } {
            let learner = self.run.cluster.announce_learner().await?;
            let step = self.begin(NEW_MEMBER).await?;
            self.run.cluster.join(learner).await?;
            self.record(NEW_MEMBER, step).await?;
        }
        if config.selects(KILL) {
            let (step, index) = match self.run.cluster.addresses().len() {
                1 => (Step::outage(), 0),
                _ => (self.begin(KILL).await?, self.run.cluster.follower().await?),
            };
            self.restart(index, Signal::KILL).await?;
            self.record(KILL, step).await?;
        }
        if config.selects(HASH) {
            let step = self.begin(HASH).await?;
            self.leader().await?.hash_kv().await?;
            self.record(HASH, step).await?;
        }
        if config.selects(SNAPSHOT) {
            self.save(SNAPSHOT).await?;
            fs::remove_file(self.snapshot_file())?;
        }
        Ok(())
    }

    /// Saves the leader's snapshot, to the disk of the members.
    async fn save(&mut self, name: &'static str) -> Result<()> {
        let endpoint = format!("--endpoints={}", self.run.cluster.leader_address().await?);
        let arguments = words("snapshot save", [text(&self.snapshot_file()), endpoint]);
        let mut step = self.begin(name).await?;
        step.run(&self.program.tool("etcdctl"), &arguments).await?;
        self.record(name, step).await
    }

    /// Puts all members on the earlier release, and upgrades one at a time. They then compare their data.
    async fn upgrade(&mut self, earlier: &Path) -> Result<()> {
        let members = self.run.cluster.addresses();
        ensure!(members.len() > 1, "the load {UPGRADE:?} needs the load {NEW_MEMBER:?}");
        self.restart_all(earlier).await?;
        for (index, other) in members.iter().cycle().skip(1).take(members.len()).enumerate() {
            let is_leader = self.run.cluster.leader_address().await? == members[index];
            let step = Step::under_load(&self.run.cluster, *other).await?;
            self.restart(index, Signal::TERM).await?;
            self.record_with("upgrade of a member", step, is_leader.into()).await?;
        }
        let step = self.begin("comparison").await?;
        for member in members {
            reach(member, "etcd_member_checksum_agreed", 1.0).await?;
        }
        self.record("comparison after the upgrade", step).await
    }

    /// Turns the continuous backup on, and waits for its base. Then turns it off.
    async fn back_up(&mut self) -> Result<Backup> {
        let archive = self.run.cluster.directory().join("archive");
        fs::create_dir(&archive)?;
        self.run.cluster.set_flag("backup-url", Some(&url(&archive)));
        self.restart_all(&self.program.path).await?;
        let (admin, leader) = (self.leader().await?, self.run.cluster.leader_address().await?);
        let is_restorable = |revision: i64| reach(leader, "etcd_backup_revision", revision as f64);
        let step = self.begin(BACKUP).await?;
        is_restorable(admin.revision().await?).await?;
        self.record("base of the backup", step).await?;
        let backup = Backup { archive, revision: admin.revision().await?, time: SystemTime::now() };
        admin.put("after the time", "").await?;
        is_restorable(admin.revision().await?).await?;
        self.run.cluster.set_flag("backup-url", None);
        self.restart_all(&self.program.path).await?;
        Ok(backup)
    }

    /// Replaces the lone member's data. The later steps work on the restored ones.
    async fn restore_snapshot(&mut self) -> Result<()> {
        let file = self.snapshot_file();
        self.run.cluster.stop_member(0, Signal::KILL)?;
        fs::remove_dir_all(self.run.cluster.data_dir())?;
        evict(&file)?;
        let mut step = self.restore(words("snapshot restore", [text(&file)])).await?;
        step.pause(|| fs::remove_file(&file))?;
        self.run.cluster.start_members([0], &self.program.path).await?;
        self.record(RESTORE, step).await?;
        self.remove_kept_data()
    }

    /// Afterwards the lone member has its own data again, which are compressed and so leave room for the move.
    async fn restore_to_time(&mut self, Backup { archive, time, revision }: Backup) -> Result<()> {
        let data = self.run.cluster.data_dir().to_owned();
        let own_data = data.with_extension("own");
        self.run.cluster.stop_member(0, Signal::TERM)?;
        fs::rename(&data, &own_data)?;
        evict(&archive)?;
        let time = format!("--to-time={}", humantime::format_rfc3339_micros(time));
        let arguments = words("backup restore --bump-revision=0", [url(&archive), time]);
        let step = self.restore(arguments).await?;
        self.run.cluster.start_members([0], &self.program.path).await?;
        self.record("restore to a time", step).await?;
        let restored = self.leader().await?.revision().await?;
        ensure!(restored == revision, "the restore has revision {restored}, not {revision}");
        self.run.cluster.stop_member(0, Signal::KILL)?;
        [&data, &archive].into_iter().try_for_each(fs::remove_dir_all)?;
        fs::rename(&own_data, &data)?;
        self.run.cluster.start_members([0], &self.program.path).await
    }

    /// Lets etcdutl write the data of the lone member, which has none.
    async fn restore(&mut self, mut arguments: Vec<String>) -> Result<Step> {
        self.run.set_message("restore");
        arguments.extend(self.run.cluster.restore_flags()?);
        let mut step = Step::outage();
        step.run(&self.program.tool("etcdutl"), &arguments).await?;
        Ok(step)
    }

    /// Converts the lone member's data for etcd, starts etcd on them if there is one, and imports them again.
    async fn move_out_and_in(&mut self) -> Result<()> {
        self.run.set_message("rollback");
        self.run.cluster.stop_member(0, Signal::TERM)?;
        let mut step = Step::outage();
        let arguments =
            words("rollback --target-version=3.7 --data-dir", [text(self.run.cluster.data_dir())]);
        step.run(&self.program.tool("etcdutl"), &arguments).await?;
        let figures = step.finish(&self.run.cluster).await?;
        self.judge("rollback", figures, 0);
        self.remove_kept_data()?;
        if let Some(etcd) = &self.run.config.etcd {
            self.run.cluster.set_flag("memory-limit", None);
            let step = Step::outage();
            self.run.cluster.start_members([0], etcd).await?;
            let figures = step.finish(&self.run.cluster).await?;
            self.run.record("start of etcd after the rollback", figures);
            self.check_keys().await?;
            self.run.cluster.stop_member(0, Signal::TERM)?;
            let limit = self.memory_limit.map(|bytes| bytes.to_string());
            self.run.cluster.set_flag("memory-limit", limit.as_deref());
        }
        self.run.set_message("move in");
        let step = Step::outage();
        self.run.cluster.start_members([0], &self.program.path).await?;
        self.record("move in", step).await?;
        self.remove_kept_data()
    }

    /// Removes the earlier data that a conversion has kept in the lone member's directory, such as `snap.etcd`.
    fn remove_kept_data(&self) -> Result<()> {
        for entry in fs::read_dir(self.run.cluster.data_dir().join("member"))? {
            let path = entry?.path();
            if path.is_dir() && path.extension().is_some() {
                fs::remove_dir_all(path)?;
            }
        }
        Ok(())
    }

    async fn restart(&mut self, index: usize, signal: Signal) -> Result<()> {
        self.run.cluster.stop_member(index, signal)?;
        self.run.cluster.start_members([index], &self.program.path).await
    }

    async fn restart_all(&mut self, program: &Path) -> Result<()> {
        let all = 0..self.run.cluster.addresses().len();
        all.clone().try_for_each(|index| self.run.cluster.stop_member(index, Signal::TERM))?;
        self.run.cluster.start_members(all, program).await
    }

    /// Begins a step with the light load on the leader.
    async fn begin(&self, name: &'static str) -> Result<Step> {
        self.run.set_message(name);
        Step::under_load(&self.run.cluster, self.run.cluster.leader_address().await?).await
    }

    async fn record(&mut self, name: &str, step: Step) -> Result<()> {
        self.record_with(name, step, 0).await
    }

    /// Ends a step in which a leader has handed over that often.
    async fn record_with(&mut self, name: &str, step: Step, handovers: u8) -> Result<()> {
        let figures = step.finish(&self.run.cluster).await?;
        self.judge(name, figures, handovers);
        self.check_keys().await
    }

    fn judge(&mut self, name: &str, figures: Figures, handovers: u8) {
        if let Some(limit) = self.memory_limit {
            let broken = step::broken_rules(&figures, limit, handovers);
            self.broken.extend(broken.into_iter().map(|rule| format!("{name}: {rule}")));
        }
        self.run.record(name, figures);
    }

    async fn check_keys(&self) -> Result<()> {
        for member in self.run.cluster.addresses() {
            let (found, written) = (LargeStore::count(member).await?, self.store.keys());
            ensure!(found == written, "a member has {found} of {written} keys");
        }
        Ok(())
    }

    fn first(&self) -> SocketAddr {
        self.run.cluster.addresses()[0]
    }

    async fn leader(&self) -> Result<AdminClient> {
        AdminClient::new(self.run.cluster.leader_address().await?)
    }

    fn snapshot_file(&self) -> PathBuf {
        self.run.cluster.directory().join("snapshot.db")
    }
}

/// Waits until a metric of the member has at least this value.
async fn reach(member: SocketAddr, metric: &str, least: f64) -> Result<()> {
    retry(async || {
        let value = metrics::read(member, metric).await?;
        ensure!(value >= least, "{metric} is {value}, and does not reach {least}");
        Ok(())
    })
    .await
}

fn words<const N: usize>(command: &str, more: [String; N]) -> Vec<String> {
    command.split(' ').map(str::to_owned).chain(more).collect()
}

fn url(directory: &Path) -> String {
    format!("file://{}", directory.display())
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
