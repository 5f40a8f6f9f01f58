//! One run: starts the cluster and the clients, injects the faults, and calls the checkers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::builder::RangedU64ValueParser;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use super::backup::BackupCheck;
use super::defect::Defect;
use super::fault::Fault;
use super::history::{Operation, Request, Response};
use super::kv_client::{self, KvClient};
use super::nemesis::Nemesis;
use super::operator::Operator;
use super::proxy::Proxy;
use super::violation::Violation;
use super::watch_client::{self, Progress};
use super::{doctor, final_state, lease_client, linearizability};
use crate::process::server_is_ours;
use crate::{Latencies, Resources, growth};

/// Clients of a single member give up soon, so that they notice when it serves again.
const SHORT_TIMEOUT: Duration = Duration::from_millis(250);
/// Clients of all members outwait elections, so that they get the responses of deposed leaders.
const LONG_TIMEOUT: Duration = Duration::from_secs(4);

/// What happens in a run.
#[derive(Debug, Clone, clap::Parser)]
pub struct Options {
    /// Decides the faults, their targets and durations, and the requests; random by default.
    #[arg(long, default_value_t = rand::random(), hide_default_value = true)]
    pub seed: u64,
    /// The number of members, from 1 to 7.
    #[arg(long, default_value_t = 3, value_parser = RangedU64ValueParser::<usize>::from(1..=7))]
    pub members: usize,
    /// The number of read replicas beside them, up to 10. They get clients and faults too, but rule out operators' acts.
    #[arg(long, default_value_t = 0, value_parser = RangedU64ValueParser::<usize>::from(0..=10))]
    pub replicas: usize,
    /// Starts one member, and adds the others one at a time under load, as kubeadm does.
    #[arg(long)]
    pub grown: bool,
    /// The kinds of faults, separated by commas; all by default, but operators' acts only if all
    /// members run this release. Those that need more members are skipped.
    #[arg(long, value_delimiter = ',')]
    pub faults: Vec<Fault>,
    /// How often each kind happens.
    #[arg(long, default_value_t = 1)]
    pub rounds: usize,
    /// The share of faults that hit the leader, in percent.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(..=100))]
    pub leader_percent: u32,
    /// Members take a snapshot after this many entries, and keep a tenth of them. With a large number,
    /// a wiped member replays the whole log.
    #[arg(long, default_value_t = 100)]
    pub snapshot_count: u32,
    /// The duration of each fault; up to three seconds at random by default.
    #[arg(long)]
    pub fault_ms: Option<u64>,
    /// The mean pause between the requests of each client. There are two for each member, at least six.
    #[arg(long, default_value_t = 20)]
    pub pause_ms: u64,
    /// Backs up to a failing S3 server, and checks up to this many restores.
    #[arg(long, default_value_t = 0, conflicts_with_all = ["first_member", "upgrade_from"])]
    pub restores: usize,
    /// Plants a defect, which the run should find.
    #[arg(long)]
    pub defect: Option<Defect>,
    /// Another server program for the first member, such as an earlier release.
    #[arg(long)]
    pub first_member: Option<PathBuf>,
    /// All members start with this program. Rolling restarts upgrade and roll back in turns.
    #[arg(long, conflicts_with = "first_member")]
    pub upgrade_from: Option<PathBuf>,
}

/// For each time that a fault happened, the longest time without a success through any member.
#[derive(Debug, Default)]
struct Gaps {
    /// Without a write.
    writes: Latencies,
    /// Without a linearizable read.
    reads: Latencies,
}

/// What a run without a violation has checked.
#[derive(Debug)]
pub struct Report {
    /// Puts, deletes, txns and ranges.
    pub operations: usize,
    /// Those of them that failed or timed out.
    pub unanswered: usize,
    /// Leases that were granted.
    pub leases: usize,
    /// Locks that were granted.
    pub locks: usize,
}

/// Runs a cluster through the faults. `print` gets a description of each one before it happens,
/// and the gaps before the checkers run.
///
/// # Errors
///
/// The first violation. The members' logs and disks are kept, unless a defect was planted.
///
/// # Panics
///
/// Without root's rights.
pub fn run(options: &Options, print: impl Fn(String)) -> Result<Report, Violation> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let mut plan = kinds_of_faults(options, &print).repeat(options.rounds);
    plan.shuffle(&mut random);
    let mut nemesis = Nemesis::new(
        options.members + options.replicas,
        options.snapshot_count,
        &plan,
        options.defect,
    );
    if options.replicas > 0 {
        for (at, member) in nemesis.cluster.members.iter_mut().enumerate() {
            member.set_flag("--max-learners", &(options.replicas + 1).to_string());
            if at >= options.members {
                member.set_flag("--read-replica", "true");
            }
        }
    }
    nemesis.cluster.members[0].program.clone_from(&options.first_member);
    nemesis.earlier_release.clone_from(&options.upgrade_from);
    (0..options.members).for_each(|member| nemesis.switch_release(member));
    let backup = (options.restores > 0).then(|| BackupCheck::start(&mut nemesis));
    growth::found(&mut nemesis.cluster, if options.grown { 1 } else { options.members });
    run_plan(&mut nemesis, backup, &plan, options, &mut random, print).map_err(|mut violation| {
        if options.defect.is_none() {
            nemesis.cluster.home.disable_cleanup(true);
            let (seed, home) = (options.seed, nemesis.cluster.home.path().display());
            violation.evidence += &format!("; seed {seed}, logs and disks in {home}");
        }
        violation
    })
}

fn kinds_of_faults(options: &Options, print: impl Fn(String)) -> Vec<Fault> {
    let mut faults = options.faults.clone();
    if faults.is_empty() {
        let is_this_release =
            server_is_ours() && options.first_member.is_none() && options.upgrade_from.is_none();
        let all = <Fault as clap::ValueEnum>::value_variants().iter();
        faults.extend(all.filter(|fault| is_this_release || !fault.is_operator_act()));
    }
    let (possible, skipped): (Vec<_>, Vec<_>) = faults.into_iter().partition(|fault| {
        fault.min_members() <= options.members
            && (options.replicas == 0 || !fault.is_operator_act())
    });
    if !skipped.is_empty() {
        print(format!("skipped, since they need more members or no replicas: {skipped:?}"));
    }
    possible
}

fn run_plan(
    nemesis: &mut Nemesis,
    mut backup: Option<BackupCheck>,
    plan: &[Fault],
    options: &Options,
    random: &mut StdRng,
    print: impl Fn(String),
) -> Result<Report, Violation> {
    // Its thread inherits the network namespace from which clients reach all members.
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.expect("a runtime");
    let (clients, compactor) = runtime.block_on(async { start_clients(nemesis, options, random) });
    if options.grown || options.replicas > 0 {
        // A member that replays a long log passes through these entries of a cluster of one.
        nemesis.wait_for_revisions(i64::from(options.snapshot_count / 10))?;
        growth::add_stopped(&mut nemesis.cluster, 0);
    }
    nemesis.recover()?;
    backup.iter_mut().for_each(|backup| backup.start_sampling(nemesis));
    let before = Resources::of(nemesis.cluster.members[nemesis.leader()?].process());
    let mut gaps = BTreeMap::<Fault, Gaps>::new();
    let size = nemesis.cluster.members.len();
    for (number, &fault) in (1..).zip(plan) {
        let hits_leader = random.random_ratio(options.leader_percent, 100) || size == 1;
        let offset = if hits_leader { 0 } else { random.random_range(1..size) };
        let target = (nemesis.leader()? + offset) % size;
        let duration =
            Duration::from_millis(options.fault_ms.unwrap_or(random.random_range(0..3000)));
        let role = if hits_leader { "leader" } else { "follower" };
        print(format!("{number}/{}: {fault:?}, {role} m{}, {duration:?}", plan.len(), target + 1));
        let (start, first) = (Instant::now(), nemesis.history.lock().operations.len());
        if fault.is_operator_act() {
            Operator { nemesis, target, duration }.act(fault)?;
        } else {
            nemesis.inject(fault, target, duration, random)?;
        }
        gaps.entry(fault).or_default().add(start, &nemesis.history.lock().operations[first..]);
        // The checkers must find a planted defect by themselves.
        if options.defect.is_none() {
            doctor::consult(&nemesis.cluster)?;
        }
    }
    for (fault, Gaps { writes, reads }) in gaps {
        print(format!("{fault:?}: without a write {writes}; without a read {reads}"));
    }
    nemesis.history.lock().is_closed = true;
    drop(compactor);
    runtime.block_on(clients.join_all());
    backup.iter_mut().try_for_each(|backup| backup.stop_sampling(nemesis))?;

    // A lost write also breaks the agreement, but the history says more about it.
    let agreement = final_state::check_agreement(nemesis);
    let history = nemesis.history.lock();
    history.violation.clone().map_or(Ok(()), Err)?;
    linearizability::check(&history.operations, &history.events)?;
    lease_client::check_lifetimes(&history)?;
    if history.pushes > 0 {
        print(format!("pushed progress: {} notifications checked", history.pushes));
    }
    let report = Report {
        operations: history.operations.len(),
        unanswered: history.operations.iter().filter(|it| it.response.is_none()).count(),
        leases: history.leases.len(),
        locks: history.locks,
    };
    drop(history);
    agreement?;
    final_state::check_resources(nemesis, before)?;
    if let Some(backup) = backup {
        print(backup.check(nemesis, options.restores, random)?);
    }
    Ok(report)
}

/// Returns the clients that stop when the history is closed, and the compactor. Watchers run until
/// the runtime is dropped.
fn start_clients(
    nemesis: &Nemesis,
    options: &Options,
    random: &mut StdRng,
) -> (JoinSet<()>, JoinSet<()>) {
    let urls = nemesis.cluster.client_urls();
    let all = urls.iter().enumerate().map(|(member, url)| Proxy::new(member, url, options.defect));
    let mut all: Vec<Proxy> = all.collect();
    let history = || nemesis.history.clone();
    let pause = Duration::from_millis(options.pause_ms);
    let (mut clients, mut compactor) = (JoinSet::new(), JoinSet::new());
    let kinds = [Progress::Requested, Progress::Requested, Progress::NotRequested];
    for progress in kinds.into_iter().cycle().take(urls.len().max(kinds.len())) {
        let one = vec![all[0].clone()];
        for (members, timeout) in [(one.clone(), SHORT_TIMEOUT), (all.clone(), LONG_TIMEOUT)] {
            let (id, random) = (clients.len(), StdRng::from_rng(random));
            clients.spawn(KvClient { id, members, timeout, pause, random }.run(history()));
        }
        clients.spawn(lease_client::run(all.clone(), history()));
        tokio::spawn(watch_client::run(one, progress, history()));
        all.rotate_left(1);
    }
    tokio::spawn(watch_client::run(all.clone(), Progress::Requested, history()));
    // It cannot tell a repeated event from early progress, so it would misname a planted defect.
    if options.defect.is_none() {
        tokio::spawn(watch_client::run(all.clone(), Progress::RequestedWithoutPuts, history()));
    }
    compactor.spawn(kv_client::compact(all, history()));
    (clients, compactor)
}

impl Gaps {
    /// Adds the gaps between `start` and now.
    fn add(&mut self, start: Instant, operations: &[Operation]) {
        let longest = |counts: fn(&Request, &Response) -> bool| {
            let responses = operations.iter().filter_map(|it| Some((it, it.response.as_ref()?)));
            let successes = responses.filter(|(it, response)| counts(&it.request, response));
            let mut times = vec![start];
            times.extend(successes.map(|(_, response)| response.received).chain([Instant::now()]));
            times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
        };
        self.writes.add(longest(|_, response| response.has_written));
        self.reads.add(longest(|it, _| matches!(it, Request::Range { is_serializable: false })));
    }
}
