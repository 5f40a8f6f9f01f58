//! Prints a result in each output format.

use etcd_cli::{Failure, Format, table};
use etcd_recovery::DataCopy;
use serde::Serialize;

/// The result of a restore or a salvage.
pub(crate) struct Recovered {
    pub(crate) output: String,
    /// What it has recovered, before any bump. `None` if that cannot be read.
    pub(crate) copy: Option<DataCopy>,
}

/// A result that can be printed in each format.
pub(crate) trait Report: Serialize {
    /// The names of the columns with their values.
    fn columns(&self) -> Vec<(&'static str, String)>;
    /// The names of the fields with their values.
    fn fields(&self) -> Vec<(&'static str, String)>;
}

/// Formats a result, with a trailing newline.
pub(crate) fn render(format: Format, report: &impl Report) -> Result<String, Failure> {
    Ok(match format {
        Format::Simple => {
            let cells = report.columns().into_iter().map(|(_, cell)| cell);
            cells.collect::<Vec<_>>().join(", ") + "\n"
        }
        Format::Fields => {
            let lines = report.fields().into_iter();
            lines.map(|(name, value)| format!("\"{name}\" : {value}\n")).collect()
        }
        Format::Json => serde_json::to_string(report).expect("numbers and text are JSON") + "\n",
        Format::Protobuf => {
            return Err(Failure::unsupported("protobuf not supported as output format"));
        }
        Format::Table => {
            let (names, cells): (Vec<_>, Vec<_>) = report.columns().into_iter().unzip();
            table(&names, &[cells])
        }
    })
}
