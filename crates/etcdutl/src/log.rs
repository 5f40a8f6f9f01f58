//! Writes log lines to stderr in etcd's format.

use std::panic::Location;

use chrono::{Local, SecondsFormat};
use serde_json::Value;

use crate::progress::print_error;

/// The names of a line's fields, with their values.
pub(crate) type Fields<'f> = &'f [(&'f str, Value)];

#[track_caller]
pub(crate) fn info(message: &str, fields: Fields<'_>) {
    write("info", message, fields);
}

#[track_caller]
pub(crate) fn warn(message: &str, fields: Fields<'_>) {
    write("warn", message, fields);
}

#[track_caller]
pub(crate) fn error(message: &str, fields: Fields<'_>) {
    write("error", message, fields);
}

#[track_caller]
fn write(level: &str, message: &str, fields: Fields<'_>) {
    let time = Local::now().to_rfc3339_opts(SecondsFormat::Secs, true);
    let caller = Location::caller();
    let file = caller.file().rsplit('/').next().unwrap_or_default();
    let line = caller.line();
    let fields = if fields.is_empty() { String::new() } else { format!("\t{}", encode(fields)) };
    print_error(&format!("{time}\t{level}\tetcdutl/{file}:{line}\t{message}{fields}\n"));
}

/// Encodes fields as JSON with a space after each comma and colon.
fn encode(fields: Fields<'_>) -> String {
    let fields = fields.iter().map(|(name, value)| format!("\"{name}\": {}", spaced(value)));
    format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
}

fn spaced(value: &Value) -> String {
    match value {
        Value::Array(values) => {
            format!("[{}]", values.iter().map(spaced).collect::<Vec<_>>().join(", "))
        }
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_have_spaces_between_them() {
        let fields = [("urls", json!(["a", "b"])), ("size", json!(7)), ("path", json!("\"<&"))];
        assert_eq!(encode(&fields), r#"{"urls": ["a", "b"], "size": 7, "path": "\"<&"}"#);
    }
}
