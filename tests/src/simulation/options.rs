//! The command line of `cargo xtask simulate`.

use anyhow::{Result, ensure};
use clap::ValueEnum;
use clap::builder::RangedU64ValueParser;

use crate::torture::{Defect, Fault};

/// Runs whole clusters of the real programs, with simulated threads, clocks, networks and disks.
#[derive(Debug, Clone, clap::Parser)]
#[command(bin_name = "cargo xtask simulate")]
pub struct Options {
    #[command(flatten)]
    pub(super) scenario: Scenario,
    /// Runs this many seeds, from `--seed` on.
    #[arg(long, conflicts_with = "minutes", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) seeds: Option<u64>,
    /// Starts further seeds for this many real minutes.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..100_000))]
    pub(super) minutes: Option<u64>,
    /// Starts no further seed after this many have failed.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) failures: u64,
    /// How many seeds run at once; one for each CPU by default.
    #[arg(long, value_parser = RangedU64ValueParser::<usize>::from(1..=1024))]
    pub(super) jobs: Option<usize>,
    /// Keeps the logs also without a failure, and a trace of each switch of threads and each read and write.
    #[arg(long)]
    pub(super) trace: bool,
}

/// All that decides a run, besides the programs.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Scenario {
    /// Decides the cluster, its clients and faults, and the order of all threads; random by default.
    #[arg(long, default_value_t = u64::from(rand::random::<u32>()), hide_default_value = true)]
    pub(super) seed: u64,
    /// The faults go on for this many simulated seconds, and until each kind has happened.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(super) seconds: u64,
    /// The number of members; the seed draws 1, 3 or 5 by default.
    #[arg(long, value_parser = RangedU64ValueParser::<usize>::from(1..=7))]
    pub(super) members: Option<usize>,
    /// The kinds of faults, separated by commas; the seed draws some by default.
    #[arg(long, value_delimiter = ',')]
    pub(super) faults: Vec<Fault>,
    /// Plants a defect in the clients' calls or the members' syncs, which the run should find.
    #[arg(long)]
    pub(super) defect: Option<Defect>,
    /// Stalls no thread inside the server's own code. That saves disassembling each new build.
    #[arg(long)]
    pub(super) without_stalls: bool,
}

impl Scenario {
    /// The arguments that give this scenario.
    pub(super) fn arguments(&self) -> Vec<String> {
        let mut arguments =
            vec![format!("--seed={}", self.seed), format!("--seconds={}", self.seconds)];
        arguments.extend(self.members.map(|members| format!("--members={members}")));
        if !self.faults.is_empty() {
            let faults = Vec::from_iter(self.faults.iter().map(name));
            arguments.push(format!("--faults={}", faults.join(",")));
        }
        arguments.extend(self.defect.map(|defect| format!("--defect={}", name(&defect))));
        arguments.extend(self.without_stalls.then(|| "--without-stalls".to_owned()));
        arguments
    }

    /// Refuses a fault or a defect that cannot happen, since the run would pass without it.
    pub(super) fn check(&self) -> Result<()> {
        ensure!(self.defect != Some(Defect::LeakedFile), "only torture checks for leaks");
        let Some(members) = self.members else { return Ok(()) };
        for fault in &self.named_faults() {
            let needed = fault.min_members();
            ensure!(
                needed <= members,
                "the fault {} needs --members={needed} or more",
                name(fault)
            );
        }
        Ok(())
    }

    /// The kinds of faults that the options ask for. If there are none, the seed draws them.
    pub(super) fn named_faults(&self) -> Vec<Fault> {
        match self.defect {
            Some(defect) if self.faults.is_empty() => vec![defect.revealing_fault()],
            _ => self.faults.clone(),
        }
    }

    /// Whether an option keeps the seeds from drawing all that they can.
    pub(super) fn is_narrowed(&self) -> bool {
        self.members.is_some()
            || !self.faults.is_empty()
            || self.defect.is_some()
            || self.without_stalls
    }
}

/// How the command line and the library name a value.
pub(super) fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no variant is skipped").get_name().to_owned()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[test]
    fn the_arguments_of_a_scenario_are_all_that_decides_its_run() {
        let scenario = "--seed=7 --seconds=9 --members=5 --faults=kill,power-cut \
                        --defect=stale-read --without-stalls";
        let line = format!("simulate --seeds=3 --jobs=2 --trace {scenario}");
        assert_eq!(Options::parse_from(line.split(' ')).scenario.arguments().join(" "), scenario);
    }

    #[test]
    fn a_fault_that_needs_more_members_is_refused() {
        let check =
            |members, what| Options::parse_from(["simulate", members, what]).scenario.check();
        for what in ["--faults=kill,partition", "--defect=stale-read"] {
            let error = check("--members=1", what).unwrap_err();
            assert_eq!(error.to_string(), "the fault partition needs --members=2 or more");
            check("--members=2", what).unwrap();
        }
    }
}
