//! Formats the outcomes of a run: failures, and where the time went.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::job::Outcome;

/// The length of the lists of the slowest suites and tests.
const SLOWEST: usize = 10;

pub(super) fn line(outcome: &Outcome) -> String {
    let verdict = if outcome.failure.is_some() { "FAILED" } else { "ok" };
    let [elapsed, busy] = [outcome.elapsed, outcome.processor_time].map(|it| it.as_secs_f64());
    format!("test {} ... {verdict} ({elapsed:.1} s, {busy:.1} s busy)", outcome.name)
}

pub(super) fn summary(outcomes: &[Outcome]) -> String {
    let failures = || outcomes.iter().filter_map(|it| Some((&it.name, it.failure.as_ref()?)));
    let mut text: String =
        failures().map(|(name, output)| format!("\n---- {name} ----\n{output}\n")).collect();
    text += &slowest("suites", outcomes, |name| name.split("::").next().unwrap_or(name));
    text += &slowest("tests", outcomes, |name| name);
    for name in BTreeSet::from_iter(failures().map(|(name, _)| name)) {
        let failed = failures().filter(|failure| failure.0 == name).count();
        text += &match outcomes.iter().filter(|outcome| outcome.name == *name).count() {
            1 => format!("\nfailed: {name}"),
            runs => format!("\nfailed: {name} ({failed} of {runs} runs)"),
        };
    }
    let failed = failures().count();
    let verdict = if failed > 0 { "FAILED" } else { "ok" };
    format!("{text}\ntest result: {verdict}. {} passed; {failed} failed", outcomes.len() - failed)
}

fn slowest(title: &str, outcomes: &[Outcome], group: fn(&str) -> &str) -> String {
    let mut sums = BTreeMap::<_, (Duration, Duration)>::new();
    for outcome in outcomes {
        let (elapsed, busy) = sums.entry(group(&outcome.name)).or_default();
        *elapsed += outcome.elapsed;
        *busy += outcome.processor_time;
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, times)| Reverse(*times));
    let rows = sums.iter().take(SLOWEST).map(|(name, (elapsed, busy))| {
        format!("{:5} s {:5} s  {name}\n", elapsed.as_secs(), busy.as_secs())
    });
    format!("\nelapsed    busy  the slowest {title}\n{}", rows.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(name: &str, seconds: u64, failure: Option<&str>) -> Outcome {
        Outcome {
            name: name.to_owned(),
            elapsed: Duration::from_secs(seconds),
            processor_time: Duration::from_secs(1),
            failure: failure.map(str::to_owned),
        }
    }

    #[test]
    fn a_repeated_test_is_listed_once_with_its_count_of_failures() {
        let runs = [Some("why"), None, Some("why")].map(|failure| outcome("a::one", 1, failure));
        let end = "\n\nfailed: a::one (2 of 3 runs)\ntest result: FAILED. 1 passed; 2 failed";
        assert!(summary(&runs).ends_with(end), "{}", summary(&runs));
    }

    #[test]
    fn suites_add_up_their_tests_and_failures_come_last() {
        let text = summary(&[
            outcome("a::one", 5, None),
            outcome("b::two", 3, Some("why")),
            outcome("b::three", 4, None),
        ]);
        assert!(text.contains("suites\n    7 s     2 s  b\n    5 s     1 s  a\n"), "{text}");
        assert!(text.contains("tests\n    5 s     1 s  a::one\n"), "{text}");
        assert!(text.contains("---- b::two ----\nwhy\n"), "{text}");
        assert!(text.ends_with("failed: b::two\ntest result: FAILED. 2 passed; 1 failed"));
    }
}
