//! Compares the results with those of an earlier run.

use crate::report::results::Results;
use crate::report::targets::has_target;

/// Only these figures are compared, because they are stable across runs on one machine.
pub(crate) const COMPARED: [&str; 9] = [
    "requests/s",
    "moved/s",
    "events/s",
    "p50 ms",
    "p99 ms",
    "server CPU s/1000",
    "written KiB/1000",
    "fsyncs/1000",
    "resident MiB",
];

/// The median of a figure in the baseline (`then`) and in the current results (`now`).
#[derive(Debug, PartialEq)]
pub(crate) struct Change {
    pub(crate) load: String,
    pub(crate) figure: &'static str,
    pub(crate) server: String,
    pub(crate) then: f64,
    pub(crate) now: f64,
}

impl Change {
    /// Returns `now / then`, or `None` if the baseline is zero.
    pub(crate) fn ratio(&self) -> Option<f64> {
        Some(self.now / self.then).filter(|ratio| ratio.is_finite())
    }
}

/// Pairs the medians that both results contain. Servers are matched by label.
pub(crate) fn changes(then: &Results, now: &Results) -> Vec<Change> {
    let mut changes = Vec::new();
    for load in now.loads() {
        let compared = COMPARED.into_iter();
        for figure in compared.filter(|figure| *figure != "moved/s" || has_target(load, figure)) {
            for (index, server) in now.programs.iter().enumerate() {
                let earlier = then.programs.iter().position(|one| one.label == server.label);
                let then = earlier.and_then(|earlier| then.spread(earlier, load, figure));
                let Some((then, now)) = then.zip(now.spread(index, load, figure)) else { continue };
                changes.push(Change {
                    load: load.to_owned(),
                    figure,
                    server: server.label.clone(),
                    then: then.median,
                    now: now.median,
                });
            }
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::results::tests::{outcome, results};

    #[test]
    fn medians_are_compared_server_by_server() {
        let then = results(&[(100.0, 50.0)]);
        let now = results(&[(140.0, 50.0), (160.0, 60.0)]);
        let changes = changes(&then, &now);
        let ratios: Vec<_> =
            changes.iter().map(|change| (change.server.as_str(), change.ratio())).collect();
        assert_eq!(ratios, [("this", Some(1.5)), ("other", Some(1.1))]);
    }

    #[test]
    fn a_zero_baseline_has_no_ratio() {
        let changes = changes(&results(&[(0.0, 0.0)]), &results(&[(1.0, 0.0)]));
        assert!(changes.iter().all(|change| change.ratio().is_none()));
        assert_eq!(changes.len(), 2);
    }

    #[test]
    fn a_load_missing_from_either_side_is_skipped() {
        let then = results(&[(100.0, 50.0)]);
        let mut now = results(&[]);
        now.add(0, outcome("get", 10.0));
        assert_eq!(changes(&then, &now), []);
    }
}
