//! Tests how results are aggregated, saved and loaded.

use super::*;

pub(crate) fn outcome(load: &'static str, rate: f64) -> Outcome {
    let mut figures = Figures::default();
    figures.set("requests/s", rate);
    Outcome::from(vec![(load, figures)])
}

pub(crate) fn results(runs: &[(f64, f64)]) -> Results {
    let described = |label: &str| ProgramInfo { label: label.to_owned(), ..ProgramInfo::default() };
    let mut results = Results::new(vec![described("this"), described("other")]);
    for (ours, theirs) in runs {
        // Which of the two goes first changes from run to run.
        results.add(1, outcome("put", *theirs));
        results.add(0, outcome("put", *ours));
    }
    results
}

#[test]
fn runs_are_paired_in_their_order() {
    let ratio = results(&[(20.0, 10.0), (60.0, 20.0), (40.0, 40.0)]).ratio("put", "requests/s");
    assert_eq!(ratio, Some(Ratio { of_medians: 2.0, from: 1.0, to: 3.0 }));
}

#[test]
fn cpu_time_is_compared_only_where_both_servers_keep_up() {
    let ratio = |figure_of_other, value| {
        let mut results = results(&[]);
        for program in 0..2 {
            let mut figures = Figures::default();
            figures.set("rate", 100.0);
            figures.set("requests/s", 100.0);
            figures.set("server CPU s/1000", 1.0 + program as f64);
            if program == 1 {
                figures.set(figure_of_other, value);
            }
            results.add(program, Outcome::from(vec![("put", figures)]));
        }
        assert!(results.ratio("put", "requests/s").is_some());
        results.ratio("put", "server CPU s/1000").map(|ratio| ratio.of_medians)
    };
    assert_eq!(ratio("p99 ms", 900.0), Some(0.5));
    assert_eq!(ratio("p99 ms", 1100.0), None);
    assert_eq!(ratio("requests/s", 90.0), None);
    assert_eq!(ratio("events %", 90.0), None);
    assert_eq!(ratio("event p99 ms", 1100.0), None);
}

#[test]
fn a_load_that_only_one_server_has_gives_no_ratio() {
    let mut results = results(&[]);
    results.add(0, outcome("list, streamed", 5.0));
    assert_eq!(results.ratio("list, streamed", "requests/s"), None);
    let spread = results.spread(0, "list, streamed", "requests/s");
    assert_eq!(spread.map(|spread| spread.median), Some(5.0));
    assert_eq!(results.spread(1, "list, streamed", "requests/s"), None);
}

#[test]
fn loads_keep_their_order() {
    let mut results = results(&[(1.0, 1.0)]);
    results.add(0, outcome("get", 1.0));
    results.add(0, outcome("put", 1.0));
    assert_eq!(results.loads().collect::<Vec<_>>(), ["put", "get"]);
}

#[test]
fn results_round_trip_through_a_file() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("results.json");
    let written = results(&[(20.0, 10.0)]);
    written.write(&path)?;
    let read = Results::read(&path)?;
    assert_eq!(read.programs, written.programs);
    assert_eq!(read.ratio("put", "requests/s"), written.ratio("put", "requests/s"));
    Ok(())
}
