//! Formats the results as Markdown tables.

use comfy_table::{Cell, CellAlignment, Table, presets};

use crate::figures::{Ratio, Spread};
use crate::report::baseline::{Change, changes};
use crate::report::results::Results;
use crate::report::targets::{GROUPS, Target, has_target};
use crate::scenario::interfaces;

/// The figures in the table of all loads, with their column titles.
const COLUMNS: [(&str, &str); 11] = [
    ("requests/s", "requests/s"),
    ("p50 ms", "p50 ms"),
    ("p90 ms", "p90"),
    ("p99 ms", "p99"),
    ("p99.9 ms", "p99.9"),
    ("max ms", "max"),
    ("server CPU s/1000", "servers' CPU s/1000"),
    ("client CPU s/1000", "client's"),
    ("resident MiB", "resident MiB"),
    ("written KiB/1000", "written KiB/1000"),
    ("fsyncs/1000", "fsyncs/1000"),
];

/// Builds a table for each group of targets that has results. Returns them with their titles.
pub(crate) fn targets(results: &Results) -> impl Iterator<Item = (&'static str, Table)> {
    GROUPS.iter().filter_map(|(title, targets)| Some((*title, target_group(results, targets)?)))
}

/// Builds a table of targets, each with the medians, their ratio and its spread.
fn target_group(results: &Results, targets: &[Target]) -> Option<Table> {
    let mut table = new();
    let mut header = vec!["load", "figure"];
    header.extend(labels(results));
    header.extend(["ratio", "from", "to", "wanted", ""]);
    table.set_header(header);
    for target in targets {
        let Some(own) = results.spread(0, target.load, target.figure) else { continue };
        let ratio = results.ratio(target.load, target.figure);
        let holds = target.threshold.holds(ratio.map(|ratio| ratio.of_medians), own.median);
        let mut row = vec![Cell::new(target.load), Cell::new(target.figure)];
        for program in 0..results.programs.len() {
            row.push(median(results.spread(program, target.load, target.figure)));
        }
        row.extend([
            value(ratio.map(|ratio| ratio.of_medians)),
            value(ratio.map(|ratio| ratio.from)),
            value(ratio.map(|ratio| ratio.to)),
        ]);
        row.push(Cell::new(target.threshold));
        row.push(Cell::new(match holds {
            Some(true) => "holds",
            Some(false) => "misses",
            None => "",
        }));
        table.add_row(row);
    }
    (!table.is_empty()).then_some(table)
}

/// Builds the table of all loads' medians. With two servers it adds the ratio of the medians, and
/// the lowest and highest ratio within a pair of runs.
pub(crate) fn all_loads(results: &Results) -> Table {
    let mut table = new();
    let columns: Vec<_> = COLUMNS
        .into_iter()
        .filter(|(figure, _)| results.loads().any(|load| has(results, load, figure)))
        .collect();
    let names = columns.iter().map(|(_, column)| *column);
    table.set_header(["load", "server"].into_iter().chain(names));
    for load in results.loads() {
        if !columns.iter().any(|(figure, _)| has(results, load, figure)) {
            continue;
        }
        for (program, label) in labels(results).enumerate() {
            let spreads = columns.iter().map(|(figure, _)| results.spread(program, load, figure));
            add(&mut table, load, label, spreads.map(median));
        }
        let ratios: Vec<_> =
            columns.iter().map(|(figure, _)| results.ratio(load, figure)).collect();
        if ratios.iter().any(Option::is_some) {
            add(&mut table, load, "ratio", ratios.into_iter().map(ratio));
        }
    }
    table
}

/// Builds the table of figures that only some loads have, one per row.
pub(crate) fn others(results: &Results) -> Option<Table> {
    let mut table = new();
    let has_other = results.programs.len() > 1;
    let header = ["load", "figure"].into_iter().chain(labels(results));
    table.set_header(header.chain(has_other.then_some("ratio")));
    for load in results.loads() {
        for figure in results
            .figures(load)
            .into_iter()
            .filter(|figure| is_extra_figure(results, load, figure))
        {
            let mut row = vec![Cell::new(load), Cell::new(figure)];
            let programs = 0..results.programs.len();
            row.extend(programs.map(|program| median(results.spread(program, load, figure))));
            row.extend(has_other.then(|| ratio(results.ratio(load, figure))));
            table.add_row(row);
        }
    }
    (!table.is_empty()).then_some(table)
}

/// Whether a figure adds information to the table of all loads and to the load's name.
fn is_extra_figure(results: &Results, load: &str, figure: &str) -> bool {
    let mut spreads =
        (0..results.programs.len()).filter_map(|program| results.spread(program, load, figure));
    match figure {
        "keys" | "nodes" | "rate" | interfaces::CPU | interfaces::WAIT => false,
        "failed" => spreads.any(|spread| spread.greatest > 0.0),
        // For most loads this figure is proportional to the request rate.
        "moved/s" => has_target(load, figure),
        _ => COLUMNS.iter().all(|(shown, _)| *shown != figure),
    }
}

/// Builds the table that compares the current medians with the baseline's.
pub(crate) fn baseline(then: &Results, now: &Results) -> Option<Table> {
    let mut table = new();
    table.set_header(["load", "figure", "server", "then", "now", "now / then"]);
    for change in changes(then, now) {
        let ratio = change.ratio();
        let Change { load, figure, server, then, now } = change;
        let mut row = vec![Cell::new(load), Cell::new(figure), Cell::new(server)];
        row.extend([Some(then), Some(now), ratio].map(value));
        table.add_row(row);
    }
    (!table.is_empty()).then_some(table)
}

pub(super) fn new() -> Table {
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table
}

fn add(table: &mut Table, load: &str, server: &str, cells: impl Iterator<Item = Cell>) {
    table.add_row([Cell::new(load), Cell::new(server)].into_iter().chain(cells));
}

fn labels(results: &Results) -> impl Iterator<Item = &str> {
    results.programs.iter().map(|program| program.label.as_str())
}

fn has(results: &Results, load: &str, figure: &str) -> bool {
    (0..results.programs.len()).any(|program| results.spread(program, load, figure).is_some())
}

pub(super) fn median(spread: Option<Spread>) -> Cell {
    value(spread.map(|spread| spread.median))
}

fn ratio(ratio: Option<Ratio>) -> Cell {
    let text = ratio.map_or_else(String::new, |Ratio { of_medians, from, to }| {
        match (digits(of_medians), digits(from), digits(to)) {
            (median, from, to) if from == median && to == median => median,
            (median, from, to) => format!("{median} ({from}–{to})"),
        }
    });
    Cell::new(text).set_alignment(CellAlignment::Right)
}

pub(super) fn value(value: Option<f64>) -> Cell {
    Cell::new(value.map_or_else(String::new, digits)).set_alignment(CellAlignment::Right)
}

/// Formats a number with about three significant digits and at most three decimals.
fn digits(value: f64) -> String {
    match value.abs() {
        100.0.. => format!("{value:.0}"),
        10.0.. => format!("{value:.1}"),
        1.0.. => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figures;
    use crate::outcome::Outcome;
    use crate::report::results::tests::results;

    fn cells(line: &str) -> Vec<&str> {
        line.trim_matches('|').split('|').map(str::trim).collect()
    }

    #[test]
    fn a_load_has_a_line_for_each_server_and_one_for_the_ratio() {
        let table = all_loads(&results(&[(20.0, 10.0), (60.0, 20.0), (40.0, 40.0)])).to_string();
        let lines: Vec<_> = table.lines().map(cells).collect();
        assert_eq!(lines[0], ["load", "server", "requests/s"]);
        assert_eq!(lines[2], ["put", "this", "40.0"]);
        assert_eq!(lines[3], ["put", "other", "20.0"]);
        assert_eq!(lines[4], ["put", "ratio", "2.00 (1.00–3.00)"]);
        assert_eq!(lines.len(), 5);
    }

    #[test]
    fn a_target_holds_by_the_ratio_of_medians() {
        let table = targets(&results(&[(60.0, 10.0)])).next().map(|(_, table)| table.to_string());
        let table = table.unwrap_or_default();
        let lines: Vec<_> = table.lines().map(cells).collect();
        let row = ["put", "requests/s", "60.0", "10.0", "6.00", "6.00", "6.00", "≥ 6 ×", "holds"];
        assert_eq!(lines[2], row);
    }

    #[test]
    fn only_extra_figures_are_listed() {
        let mut results = results(&[]);
        let mut add = |load, figure, value| {
            let mut figures = Figures::default();
            figures.set(figure, value);
            results.add(0, Outcome::from(vec![(load, figures)]));
        };
        add("put", "moved/s", 1.0);
        add("put", "failed", 0.0);
        add("put", "rate", 5.0);
        add("get", "failed", 2.0);
        add("list", "moved/s", 3.0);
        let table = others(&results).map(|table| table.to_string()).unwrap_or_default();
        let lines: Vec<_> = table.lines().skip(2).map(cells).collect();
        assert_eq!(lines, [["get", "failed", "2.00", "", ""], ["list", "moved/s", "3.00", "", ""]]);
    }

    #[test]
    fn the_baseline_table_shows_both_medians_and_their_ratio() {
        let table = baseline(&results(&[(20.0, 10.0)]), &results(&[(30.0, 10.0)]));
        let table = table.map(|table| table.to_string()).unwrap_or_default();
        let lines: Vec<_> = table.lines().map(cells).collect();
        assert_eq!(lines[2], ["put", "requests/s", "this", "20.0", "30.0", "1.50"]);
        assert_eq!(lines[3], ["put", "requests/s", "other", "10.0", "10.0", "1.00"]);
    }
}
