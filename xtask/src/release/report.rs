//! The report of a release: the verdict, the commit, each part's result and time, and the checksums.

use std::time::Duration;

use super::packages::Packages;
use super::part::{Outcome, minutes};
use super::table;
use crate::dist;

/// Its name, beside the packages.
pub(super) const FILE: &str = "REPORT";
/// Its text while the parts run.
pub(super) const UNFINISHED: &str = "This release has NOT passed: its check has not ended.\n";

pub(super) struct Report {
    pub(super) packages: Packages,
    /// Whether the checkout and the packages were the same after the last part.
    pub(super) is_unchanged: bool,
    pub(super) outcomes: Vec<Outcome>,
    pub(super) elapsed: Duration,
}

impl Report {
    pub(super) fn has_passed(&self) -> bool {
        self.is_unchanged && self.outcomes.iter().all(|outcome| outcome.problem.is_none())
    }

    pub(super) fn text(&self) -> String {
        let verdict = match (self.has_passed(), self.is_unchanged) {
            (true, _) => "has passed",
            (false, true) => "has NOT passed",
            (false, false) => "has NOT passed: the checkout or the packages changed meanwhile",
        };
        let parts = String::from_iter(self.outcomes.iter().map(|it| it.line() + "\n"));
        let nights = Vec::from_iter(table::NIGHTS.into_iter().flatten().map(|part| part.name));
        format!(
            "This release {verdict}.\n{origin}\n\
             part          minutes  result\n{parts}all           {all:>7}\n\n\
             The parts ran the packages for {architecture}.\n\
             CI checks the sources. Each night adds {each_night}.\n\
             These take turns through the nights: {nights}.\n\n\
             {checksums}",
            origin = self.packages.origin,
            architecture = dist::ARCHITECTURE,
            all = minutes(self.elapsed),
            each_night = table::EACH_NIGHT,
            nights = nights.join(", "),
            checksums = self.packages.checksums,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(problem: Option<&str>, is_unchanged: bool) -> Report {
        let elapsed = Duration::from_secs(65);
        let outcome = |name, problem| Outcome { name, problem, elapsed };
        Report {
            packages: Packages { origin: "Commit 1\n".into(), checksums: "2  a.deb\n".into() },
            is_unchanged,
            outcomes: vec![outcome("parity", None), outcome("helm", problem.map(str::to_owned))],
            elapsed: elapsed * 2,
        }
    }

    #[test]
    fn it_has_the_commit_the_parts_the_nights_and_the_checksums() {
        let text = report(Some("FAILED: why"), true).text();
        let start = "This release has NOT passed.\nCommit 1\n\n\
            part          minutes  result\n\
            parity           1:05  passed\n\
            helm             1:05  FAILED: why\n\
            all              2:10\n";
        assert!(text.starts_with(start) && text.ends_with(".\n\n2  a.deb\n"), "{text}");
        assert!(text.contains("endurance") && text.contains("advisories"), "{text}");
    }

    #[test]
    fn it_passes_only_with_all_parts_and_unchanged_packages() {
        let reports = [report(None, true), report(None, false), report(Some("NOT RUN"), true)];
        assert_eq!(reports.each_ref().map(Report::has_passed), [true, false, false]);
        let says_so = |report: Report| report.text().starts_with("This release has passed");
        assert_eq!(reports.map(says_so), [true, false, false]);
    }
}
