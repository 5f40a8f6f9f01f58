//! One run of a scenario: a fresh cluster, and the loads that are measured on it.

use std::io::Write;

use anyhow::{Result, ensure};
use indicatif::ProgressBar;

use crate::client::admin_client::AdminClient;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::fill::fill;
use crate::load::keys::Order;
use crate::load::{LoadConfig, Workload, measure};
use crate::outcome::{Measurement, Outcome};
use crate::profiler;
use crate::program::Program;
use crate::run_config::{Purpose, RunConfig};

/// Whether a load changes what is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Writes,
}

/// A cluster and the measurements taken on it so far.
pub(crate) struct ScenarioRun<'s> {
    pub(crate) cluster: Cluster,
    pub(crate) config: &'s RunConfig,
    progress: &'s ProgressBar,
    outcome: Outcome,
    logs_figures: bool,
}

impl<'s> ScenarioRun<'s> {
    /// Starts a cluster with `members` members.
    pub(crate) async fn start(
        program: &Program,
        members: usize,
        config: &'s RunConfig,
        progress: &'s ProgressBar,
    ) -> Result<ScenarioRun<'s>> {
        progress.set_message("start");
        let cluster =
            Cluster::start_with_tracing(program, members, &config.scratch, config.tracing())
                .await?;
        Ok(ScenarioRun {
            cluster,
            config,
            progress,
            outcome: Outcome::default(),
            logs_figures: false,
        })
    }

    /// Prints the figures of each load to stderr at once, so that a long run that fails does not
    /// lose them.
    pub(crate) fn with_logged_figures(self) -> ScenarioRun<'s> {
        ScenarioRun { logs_figures: true, ..self }
    }

    /// Measures a load and records its figures, if the load is selected.
    pub(crate) async fn load<S: Workload>(
        &mut self,
        name: &str,
        effect: Effect,
        load_config: LoadConfig,
        workload: S,
    ) -> Result<()> {
        if self.config.selects(name)
            && let Some(figures) = self.measure(name, effect, load_config, workload).await?
        {
            self.record(name, figures);
        }
        Ok(())
    }

    /// Runs a load according to the run's purpose. Returns `None` for a read-only load when syncs
    /// are counted, because reads cause none.
    pub(crate) async fn measure<S: Workload>(
        &self,
        name: &str,
        effect: Effect,
        load_config: LoadConfig,
        workload: S,
    ) -> Result<Option<Figures>> {
        self.progress.set_message(name.to_owned());
        Ok(match (&self.config.purpose, effect) {
            (Purpose::Measure, _) => Some(measure(&self.cluster, load_config, workload).await?),
            (Purpose::CountSyncs, Effect::Reads) | (Purpose::CountCopies, _) => None,
            (Purpose::CountSyncs, Effect::Writes) => {
                Some(self.count_syncs(load_config, workload).await?)
            }
            (Purpose::Profile(directory), _) => {
                let leader = self.cluster.leader().await?;
                let recording = profiler::record(leader, load_config, directory, name);
                let (figures, recorded) =
                    tokio::join!(measure(&self.cluster, load_config, workload), recording);
                recorded?;
                Some(figures?)
            }
        })
    }

    /// Measures syncs per 1000 writes, including warm-up and shutdown. Each write is one revision.
    async fn count_syncs<S: Workload>(
        &self,
        load_config: LoadConfig,
        workload: S,
    ) -> Result<Figures> {
        let admin = AdminClient::new(self.cluster.addresses()[0])?;
        let (revision, syncs) = (admin.revision().await?, self.cluster.syncs()?);
        measure(&self.cluster, load_config, workload).await?;
        let writes = admin.revision().await? - revision;
        let syncs = self.cluster.syncs()? - syncs;
        ensure!(writes > 0, "nothing was written");
        let mut figures = Figures::default();
        figures.set("fsyncs/1000", syncs as f64 / writes as f64 * 1000.0);
        Ok(figures)
    }

    /// Stores `keys` keys. Does nothing in a run that only counts syncs.
    pub(crate) async fn fill(&self, keys: u64, value_bytes: usize) -> Result<()> {
        if self.config.purpose == Purpose::CountSyncs {
            return Ok(());
        }
        self.progress.set_message("fill");
        fill(&self.cluster.addresses(), keys, Order::Sequential, value_bytes, self.progress).await
    }

    /// Adds the figures of a load to the outcome.
    pub(crate) fn record(&mut self, load: &str, figures: Figures) {
        if self.logs_figures {
            // The figures still reach the results if stderr is closed.
            let _ = self.progress.suspend(|| writeln!(std::io::stderr(), "{load}: {figures}"));
        }
        let load = load.to_owned();
        self.outcome.measurements.push(Measurement { load, figures });
    }

    pub(crate) fn set_message(&self, what: &'static str) {
        self.progress.set_message(what);
    }

    pub(crate) fn finish(self) -> Outcome {
        self.outcome
    }
}
