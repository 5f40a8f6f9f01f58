//! The output formats.

use crate::failure::Failure;
use crate::flag::{Candidates, Flag};
use crate::flag_value::Kind;

/// A value of `--write-out`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Plain text.
    Simple,
    /// One field a line.
    Fields,
    /// One line of JSON.
    Json,
    /// The binary message.
    Protobuf,
    /// A table with borders.
    Table,
}

impl Format {
    /// The flag that selects the format.
    pub const FLAG: Flag = Flag::new(
        "write-out",
        Kind::Text,
        "simple",
        "set the output format (fields, json, protobuf, simple, table)",
    )
    .shorthand('w')
    .candidates(Candidates::Values(&["fields", "json", "protobuf", "simple", "table"]));

    /// The format with this name.
    pub fn parse(name: &str) -> Result<Format, Failure> {
        Ok(match name {
            "simple" => Format::Simple,
            "fields" => Format::Fields,
            "json" => Format::Json,
            "protobuf" => Format::Protobuf,
            "table" => Format::Table,
            _ => return Err(Failure::unsupported("unsupported output format")),
        })
    }
}

/// Formats a size with a decimal unit: `25 kB`, `1.2 MB`.
pub fn size(bytes: u64) -> String {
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
