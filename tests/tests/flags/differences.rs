//! The cases in which this server's startup deliberately differs from etcd's, with the reasons.

use super::cases::{Case, path};
use std::collections::BTreeMap;
use std::fs;

/// The deliberate differences, by command line.
pub(crate) struct Differences(BTreeMap<String, Difference>);

struct Difference {
    result: String,
    reason: String,
}

impl Differences {
    /// Returns the empty list, for runs against a real etcd.
    pub(crate) fn none() -> Differences {
        Differences(BTreeMap::new())
    }

    /// Reads `differences.txt`. An entry has a command line, this server's result, and `because:
    /// …`.
    pub(crate) fn read() -> Differences {
        let text = fs::read_to_string(path("differences")).expect("the list can be read");
        let mut differences = BTreeMap::new();
        let mut case = String::new();
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            match line.strip_prefix("  ") {
                None => {
                    line.clone_into(&mut case);
                    let empty = Difference { result: String::new(), reason: String::new() };
                    let earlier = differences.insert(case.clone(), empty);
                    assert!(earlier.is_none(), "{case}: it is listed twice");
                }
                Some(text) => {
                    let difference = differences.get_mut(&case).expect("a case comes first");
                    match text.strip_prefix("because: ") {
                        Some(reason) => reason.clone_into(&mut difference.reason),
                        None => text.clone_into(&mut difference.result),
                    }
                }
            }
        }
        for (case, difference) in &differences {
            assert!(!difference.result.is_empty(), "{case}: the result is missing");
            assert!(!difference.reason.is_empty(), "{case}: the reason is missing");
        }
        Differences(differences)
    }

    /// Checks `result` against the listed difference, or against etcd's result if none is listed.
    pub(crate) fn check(&self, case: &Case, result: &str) -> Result<(), String> {
        let listed = self.0.get(&case.line);
        let expected = listed.map_or(&case.result, |difference| &difference.result);
        if !matches_expected(result, expected) {
            return Err(format!("  expected {expected}\n  got      {result}"));
        }
        if listed.is_some() && matches_expected(result, &case.result) {
            return Err("  same result as etcd: remove it from differences.txt".to_owned());
        }
        Ok(())
    }
}

/// Whether `result` matches `expected`. Its message may add context, such as where the value was
/// set and how to fix it.
fn matches_expected(result: &str, expected: &str) -> bool {
    match (result.split_once(": "), expected.split_once(": ")) {
        (Some((status, message)), Some((expected_status, expected_message))) => {
            status == expected_status && message.contains(expected_message)
        }
        _ => result == expected,
    }
}
