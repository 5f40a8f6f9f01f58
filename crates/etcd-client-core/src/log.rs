//! Writes log lines to stderr as JSON, like etcd's client library.

use std::panic::Location;

use chrono::{Local, SecondsFormat};
use etcd_cli::print_error;
use serde_json::json;

/// Writes one line, with the caller's place in the source.
#[track_caller]
pub fn log(level: &str, message: &str, fields: &[(&str, &str)]) {
    let time = Local::now().to_rfc3339_opts(SecondsFormat::Micros, true);
    let caller = Location::caller();
    let file = caller.file().rsplit('/').next().unwrap_or_default();
    let caller = format!("etcdctl/{file}:{}", caller.line());
    let first = [("level", level), ("ts", &time), ("caller", &caller), ("msg", message)];
    let pairs =
        first.iter().chain(fields).map(|(name, value)| format!("{}:{}", json!(name), json!(value)));
    print_error(&format!("{{{}}}\n", Vec::from_iter(pairs).join(",")));
}
