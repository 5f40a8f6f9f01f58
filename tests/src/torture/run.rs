//! One run: starts the cluster and the clients, injects the faults, and calls the checkers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;
use tokio::runtime::Builder;

use super::backup::BackupCheck;
use super::fault::Fault;
use super::gaps::Gaps;
use super::nemesis::Nemesis;
use super::operator::Operator;
use super::recovery::Recovery;
use super::violation::Violation;
use super::workload::{self, Workload};
use super::{crashes, disk_faults, doctor, final_state};
use crate::process::is_simulated;
use crate::{Resources, growth};

/// Starting etcdctl takes as much processor time as a simulated second, so not each fault is followed by the doctor.
const SIMULATED_FAULTS_PER_DOCTOR: usize = 8;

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
    /// Faults that have happened.
    pub faults: usize,
}

/// One run of a plan, on real or simulated machines.
pub(crate) struct Run<'r> {
    nemesis: &'r mut Nemesis,
    random: &'r mut StdRng,
    print: &'r dyn Fn(String),
    backup: Option<BackupCheck>,
    /// How many faults have begun.
    faults: usize,
}

impl<'r> Run<'r> {
    /// Starts the founders of the cluster. `print` gets a description of each fault before it happens, and the gaps
    /// before the checkers run.
    pub(crate) fn start(
        nemesis: &'r mut Nemesis,
        random: &'r mut StdRng,
        print: &'r dyn Fn(String),
    ) -> Run<'r> {
        let backup = (nemesis.plan.restores > 0).then(|| BackupCheck::start(nemesis, random));
        growth::found(&mut nemesis.cluster, nemesis.plan.founders);
        Run { nemesis, random, print, backup, faults: 0 }
    }

    /// Runs the clients through the faults, and returns the first violation.
    pub(crate) fn finish(mut self, workload: &Workload) -> Result<Report, Violation> {
        // Its thread inherits the network namespace from which clients reach all members.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let clients = workload.start(self.nemesis, &runtime, self.random);
        self.grow()?;
        self.backup.iter_mut().try_for_each(|backup| backup.wait_for_first_upload(self.nemesis))?;
        let resources = self.resources_of_leader()?;
        self.inject_all()?;
        self.nemesis.machines.calm_down();
        self.nemesis.history.lock().is_closed = true;
        clients.stop(&runtime);
        self.check(resources)
    }

    /// Adds the members that are no founders.
    fn grow(&mut self) -> Result<(), Violation> {
        if self.nemesis.plan.founders < self.nemesis.cluster.members.len() {
            // A member that replays a long log passes through these entries of a smaller cluster.
            self.nemesis.wait_for_revisions(i64::from(self.nemesis.plan.snapshot_count / 10))?;
            growth::add_stopped(&mut self.nemesis.cluster, 0);
        }
        self.nemesis.recover()
    }

    /// `None` in the simulation, where `/proc` is constant.
    fn resources_of_leader(&self) -> Result<Option<Resources>, Violation> {
        let leader = &self.nemesis.cluster.members[self.nemesis.leader()?];
        Ok((!is_simulated()).then(|| Resources::of(leader.process())))
    }

    fn inject_all(&mut self) -> Result<(), Violation> {
        let plan = self.nemesis.plan.clone();
        let end = plan.time_limit.map(|limit| Instant::now() + limit);
        let mut gaps = BTreeMap::<Fault, Gaps>::new();
        for &fault in &plan.faults {
            let is_late = end.is_some_and(|end| Instant::now() >= end);
            if is_late && gaps.contains_key(&fault) {
                continue;
            }
            self.nemesis.machines.vary(self.random);
            let calm = Duration::from_millis(self.random.random_range(plan.calm_ms.clone()));
            std::thread::sleep(calm);
            self.backup.iter_mut().try_for_each(|backup| backup.before_fault(self.nemesis))?;
            let start = Instant::now();
            let first = self.nemesis.history.lock().operations.len();
            self.inject(fault)?;
            gaps.entry(fault)
                .or_default()
                .add(start, &self.nemesis.history.lock().operations[first..]);
            self.after_fault()?;
        }
        // Simulated clients pause between their bursts, so their gaps say nothing about the cluster.
        if !is_simulated() {
            gaps.iter().for_each(|(fault, gaps)| (self.print)(format!("{fault:?}: {gaps}")));
        }
        Ok(())
    }

    /// Draws the target and the duration of a fault, and lets it happen and heal.
    fn inject(&mut self, fault: Fault) -> Result<(), Violation> {
        let nemesis = &mut *self.nemesis;
        let random = &mut *self.random;
        let size = nemesis.cluster.members.len();
        let hits_leader = random.random_ratio(nemesis.plan.leader_percent, 100) || size == 1;
        let offset = if hits_leader { 0 } else { random.random_range(1..size) };
        let target = (nemesis.leader()? + offset) % size;
        let duration = Duration::from_millis(random.random_range(nemesis.plan.fault_ms.clone()));
        let role = if hits_leader { "leader" } else { "follower" };
        nemesis.lead_in();
        self.faults += 1;
        (self.print)(format!("{}: {fault:?}, {role} m{}, {duration:?}", self.faults, target + 1));
        if fault.is_of_disk() {
            return disk_faults::inject(nemesis, fault, target, duration, random);
        }
        if fault.is_recovery() {
            let backup = self.backup.as_mut();
            Recovery { nemesis, backup, target, duration, random }.act(fault)?;
        } else if fault.is_operator_act() {
            Operator { nemesis, target, duration }.act(fault)?;
        } else {
            nemesis.inject(fault, target, duration, random)?;
        }
        Ok(())
    }

    fn after_fault(&self) -> Result<(), Violation> {
        let is_due = !is_simulated() || self.faults.is_multiple_of(SIMULATED_FAULTS_PER_DOCTOR);
        // The checkers must find a planted defect by themselves.
        if is_due && self.nemesis.plan.defect.is_none() {
            doctor::consult(&self.nemesis.cluster)?;
        }
        Ok(())
    }

    /// `resources` is what the leader held before the faults.
    fn check(mut self, resources: Option<Resources>) -> Result<Report, Violation> {
        self.backup.iter_mut().try_for_each(|backup| backup.after_faults(self.nemesis))?;
        // A lost write also breaks the agreement, but the history says more about it.
        let agreement = final_state::check_agreement(self.nemesis);
        workload::check(&self.nemesis.history.lock())?;
        let pushes = self.nemesis.history.lock().pushes;
        if pushes > 0 {
            (self.print)(format!("pushed progress: {pushes} notifications checked"));
        }
        let report = self.report();
        agreement?;
        crashes::check_logs(&self.nemesis.cluster)?;
        if let Some(before) = resources {
            final_state::check_resources(self.nemesis, before)?;
        }
        if let Some(backup) = self.backup {
            (self.print)(backup.check(self.nemesis)?);
        }
        Ok(report)
    }

    fn report(&self) -> Report {
        let history = self.nemesis.history.lock();
        Report {
            operations: history.operations.len(),
            unanswered: history.operations.iter().filter(|it| it.response.is_none()).count(),
            leases: history.leases.len(),
            locks: history.locks,
            faults: self.faults,
        }
    }
}
