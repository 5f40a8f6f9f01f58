//! Formats log lines like zap, etcd's logging library.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use chrono::Local;
use indexmap::IndexMap;
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use crate::FATAL;
use crate::repeats::Repeats;
use crate::timestamp::timestamp;

/// zap's encodings.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Zap {
    /// One JSON object: `level`, `ts`, `caller`, `msg`, then the event's fields.
    Json,
    /// Text separated by tabs, with the event's fields as JSON at the end.
    Console,
}

impl Zap {
    /// Formats a warning about one output. It is written directly, and not through `tracing`.
    pub(crate) fn warning(self, message: &str, field: &str, value: Value) -> String {
        let others = IndexMap::from_iter([(field.to_owned(), value)]);
        let fields = Fields { message: message.to_owned(), others };
        self.line("warn", env!("CARGO_PKG_NAME").to_owned(), fields)
    }

    fn line(self, level: &str, caller: String, fields: Fields) -> String {
        let time = timestamp(Local::now().fixed_offset());
        let Fields { message, others } = fields;
        match self {
            Zap::Json => {
                let mut line = IndexMap::new();
                line.insert("level".to_owned(), level.into());
                line.insert("ts".to_owned(), time.into());
                line.insert("caller".to_owned(), caller.into());
                line.insert("msg".to_owned(), message.into());
                line.extend(others);
                format!("{}\n", JsonObject(line))
            }
            Zap::Console if others.is_empty() => format!("{time}\t{level}\t{caller}\t{message}\n"),
            Zap::Console => {
                format!("{time}\t{level}\t{caller}\t{message}\t{}\n", JsonObject(others))
            }
        }
    }
}

/// Displays fields as JSON, in the order of their insertion.
///
/// A `serde_json::Map` would need the feature `preserve_order`, which affects the whole program.
struct JsonObject(IndexMap<String, Value>);

impl fmt::Display for JsonObject {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("{")?;
        for (index, (name, value)) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(formatter, "{comma}{}:{value}", Value::from(name.as_str()))?;
        }
        formatter.write_str("}")
    }
}

/// Formats the lines of one output, and leaves out repeated ones.
pub(crate) struct Formatter {
    encoding: Zap,
    repeats: Mutex<Repeats>,
}

impl Formatter {
    pub(crate) fn new(encoding: Zap) -> Formatter {
        Formatter { encoding, repeats: Mutex::default() }
    }
}

impl<S, N> FormatEvent<S, N> for Formatter
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let metadata = event.metadata();
        if LevelFilter::current() < LevelFilter::DEBUG {
            let mut repeats = self.repeats.lock().unwrap_or_else(PoisonError::into_inner);
            match repeats.admit(&fields.message, &fields.others, Instant::now()) {
                None => return Ok(()),
                Some(0) => {}
                Some(count) => drop(fields.others.insert("suppressed".to_owned(), count.into())),
            }
        }
        writer.write_str(&self.encoding.line(level(metadata), caller(metadata), fields))
    }
}

fn level(metadata: &Metadata<'_>) -> &'static str {
    match *metadata.level() {
        Level::ERROR if metadata.target() == FATAL => "fatal",
        Level::ERROR => "error",
        Level::WARN => "warn",
        Level::INFO => "info",
        Level::DEBUG | Level::TRACE => "debug",
    }
}

/// Crate, file and line, like package, file and line in zap's short form.
fn caller(metadata: &Metadata<'_>) -> String {
    let file = metadata.file().unwrap_or("unknown");
    let short = file.split_once("/src/").map(|(directory, file)| {
        let package = directory.rsplit('/').next().unwrap_or(directory);
        format!("{package}/{file}")
    });
    let file = short.unwrap_or_else(|| file.to_owned());
    match metadata.line() {
        Some(line) => format!("{file}:{line}"),
        None => file,
    }
}

/// The fields of an event.
#[derive(Default)]
struct Fields {
    message: String,
    others: IndexMap<String, Value>,
}

impl Fields {
    fn insert(&mut self, field: &Field, value: impl Into<Value>) {
        // Names in Rust have underscores where etcd's fields have hyphens.
        self.others.insert(field.name().replace('_', "-"), value.into());
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.message = format!("{value:?}");
        } else {
            let text = format!("{value:?}");
            // A list of strings is a JSON array, as in etcd.
            match text.starts_with('[').then(|| serde_json::from_str::<Vec<String>>(&text)) {
                Some(Ok(list)) => self.insert(field, list),
                _ => self.insert(field, text),
            }
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => value.clone_into(&mut self.message),
            // A JSON object, whose fields are added to the event's, as in etcd.
            "configuration" => match serde_json::from_str(value) {
                Ok(Value::Object(fields)) => self.others.extend(fields),
                _ => self.insert(field, value),
            },
            _ => self.insert(field, value),
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.insert(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.insert(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.insert(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.insert(field, value);
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.insert(field, value.to_string());
    }
}
