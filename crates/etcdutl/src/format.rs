//! The output formats.

use std::fmt::Write as _;

use serde::Serialize;

use crate::failure::Failure;

/// A value of `--write-out`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Simple,
    Fields,
    Json,
    Protobuf,
    Table,
}

/// A result that can be printed in each format.
pub(crate) trait Report: Serialize {
    /// The names of the columns with their values.
    fn columns(&self) -> Vec<(&'static str, String)>;
    /// The names of the fields with their values.
    fn fields(&self) -> Vec<(&'static str, String)>;
}

impl Format {
    pub(crate) fn parse(name: &str) -> Result<Format, Failure> {
        Ok(match name {
            "simple" => Format::Simple,
            "fields" => Format::Fields,
            "json" => Format::Json,
            "protobuf" => Format::Protobuf,
            "table" => Format::Table,
            _ => return Err(Failure::unsupported("unsupported output format")),
        })
    }

    /// Formats a result, with a trailing newline.
    pub(crate) fn print(self, report: &impl Report) -> Result<String, Failure> {
        Ok(match self {
            Format::Simple => {
                let cells = report.columns().into_iter().map(|(_, cell)| cell);
                cells.collect::<Vec<_>>().join(", ") + "\n"
            }
            Format::Fields => {
                let lines = report.fields().into_iter();
                lines.map(|(name, value)| format!("\"{name}\" : {value}\n")).collect()
            }
            Format::Json => {
                serde_json::to_string(report).expect("numbers and text are JSON") + "\n"
            }
            Format::Protobuf => {
                return Err(Failure::unsupported("protobuf not supported as output format"));
            }
            Format::Table => table(&report.columns()),
        })
    }
}

/// Draws a table with a header and one row.
fn table(columns: &[(&str, String)]) -> String {
    let widths = columns.iter().map(|(name, cell)| name.len().max(cell.len()));
    let widths = widths.collect::<Vec<_>>();
    let rule = |left: &str, between: &str, right: &str| {
        let lines = widths.iter().map(|width| "─".repeat(width + 2)).collect::<Vec<_>>();
        format!("{left}{}{right}\n", lines.join(between))
    };
    let (mut names, mut cells) = ("│".to_owned(), "│".to_owned());
    for ((name, cell), width) in columns.iter().zip(&widths) {
        write!(names, " {:^width$} │", name.to_uppercase())
            .expect("writing to a string cannot fail");
        write!(cells, " {cell:>width$} │").expect("writing to a string cannot fail");
    }
    let (top, middle, bottom) = (rule("┌", "┬", "┐"), rule("├", "┼", "┤"), rule("└", "┴", "┘"));
    format!("{top}{names}\n{middle}{cells}\n{bottom}")
}

/// Formats a size with a decimal unit: `25 kB`, `1.2 MB`.
pub(crate) fn size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let (mut scaled, mut unit) = (bytes as f64, 0);
    while scaled >= 1000.0 {
        scaled /= 1000.0;
        unit += 1;
    }
    let rounded = (scaled * 10.0 + 0.5).floor() / 10.0;
    let digits = usize::from(unit > 0 && rounded < 10.0);
    format!("{rounded:.digits$} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_two_digits_at_least() {
        for (bytes, text) in [
            (0, "0 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (1049, "1.0 kB"),
            (1050, "1.1 kB"),
            (9949, "9.9 kB"),
            (9950, "10 kB"),
            (24_576, "25 kB"),
            (16_500, "16 kB"),
            (17_500, "18 kB"),
            (999_999, "1000 kB"),
            (16_801_792, "17 MB"),
            (u64::MAX, "18 EB"),
        ] {
            assert_eq!(size(bytes), text, "{bytes}");
        }
    }
}
