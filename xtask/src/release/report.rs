//! Formats the report: the commit, the verdict, and a line for each part.

use std::path::Path;

use super::progress::{Progress, Standing};
use super::record::Outcome;

/// Its name, beside the packages.
pub(super) const FILE: &str = "REPORT";

const VERDICTS: [&str; 3] = ["failed", "not run", "passed"];

/// Returns the commit, the verdict on all parts, and their counts.
pub(super) fn summary(commit: &str, progress: &Progress<'_>) -> String {
    let count = |wanted| progress.0.iter().filter(|it| verdict(it) == wanted).count();
    let counts = VERDICTS.map(|verdict| format!("{} {verdict}", count(verdict))).join(", ");
    let verdict = if progress.is_complete() { "has passed" } else { "has NOT passed" };
    format!("Commit {commit} {verdict}. Parts: {counts}")
}

/// `checksums` are those of the packages, if they are of this commit.
pub(super) fn text(
    commit: &str,
    progress: &Progress<'_>,
    logs: &Path,
    checksums: Option<&str>,
) -> String {
    let mut lines = vec![format!("{}.", summary(commit, progress))];
    lines.push(format!("The logs are in {}.", logs.display()));
    lines.push("A part that names an earlier commit ran there, on the same inputs.\n".to_owned());
    let width = progress.0.iter().map(|it| it.part.name.len()).max().unwrap_or(0);
    for wanted in VERDICTS {
        for standing in progress.0.iter().filter(|it| verdict(it) == wanted) {
            let details = details(commit, standing, progress).join("; ");
            let line = format!("{wanted:7}  {:width$}  {details}", standing.part.name);
            lines.push(line.trim_end().to_owned());
        }
    }
    lines.push(match checksums {
        Some(checksums) => format!("\nThis report is only for these packages:\n{checksums}"),
        None => "\nNo package in this directory belongs to this report.\n".to_owned(),
    });
    lines.join("\n")
}

pub(super) fn verdict(standing: &Standing<'_>) -> &'static str {
    match standing.attempts.first().map(|attempt| &attempt.outcome) {
        _ if standing.has_passed => "passed",
        Some(Outcome::Failed(_)) => "failed",
        _ => "not run",
    }
}

pub(super) fn details(
    commit: &str,
    standing: &Standing<'_>,
    progress: &Progress<'_>,
) -> Vec<String> {
    let Some((last, earlier)) = standing.attempts.split_first() else {
        let missing = standing.part.needs.iter().find(|need| !progress.has_passed(need));
        let need = standing.part.lacks.as_ref().or(missing);
        return Vec::from_iter(need.map(|need| format!("it needs {need}")));
    };
    let mut details = Vec::from_iter(match &last.outcome {
        Outcome::Passed(_) if standing.has_passed => None,
        Outcome::Passed(_) => Some("the files that it made have changed".to_owned()),
        Outcome::LeftOut(reason) => Some(format!("left out: {reason}")),
        Outcome::Failed(reason) | Outcome::Unfinished(reason) => Some(reason.clone()),
    });
    details.push(format!("{}:{:02} min", last.seconds / 60, last.seconds % 60));
    details.push(last.log.clone());
    details.extend((last.commit != commit).then(|| format!("at {:.8}", last.commit)));
    // A failure by chance can be the server's.
    let failures = earlier.iter().filter(|it| matches!(it.outcome, Outcome::Failed(_)));
    details.extend(failures.map(|it| format!("FAILED BEFORE on the same inputs, in {}", it.log)));
    details
}
