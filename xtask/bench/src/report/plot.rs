//! Draws SVG plots: cost against store size, latency against offered load, and a run over time.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use plotters::coord::Shift;
use plotters::prelude::*;

use crate::outcome::{Chart, Sample};
use crate::profiler::file_name;
use crate::report::results::Results;

const SIZE: (u32, u32) = (900, 500);
/// The curves cycle through these colours.
const COLOURS: [RGBColor; 8] = [
    RGBColor(0, 90, 181),
    RGBColor(220, 50, 32),
    RGBColor(0, 135, 90),
    RGBColor(180, 110, 0),
    RGBColor(110, 60, 160),
    RGBColor(90, 90, 90),
    RGBColor(0, 150, 170),
    RGBColor(200, 60, 130),
];

/// The name of a figure and its axis label.
type Axis = (&'static str, &'static str);

/// The figures that are plotted against stored keys, offered load and nodes.
const OVER_KEYS: &[Axis] = &[
    ("requests/s", "requests a second"),
    ("server CPU s/1000", "server's CPU seconds for 1000 requests"),
    ("p50 ms", "median latency, ms"),
];
const OVER_OFFERED: &[Axis] =
    &[("p50 ms", "median latency, ms"), ("p99 ms", "99th percentile of latency, ms")];

const OVER_NODES: &[Axis] = &[
    ("done %", "requests done, % of those offered"),
    ("write p99 ms", "99th percentile of a write's latency, ms"),
    ("event p99 ms", "99th percentile from a write to its event, ms"),
];

struct Curve {
    label: String,
    points: Vec<(f64, f64)>,
}

#[derive(Clone, Copy)]
enum Scale {
    Linear,
    /// A logarithmic y axis, for latencies, which span orders of magnitude.
    LogY,
    /// Both axes are logarithmic. A flat curve does not depend on the store's size.
    LogLog,
}

/// The title, axis labels and scale of a plot.
struct Plot<'p> {
    title: &'p str,
    x_label: &'p str,
    y_label: &'p str,
    scale: Scale,
}

/// Writes every plot that has data to `directory`.
pub(crate) fn draw(directory: &Path, results: &Results) -> Result<()> {
    fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
    let charts = [
        (Chart::Growth, "stored keys", OVER_KEYS, Scale::LogLog),
        (Chart::Offered, "requests offered a second", OVER_OFFERED, Scale::LogY),
        (Chart::Nodes, "nodes", OVER_NODES, Scale::LogLog),
    ];
    for (chart, x_label, figures, scale) in charts {
        for (figure, y_label) in figures {
            let title = format!("{figure} over {x_label}");
            let plot = Plot { title: &title, x_label, y_label, scale };
            save(directory, &plot, &curves(results, chart, figure))?;
        }
    }
    for (title, y_label, number) in OVER_TIME {
        let plot = Plot { title, x_label: "seconds", y_label, scale: Scale::Linear };
        save(directory, &plot, &over_time(results, number))?;
    }
    Ok(())
}

/// The curves of a figure, for each load and each server.
fn curves(results: &Results, chart: Chart, figure: &str) -> Vec<Curve> {
    let mut curves: Vec<Curve> = Vec::new();
    for (index, program) in results.programs.iter().enumerate() {
        for (load, point) in results.points().filter(|(_, point)| point.chart == chart) {
            let x = results.spread(index, load, chart.x_figure());
            let Some((x, y)) = x.zip(results.spread(index, load, figure)) else {
                continue;
            };
            let label = format!("{}, {}", point.curve, program.label);
            let at = curves.iter().position(|curve| curve.label == label).unwrap_or_else(|| {
                curves.push(Curve { label, points: Vec::new() });
                curves.len() - 1
            });
            curves[at].points.push((x.median, y.median));
        }
    }
    curves
}

/// Computes a y value from the previous sample and the current one.
type SampleValue = fn(&Sample, &Sample) -> f64;

const OVER_TIME: [(&str, &str, SampleValue); 3] = [
    ("answers over time", "answers a second", |before, now| {
        (now.answers - before.answers) as f64 / (now.seconds - before.seconds)
    }),
    ("memory over time", "MiB, of the member that has most", |_, now| {
        max_mebibytes(&now.resident_bytes)
    }),
    ("disk over time", "MiB, of the member that has most", |_, now| max_mebibytes(&now.disk_bytes)),
];

fn max_mebibytes(bytes: &[u64]) -> f64 {
    bytes.iter().copied().max().unwrap_or(0) as f64 / f64::from(1 << 20)
}

fn over_time(results: &Results, number: SampleValue) -> Vec<Curve> {
    let runs = results.timelines().iter().filter_map(|run| {
        let samples = &run.timeline.samples;
        let pairs = samples.iter().zip(samples.get(1..)?);
        let points = pairs.map(|(before, now)| (now.seconds, number(before, now)));
        let label = results.programs.get(run.program)?.label.clone();
        Some(Curve { label, points: points.collect() })
    });
    runs.collect()
}

/// Writes the plot, unless it has no points.
fn save(directory: &Path, plot: &Plot<'_>, curves: &[Curve]) -> Result<()> {
    if curves.iter().all(|curve| curve.points.is_empty()) {
        return Ok(());
    }
    let path = directory.join(format!("{}.svg", file_name(plot.title)));
    let area = SVGBackend::new(&path, SIZE).into_drawing_area();
    // The error is converted to text because plotters' error type is tied to the backend.
    render(&area, plot, curves).map_err(|error| anyhow!("drawing {}: {error}", path.display()))
}

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

fn render<'a>(
    area: &Area<'a>,
    plot: &Plot<'_>,
    curves: &[Curve],
) -> Result<(), DrawingAreaErrorKind<<SVGBackend<'a> as DrawingBackend>::ErrorType>> {
    area.fill(&WHITE)?;
    let points = || curves.iter().flat_map(|curve| curve.points.iter().copied());
    let right = points().map(|(x, _)| x).fold(0.0, f64::max);
    let left = points().map(|(x, _)| x).fold(right, f64::min);
    let top = points().map(|(_, y)| y).fold(0.0, f64::max) * 1.1;
    // A logarithmic axis cannot show zero.
    let lowest = points().map(|(_, y)| y).filter(|y| *y > 0.0).fold(top, f64::min) / 1.1;
    let mut builder = ChartBuilder::on(area);
    builder.caption(plot.title, ("sans-serif", 20)).margin(12);
    builder.x_label_area_size(45).y_label_area_size(70);
    // Each scale gives a chart of a different type, so the shared code is a macro.
    macro_rules! draw_on {
        ($chart:expr) => {{
            let mut chart = $chart;
            chart
                .configure_mesh()
                .x_desc(plot.x_label)
                .y_desc(plot.y_label)
                .x_label_formatter(&|number| tick_label(*number))
                .y_label_formatter(&|number| tick_label(*number))
                .light_line_style(WHITE)
                .draw()?;
            for (curve, colour) in curves.iter().zip(COLOURS.into_iter().cycle()) {
                let line = LineSeries::new(curve.points.iter().copied(), colour.stroke_width(2));
                chart.draw_series(line)?.label(&curve.label).legend(move |(x, y)| {
                    PathElement::new([(x, y), (x + 18, y)], colour.stroke_width(2))
                });
            }
            chart
                .configure_series_labels()
                .background_style(WHITE.mix(0.8))
                .border_style(BLACK.mix(0.3))
                .draw()?;
        }};
    }
    match plot.scale {
        Scale::Linear => draw_on!(builder.build_cartesian_2d(0.0..right, 0.0..top)?),
        Scale::LogY => {
            draw_on!(builder.build_cartesian_2d(0.0..right, (lowest..top).log_scale())?);
        }
        Scale::LogLog => {
            let x = (left..right * 1.01).log_scale();
            draw_on!(builder.build_cartesian_2d(x, (lowest..top).log_scale())?);
        }
    }
    area.present()
}

fn tick_label(number: f64) -> String {
    // Tick positions accumulate floating-point error.
    let rounded = |number: f64| (number * 1000.0).round() / 1000.0;
    match number {
        1e6.. => format!("{} M", rounded(number / 1e6)),
        1e4.. => format!("{} k", rounded(number / 1e3)),
        _ => rounded(number).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::figures::Figures;
    use crate::outcome::{Measurement, Outcome, Point};
    use crate::report::results::ProgramInfo;

    fn grown() -> Results {
        let label = "this".to_owned();
        let mut results = Results::new(vec![ProgramInfo { label, ..ProgramInfo::default() }]);
        for (load, keys, rate) in [("put at 10 k", 1e4, 50.0), ("put at 1 M", 1e6, 40.0)] {
            let mut figures = Figures::default();
            figures.set("keys", keys);
            figures.set("requests/s", rate);
            let point = Some(Point { chart: Chart::Growth, curve: "put".to_owned() });
            let measurement = Measurement { load: load.to_owned(), point, figures };
            results.add(0, Outcome { measurements: vec![measurement], timeline: None });
        }
        results
    }

    #[test]
    fn points_of_a_load_make_one_curve() {
        let curves = curves(&grown(), Chart::Growth, "requests/s");
        assert_eq!(curves.len(), 1);
        assert_eq!(curves[0].label, "put, this");
        assert_eq!(curves[0].points, [(1e4, 50.0), (1e6, 40.0)]);
    }

    #[test]
    fn numbers_at_an_axis_are_short() {
        let texts = [0.05, 3.0, 9000.0, 10_000.0, 250_000.0, 1e7].map(tick_label);
        assert_eq!(texts, ["0.05", "3", "9000", "10 k", "250 k", "10 M"]);
    }

    #[test]
    fn only_what_was_measured_is_drawn() -> Result<()> {
        let directory = tempfile::tempdir()?;
        draw(directory.path(), &grown())?;
        let drawn: Vec<_> = fs::read_dir(directory.path())?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect::<Result<_>>()?;
        assert_eq!(drawn, ["requests-s-over-stored-keys.svg"]);
        let plot = fs::read_to_string(directory.path().join(&drawn[0]))?;
        assert!(plot.contains("<svg") && plot.contains("put, this"));
        Ok(())
    }
}
