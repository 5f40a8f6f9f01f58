//! The results of all runs of all scenarios, and the ratios between two servers.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, BufWriter, Write};
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::figures::{Figures, Ratio, Spread};
use crate::outcome::{Measurement, Outcome, Timeline};

/// Every measurement, and under which circumstances it was taken.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Results {
    /// When the runs began.
    pub(crate) date: String,
    /// The hardware and kernel.
    pub(crate) machine: String,
    /// The command line.
    pub(crate) command: String,
    /// The programs, this project's first.
    pub(crate) programs: Vec<ProgramInfo>,
    /// What went wrong or could not be measured.
    pub(crate) notes: Vec<String>,
    loads: Vec<Load>,
    timelines: Vec<ProgramTimeline>,
}

/// The label and version of a program.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ProgramInfo {
    pub(crate) label: String,
    pub(crate) version: String,
}

/// The results of one load.
#[derive(Debug, Serialize, Deserialize)]
struct Load {
    name: String,
    /// Indexed by program, then by run.
    runs: Vec<Vec<Figures>>,
}

/// A timeline with the index of its program.
#[derive(Debug, Serialize, Deserialize)]
struct ProgramTimeline {
    program: usize,
    timeline: Timeline,
}

impl Results {
    pub(crate) fn new(programs: Vec<ProgramInfo>) -> Results {
        Results { programs, ..Results::default() }
    }

    /// Adds the outcome of one run. `program` is an index into `programs`.
    pub(crate) fn add(&mut self, program: usize, outcome: Outcome) {
        for Measurement { load, figures } in outcome.measurements {
            let load = self.load_mut(load);
            if load.runs.len() <= program {
                load.runs.resize(program + 1, Vec::new());
            }
            load.runs[program].push(figures);
        }
        let tagged = outcome.timeline.map(|timeline| ProgramTimeline { program, timeline });
        self.timelines.extend(tagged);
    }

    fn load_mut(&mut self, name: String) -> &mut Load {
        let index = self.loads.iter().position(|load| load.name == name);
        let index = index.unwrap_or_else(|| {
            self.loads.push(Load { name, runs: Vec::new() });
            self.loads.len() - 1
        });
        &mut self.loads[index]
    }

    /// A figure of a load over all runs of a program.
    pub(crate) fn spread(&self, program: usize, load: &str, figure: &str) -> Option<Spread> {
        Spread::of(self.numbers(program, load, figure).into_iter().flatten())
    }

    /// This project's figure divided by the other's. CPU time is compared only in the pairs of runs
    /// in which both kept up: a server that is behind forms larger batches, and skips work.
    pub(crate) fn ratio(&self, load: &str, figure: &str) -> Option<Ratio> {
        if figure != "server CPU s/1000" {
            return Ratio::of(&self.numbers(0, load, figure), &self.numbers(1, load, figure));
        }
        let pairs = self.runs(0, load).iter().zip(self.runs(1, load));
        let (ours, theirs): (Vec<_>, Vec<_>) = pairs
            .filter(|(ours, theirs)| ours.kept_up() && theirs.kept_up())
            .map(|(ours, theirs)| (ours.get(figure), theirs.get(figure)))
            .unzip();
        Ratio::of(&ours, &theirs)
    }

    /// Returns `None` if a run lacks its partner or the figure.
    pub(crate) fn ratio_of_each_pair(&self, load: &str, figure: &str) -> Option<Vec<f64>> {
        let (ours, theirs) = (self.numbers(0, load, figure), self.numbers(1, load, figure));
        if ours.len() != theirs.len() {
            return None;
        }
        ours.into_iter().zip(theirs).map(|(ours, theirs)| Some(ours? / theirs?)).collect()
    }

    /// A figure of a load in each run of a program.
    fn numbers(&self, program: usize, load: &str, figure: &str) -> Vec<Option<f64>> {
        self.runs(program, load).iter().map(|figures| figures.get(figure)).collect()
    }

    fn runs(&self, program: usize, load: &str) -> &[Figures] {
        let load = self.loads.iter().find(|candidate| candidate.name == load);
        load.and_then(|load| load.runs.get(program)).map_or(&[], Vec::as_slice)
    }

    /// The loads that ran, in their order.
    pub(crate) fn loads(&self) -> impl Iterator<Item = &str> {
        self.loads.iter().map(|load| load.name.as_str())
    }

    /// The names of all figures that a load has on any program.
    pub(crate) fn figures(&self, load: &str) -> BTreeSet<&str> {
        let runs = self.loads.iter().filter(|candidate| candidate.name == load);
        runs.flat_map(|load| load.runs.iter().flatten()).flat_map(Figures::names).collect()
    }

    /// Reads what [`Results::write`] wrote.
    pub(crate) fn read(path: &Path) -> Result<Results> {
        let file = File::open(path).with_context(|| format!("opening {}", path.display()))?;
        serde_json::from_reader(BufReader::new(file))
            .with_context(|| format!("reading {}", path.display()))
    }

    /// Writes everything, and the medians and ratios that follow from it.
    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        let file = File::create(path).with_context(|| format!("creating {}", path.display()))?;
        let mut file = BufWriter::new(file);
        serde_json::to_writer_pretty(
            &mut file,
            &ResultsFile { results: self, summary: self.summary() },
        )?;
        file.write_all(b"\n")?;
        file.flush().with_context(|| format!("writing {}", path.display()))
    }

    fn summary(&self) -> Vec<Summary<'_>> {
        let mut lines = Vec::new();
        for load in self.loads() {
            for figure in self.figures(load) {
                let programs = 0..self.programs.len();
                let spreads = programs.map(|program| self.spread(program, load, figure)).collect();
                lines.push(Summary { load, figure, spreads, ratio: self.ratio(load, figure) });
            }
        }
        lines
    }
}

#[derive(Serialize)]
struct ResultsFile<'r> {
    #[serde(flatten)]
    results: &'r Results,
    summary: Vec<Summary<'r>>,
}

/// The statistics of one figure over all runs.
#[derive(Serialize)]
struct Summary<'r> {
    load: &'r str,
    figure: &'r str,
    /// Indexed by program.
    spreads: Vec<Option<Spread>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ratio: Option<Ratio>,
}

#[cfg(test)]
#[path = "results_tests.rs"]
pub(crate) mod tests;
