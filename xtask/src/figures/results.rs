//! The measured figures, and their text in the pages.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use serde::Deserialize;

#[derive(Default)]
pub(super) struct Results {
    /// What the figures were measured with, such as `machine`.
    pub(super) facts: BTreeMap<&'static str, String>,
    figures: Vec<Figure>,
}

/// The parts of the benchmark's `--json` that the pages use.
#[derive(Deserialize)]
struct Report {
    machine: String,
    summary: Vec<Figure>,
}

#[derive(Deserialize)]
struct Figure {
    load: String,
    #[serde(rename = "figure")]
    name: String,
    /// This server's, and then the other's.
    spreads: [Option<Spread>; 2],
    ratio: Option<Ratio>,
}

#[derive(Clone, Copy, Deserialize)]
struct Spread {
    least: f64,
    median: f64,
}

#[derive(Clone, Copy, Deserialize)]
struct Ratio {
    of_medians: f64,
    from: f64,
    to: f64,
}

impl Results {
    /// Adds a report of the benchmark. The names of its loads get `suffix`.
    pub(super) fn add_benchmark(&mut self, json: &str, suffix: &str) -> Result<()> {
        let Report { machine, summary } = serde_json::from_str(json)?;
        self.facts.insert("machine", machine);
        self.figures.extend(summary.into_iter().map(|it| Figure { load: it.load + suffix, ..it }));
        Ok(())
    }

    /// Adds the figure `gap s` of each fault, from the output of a torture run of each server.
    pub(super) fn add_failovers(&mut self, ours: &str, theirs: &str) {
        let theirs: BTreeMap<_, _> = theirs.lines().filter_map(write_gap).collect();
        for (fault, gap) in ours.lines().filter_map(write_gap) {
            let spreads = [Some(gap), theirs.get(fault).copied()];
            let name = "gap s".to_owned();
            self.figures.push(Figure { load: fault.to_owned(), name, spreads, ratio: None });
        }
    }

    /// A placeholder is the name of a fact, or `FORM; LOAD; FIGURE`. A fourth part divides the figure.
    /// The form `least` shows each server's lowest result, and the others show medians.
    /// A form that ends with `?` shows a dash for a server without a result.
    pub(super) fn text(&self, placeholder: &str) -> Result<String> {
        let parts: Vec<_> = placeholder.split("; ").collect();
        let [form, load, name, ..] = parts[..] else {
            return self.facts.get(placeholder).cloned().context("there is no such fact");
        };
        let divisor: f64 = parts.get(3).unwrap_or(&"1").parse()?;
        let figure = self.figures.iter().find(|it| it.load == load && it.name == name);
        let [this, etcd] = figure.map_or([None; 2], |it| it.spreads).map(|spread| {
            let dash = form.ends_with('?').then(|| "–".to_owned());
            let value = spread.map(|it| if form == "least" { it.least } else { it.median });
            let text = value.map(|it| number(it / divisor)).or(dash);
            text.context("a server has no result, or too few samples for a percentile")
        });
        let ratio = figure.and_then(|it| it.ratio).context("there is no ratio");
        Ok(match form.trim_end_matches('?') {
            "this" => this?,
            "etcd" => etcd?,
            "both" => format!("{} / {}", this?, etcd?),
            "cells" | "least" => format!("{} | {}", this?, etcd?),
            "ratio" => number(ratio?.of_medians),
            "range" => ratio.map(|it| format!("{}–{}", number(it.from), number(it.to)))?,
            _ => bail!("there is no form {form}"),
        })
    }
}

/// Reads a line such as `Kill: without a write 3, p50 220.5ms, p99 …`.
fn write_gap(line: &str) -> Option<(&str, Spread)> {
    let (fault, gaps) = line.split_once(": without a write ")?;
    let (time, _) = gaps.split_once("p50 ")?.1.split_once("s,")?;
    let median = time.replace('m', "e-3").parse().ok()?;
    Some((fault, Spread { least: median, median }))
}

/// Rounds to two digits below 100 and to three above, since runs differ by more than that.
fn number(value: f64) -> String {
    match value {
        ..0.995 => format!("{value:.2}"),
        ..9.95 => format!("{value:.1}"),
        _ => {
            let unit = 10_f64.powf(value.log10().floor() - 2.0);
            let mut text = format!("{:.0}", (value / unit).round() * unit);
            for comma in (1..text.len()).rev().skip(2).step_by(3) {
                text.insert(comma, ',');
            }
            text
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_rounded_and_grouped() {
        let numbers = [0.224, 2.09, 9.96, 114.4, 7295.0, 970_696.0, 1_234_567.0].map(number);
        assert_eq!(numbers, ["0.22", "2.1", "10", "114", "7,300", "971,000", "1,230,000"]);
    }

    #[test]
    fn the_form_chooses_the_median_or_the_lowest_result() {
        let report = r#"{"machine": "", "summary": [{"load": "hashkv", "figure": "s",
            "spreads": [{"least": 1, "median": 2}, {"least": 3, "median": 4}]}]}"#;
        let mut results = Results::default();
        results.add_benchmark(report, "").unwrap();
        assert_eq!(results.text("cells; hashkv; s").unwrap(), "2.0 | 4.0");
        assert_eq!(results.text("least; hashkv; s").unwrap(), "1.0 | 3.0");
    }

    #[test]
    fn a_figure_that_one_server_lacks_is_an_error() {
        let mut results = Results::default();
        let line = |fault, gap| format!("{fault}: without a write 3, p50 {gap}, p99 9.0s, …\n");
        results.add_failovers(
            &(line("Kill", "220.5ms") + &line("Stop", "1.0s")),
            &line("Kill", "1.3s"),
        );
        assert_eq!(results.text("both; Kill; gap s").unwrap(), "0.22 / 1.3");
        assert_eq!(results.text("this; Stop; gap s; 4").unwrap(), "0.25");
        assert!(results.text("both; Stop; gap s").is_err());
        assert_eq!(results.text("both?; Stop; gap s").unwrap(), "1.0 / –");
        assert!(results.text("this; Pause; gap s").is_err());
    }
}
