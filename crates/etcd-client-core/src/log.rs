//! Writes log lines to stderr as JSON, like etcd's client library.

use std::panic::Location;

use chrono::{Local, SecondsFormat};
use etcd_cli::print_error;
use serde::Serializer as _;

/// Writes one line, with the caller's place in the source.
#[track_caller]
pub fn log(level: &str, message: &str, fields: &[(&str, &str)]) {
    let time = Local::now().to_rfc3339_opts(SecondsFormat::Micros, true);
    let caller = Location::caller();
    let file = caller.file().rsplit('/').next().unwrap_or_default();
    let caller = format!("etcdctl/{file}:{}", caller.line());
    let first = [("level", level), ("ts", &time), ("caller", &caller), ("msg", message)];
    let pairs = first.into_iter().chain(fields.iter().copied());
    // A map of serde_json would sort the names, and etcd's order begins with the level.
    let mut line = Vec::new();
    serde_json::Serializer::new(&mut line).collect_map(pairs).expect("strings are valid in JSON");
    line.push(b'\n');
    print_error(&String::from_utf8_lossy(&line));
}
