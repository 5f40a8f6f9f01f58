//! Prints responses in the format of `--write-out`.

pub mod endpoint;
pub mod json;
pub mod fields;
pub mod protobuf;
mod simple;
pub mod range;

use std::fmt::Write as _;

use etcd_cli::{Failure, Format, quote, table};
use etcd_proto::mvccpb::KeyValue;

use self::fields::{FieldWriter, Fields};
use self::json::Json;
use self::protobuf::Protobuf;
use crate::Result;
use crate::terminal::print;

/// Prints responses as the global flags ask.
#[derive(Debug, Clone, Copy)]
pub struct Printer {
    /// The value of `--write-out`.
    pub format: Format,
    /// Whether `--hex` is on.
    pub is_hex: bool,
    /// Whether the simple format has values only.
    pub omits_keys: bool,
}

/// A response that can be printed.
pub trait Report: Json + Fields + Protobuf {}

impl<R: Json + Fields + Protobuf> Report for R {}

impl Printer {
    /// Prints a response, whose text in the simple format is `simple`.
    pub fn print(self, report: &dyn Report, simple: impl AsRef<[u8]>) -> Result {
        match self.format {
            Format::Simple => print(simple),
            Format::Json => print(report.json() + "\n"),
            Format::Fields if report.has_fields() => {
                print(FieldWriter::new(self.is_hex).add(report).finish())
            }
            Format::Fields => Err(unsupported("fields")),
            Format::Protobuf => print(report.protobuf()?),
            Format::Table => Err(unsupported("table")),
        }
    }

    /// A key or a value as one printable word, or with `--hex` in hexadecimal.
    pub fn word(self, bytes: &[u8]) -> String {
        match self.is_hex {
            true => bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect(),
            false => word(bytes),
        }
    }

    /// A value as printable text without quotes, or with `--hex` in hexadecimal.
    pub fn text(self, bytes: &[u8]) -> String {
        if self.is_hex { self.word(bytes) } else { escape(bytes) }
    }

    /// The table of `get`.
    pub fn pair_table(self, kvs: &[KeyValue]) -> String {
        let rows = kvs.iter().map(|kv| {
            let lease = if kv.lease == 0 { String::new() } else { lease_id(kv.lease) };
            vec![self.word(&kv.key), self.text(&kv.value), kv.mod_revision.to_string(), lease]
        });
        table(&["key", "value", "mod revision", "lease"], &Vec::from_iter(rows))
    }

    /// Prints a response that has a table. In the simple format commas separate the cells.
    pub fn print_rows(self, report: &dyn Report, names: &[&str], rows: &[Vec<String>]) -> Result {
        match self.format {
            Format::Table => print(table(names, rows)),
            _ => self.print(report, lines(rows.iter().map(|row| row.join(", ")))),
        }
    }
}

/// The text itself if it is one printable word, and else in quotes, with escapes.
pub fn word(text: impl AsRef<[u8]>) -> String {
    let (text, mut quoted) = (text.as_ref(), quote(&text));
    let is_plain = quoted.len() == text.len() + 2 && !text.is_empty() && !text.contains(&b' ');
    if is_plain {
        quoted.pop();
        quoted.remove(0);
    }
    quoted
}

/// Escapes backslashes and what is not printable, in text that ends its line or has a cell of its own.
pub fn escape(text: &[u8]) -> String {
    let quoted = quote(text);
    quoted[1..quoted.len() - 1].replace("\\\"", "\"")
}

/// Puts each item on a line.
pub fn lines(items: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    let mut text = String::new();
    for item in items {
        writeln!(text, "{item}").expect("writing to a string cannot fail");
    }
    text
}

/// Formats a lease id as Go does: with a sign instead of the two's complement.
pub fn lease_id(id: i64) -> String {
    if id < 0 { format!("-{:015x}", id.unsigned_abs()) } else { format!("{id:016x}") }
}

/// The error for a format that a command lacks, in etcd's words.
pub fn unsupported(format: &str) -> Failure {
    Failure::unsupported(format!("{format} not supported as output format"))
}
