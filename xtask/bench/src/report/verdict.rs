//! Says for each figure, and in one last line, whether two builds differ beyond the noise.

use comfy_table::Cell;

use crate::report::paired_test::Estimate;
use crate::report::results::Results;
use crate::report::table::{self, median, value};

/// `judged` names the loads and their figures.
pub(crate) fn describe(results: &Results, judged: &[(String, &str)]) -> String {
    let mut table = table::new();
    table.set_header(["load", "figure", "this", "other", "ratio", "from", "to", "this is"]);
    let (mut better, mut worse, mut missing) = (0, 0, 0);
    for (load, figure) in judged {
        let ratios = results.ratio_of_each_pair(load, figure);
        let estimate = ratios.and_then(|ratios| Estimate::of(&ratios, judged.len()));
        let (verdict, count) = match estimate {
            None => ("not judged", &mut missing),
            Some(estimate) if !estimate.differs() => ("within the noise", &mut 0),
            // Only of a rate is more better.
            Some(estimate) if (estimate.ratio > 1.0) == figure.ends_with("/s") => {
                ("better", &mut better)
            }
            Some(_) => ("worse", &mut worse),
        };
        *count += 1;
        let mut row = vec![Cell::new(load), Cell::new(figure)];
        row.extend([0, 1].map(|program| median(results.spread(program, load, figure))));
        let numbers = estimate.map(|Estimate { ratio, from, to }| [ratio, from, to].map(Some));
        row.extend(numbers.unwrap_or_default().map(value));
        row.push(Cell::new(verdict));
        table.add_row(row);
    }
    let answer = match (better + worse, missing) {
        (1.., _) => "The builds differ beyond the noise",
        (_, 1..) => "No verdict, for lack of runs or samples",
        _ => "The builds do not differ beyond the noise",
    };
    let counts = format!("{better} better, {worse} worse, {missing} not judged");
    format!("{table}\n\n{answer}: of this build's {} figures, {counts}.", judged.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::results::tests::{outcome, results};

    /// The machine's speed drifts far more than the builds differ.
    const SLOWER: [(f64, f64); 4] = [(95.0, 100.0), (189.0, 200.0), (48.0, 50.0), (380.0, 400.0)];

    fn last_line(results: &Results) -> String {
        let text = describe(results, &[("put".to_owned(), "requests/s")]);
        text.lines().last().unwrap_or_default().to_owned()
    }

    #[test]
    fn pairs_cancel_the_drift_of_the_machine() {
        let line = last_line(&results(&SLOWER.repeat(2)));
        assert!(line.starts_with("The builds differ") && line.contains("0 better, 1 worse"));
        let faster = SLOWER.map(|(ours, theirs)| (theirs, ours));
        assert!(last_line(&results(&faster.repeat(2))).contains("1 better, 0 worse"));
    }

    #[test]
    fn noise_is_no_difference() {
        let results = results(&[(90.0, 100.0), (104.0, 100.0), (95.0, 100.0)].repeat(2));
        assert!(last_line(&results).starts_with("The builds do not differ"));
    }

    #[test]
    fn a_missing_run_gives_no_verdict() {
        assert!(last_line(&results(&[])).starts_with("No verdict"));
        let mut results = results(&SLOWER.repeat(2));
        results.add(0, outcome("put", 1.0));
        assert!(last_line(&results).starts_with("No verdict"));
    }
}
