//! The options of a run on real machines, and the plan that they give.

use std::path::PathBuf;

use clap::builder::RangedU64ValueParser;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use super::client_kind::ClientKind;
use super::defect::Defect;
use super::fault::Fault;
use super::plan::Plan;
use crate::process::server_is_ours;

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
    /// Further kinds of clients, separated by commas.
    #[arg(long, value_delimiter = ',')]
    pub clients: Vec<ClientKind>,
    /// Backs up to a failing bucket, and checks this many restores.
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

impl Options {
    /// Each kind of fault happens once in each round, in a random order. `print` gets the kinds that are skipped.
    pub(super) fn plan(&self, random: &mut StdRng, print: impl Fn(String)) -> Plan {
        let mut faults = self.kinds_of_faults(print).repeat(self.rounds);
        faults.shuffle(random);
        Plan {
            members: self.members,
            replicas: self.replicas,
            founders: if self.grown { 1 } else { self.members },
            faults,
            time_limit: None,
            leader_percent: self.leader_percent,
            fault_ms: self.fault_ms.map_or(0..=3000, |fixed| fixed..=fixed),
            calm_ms: 0..=0,
            snapshot_count: self.snapshot_count,
            flags: vec!["--watch-progress-notify-interval=200ms".to_owned()],
            restores: self.restores,
            defect: self.defect,
        }
    }

    fn kinds_of_faults(&self, print: impl Fn(String)) -> Vec<Fault> {
        let mut faults = self.faults.clone();
        if faults.is_empty() {
            let is_this_release =
                server_is_ours() && self.first_member.is_none() && self.upgrade_from.is_none();
            let all = <Fault as clap::ValueEnum>::value_variants().iter();
            let all = all.filter(|fault| !fault.is_only_simulated());
            faults.extend(all.filter(|fault| is_this_release || !fault.is_operator_act()));
        }
        let (possible, skipped): (Vec<_>, Vec<_>) = faults.into_iter().partition(|fault| {
            !fault.is_only_simulated()
                && fault.is_possible(self.members, self.replicas, self.restores)
        });
        if !skipped.is_empty() {
            let needs = "more members, no replicas, no backup or the simulation";
            print(format!("skipped, since they need {needs}: {skipped:?}"));
        }
        possible
    }
}
