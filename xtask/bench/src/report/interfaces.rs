//! The table of the scenario `interfaces`.

use comfy_table::{Cell, Table};

use crate::report::results::Results;
use crate::report::table::{new, value};
use crate::scenario::interfaces::{self, CPU, VARIANTS, WAIT, load_name};

/// Has a line for each row that ran, with the worst ratio of processor time first.
pub(crate) fn table(results: &Results) -> Option<Table> {
    let mut lines = Vec::new();
    for row in interfaces::loads() {
        let loads = VARIANTS.map(|(variant, ..)| load_name(row, variant));
        let own = |load: &str, figure| Some(results.spread(0, load, figure)?.median);
        let ratio = |load: &str, figure| Some(results.ratio(load, figure)?.of_medians);
        let [one, _, large, _] = &loads;
        let Some(cpu) = own(one, CPU) else { continue };
        let ratios = loads.each_ref().map(|load| ratio(load, CPU));
        let figures = [Some(cpu), own(large, CPU), own(one, WAIT), ratio(one, WAIT)];
        let cells = figures.into_iter().chain(ratios).map(value);
        let worst = ratios.into_iter().flatten().fold(0.0, f64::max);
        lines.push((worst, Vec::from_iter([Cell::new(row)].into_iter().chain(cells))));
    }
    lines.sort_by(|one, other| other.0.total_cmp(&one.0));
    let mut table = new();
    let header = ["call", "CPU ms", "large", "wait ms", "ratio"].map(str::to_owned);
    let variants = VARIANTS.map(|(variant, ..)| format!("CPU ratio: {variant}"));
    table.set_header(header.into_iter().chain(variants));
    table.add_rows(lines.into_iter().map(|(_, cells)| cells));
    (!table.is_empty()).then_some(table)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figures;
    use crate::outcome::Outcome;
    use crate::report::results::tests::results;

    #[test]
    fn the_row_with_the_worst_variant_comes_first() {
        let mut results = results(&[]);
        for (load, costs) in [
            ("gRPC put: one", [1.0, 2.0]),
            ("gRPC get: one", [1.0, 4.0]),
            ("gRPC get: many", [3.0, 1.0]),
        ] {
            for (program, cost) in costs.into_iter().enumerate() {
                let mut figures = Figures::default();
                figures.set(CPU, cost);
                results.add(program, Outcome::from(vec![(load, figures)]));
            }
        }
        let table = table(&results).expect("two rows").to_string().replace(' ', "");
        let lines: Vec<_> = table.lines().skip(2).collect();
        assert_eq!(lines, ["|gRPCget|1.00||||0.250|3.00|||", "|gRPCput|1.00||||0.500||||"]);
    }
}
