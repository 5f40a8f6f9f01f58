//! Converts the keys of a YAML or JSON configuration file to flag assignments.

use figment::value::{Dict, Empty, Value};

use crate::diagnostic::{Diagnostic, Location};
use crate::file::config_file::ConfigFile;
use crate::file::{yaml, yaml_parser};
use crate::flag::Flag;
use crate::flag::kind::Kind;
use crate::flag_table;
use crate::origin::Origin;
use crate::settings::Assignment;
use crate::warning::Warning;

/// Unknown keys are not reported beyond this many warnings, to keep the log readable.
const MAX_WARNINGS: usize = 32;

/// The result of parsing a YAML or JSON file.
#[derive(Default)]
pub(crate) struct Document {
    pub(crate) assignments: Vec<Assignment>,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) diagnostics: Vec<Diagnostic>,
}

impl Document {
    /// Parses a file. If it is not a YAML mapping, the result is a single diagnostic.
    pub(crate) fn read(file: &ConfigFile) -> Document {
        let mut document = Document::default();
        match yaml::read(&file.text) {
            Ok(mapping) => {
                if yaml::has_later_document(&file.text) {
                    let message = "the configuration file goes on after `---`; only its first document counts";
                    document.warnings.push(Warning::warn(message));
                }
                document.walk(file, &mapping, &[]);
            }
            Err(error) => {
                // The parser gives no position if the whole document has the wrong type.
                let position =
                    yaml_parser::error_position(&error).or_else(|| yaml::locate(&file.text, &[]));
                let message = yaml_parser::reason(&error);
                let location = Location::File { path: file.path.clone(), position };
                let advice = match file.text.contains('\u{a0}') {
                    true => "replace its no-break spaces (U+00A0) with spaces",
                    false => "write YAML, JSON, or lines ETCD_NAME=\"value\"",
                };
                document.diagnostics.push(Diagnostic::new(location, message, advice));
            }
        }
        document
    }

    /// Reads the mapping nested under the keys `outer`. Keys are case-insensitive, but an exact
    /// match wins.
    fn walk(&mut self, file: &ConfigFile, mapping: &Dict, outer: &[String]) {
        let prefix: String = outer.iter().map(|key| key.to_ascii_lowercase() + ".").collect();
        let mut entries: Vec<(&String, &Value)> = mapping.iter().collect();
        entries.sort_by_key(|(key, _)| {
            flag_table::settings().any(|flag| flag.matches_exactly(&prefix, key))
        });
        for (key, value) in entries {
            let path = format!("{prefix}{}", key.to_ascii_lowercase());
            let keys: Vec<String> = outer.iter().chain([key]).cloned().collect();
            let below = format!("{path}.");
            if let Some(flag) = flag_table::settings().find(|flag| flag.yaml == Some(path.as_str()))
            {
                self.warn_if_repeated(file, &keys);
                self.assign(file, flag, value, keys);
            } else if flag_table::settings()
                .any(|flag| flag.yaml.is_some_and(|y| y.starts_with(&below)))
            {
                self.warn_if_repeated(file, &keys);
                match value {
                    Value::Dict(_, inner) => self.walk(file, inner, &keys),
                    Value::Empty(_, Empty::Unit | Empty::None) => {}
                    _ => self.diagnostics.push(Diagnostic::new(
                        file.location(&Origin::Keys(keys)),
                        format!("invalid {path}"),
                        "write its settings as a mapping, one indented line each",
                    )),
                }
            } else {
                self.warn_unknown(file, &path, keys);
            }
        }
    }

    fn assign(&mut self, file: &ConfigFile, flag: &'static Flag, value: &Value, keys: Vec<String>) {
        let value = as_written(file, flag.kind, value, &keys);
        let value = value.ok_or_else(|| "expected text in quotes".to_owned());
        let origin = Origin::Keys(keys);
        match value.and_then(|value| flag.kind.decode(&value)) {
            Ok(None) => {}
            Ok(value) => self.assignments.push(Assignment { flag, value, origin }),
            Err(reason) => {
                let (message, advice) = match flag.kind {
                    Kind::Urls | Kind::Origins => (
                        format!("unexpected error setting up {}: {reason}", flag.name),
                        flag.kind.advice(),
                    ),
                    _ => (format!("{}: {reason}", flag.name), String::new()),
                };
                self.diagnostics.push(Diagnostic::new(file.location(&origin), message, advice));
            }
        }
    }

    /// Warns about a duplicate key. As in etcd, the last value wins.
    fn warn_if_repeated(&mut self, file: &ConfigFile, keys: &[String]) {
        if yaml::is_repeated(&file.text, keys) {
            let message = "key is repeated in the configuration file; the last one counts";
            let location = file.location(&Origin::Keys(keys.to_vec()));
            let warning = Warning::warn(message).with("place", location);
            self.warnings.push(warning.with("key", keys.join(".")));
        }
    }

    /// Warns about an unknown key, which may be a typo. As in etcd, its value is ignored.
    fn warn_unknown(&mut self, file: &ConfigFile, path: &str, keys: Vec<String>) {
        if self.warnings.len() >= MAX_WARNINGS {
            return;
        }
        let warning = Warning::warn("unrecognized key in the configuration file")
            .with("place", file.location(&Origin::Keys(keys)))
            .with("key", path);
        let last = path.rsplit('.').next().unwrap_or(path);
        let nested = flag_table::find(last).and_then(|flag| flag.yaml).map(str::to_owned);
        let suggestion = nested
            .filter(|nested| nested != path)
            .or_else(|| flag_table::nearest(path, |flag| flag.yaml.map(str::to_owned)));
        self.warnings.push(match suggestion {
            Some(suggestion) => warning.with("perhaps", suggestion),
            None => warning,
        });
    }
}

/// Restores the characters of a text that YAML reads as a number or a boolean, such as `3.10`.
fn as_written(file: &ConfigFile, kind: Kind, value: &Value, keys: &[String]) -> Option<Value> {
    let is_converted = |value: &Value| matches!(value, Value::Num(..) | Value::Bool(..));
    match (kind, value) {
        (Kind::List | Kind::Set, Value::Array(_, items)) if items.iter().any(is_converted) => {
            yaml::read_at::<Vec<String>>(&file.text, keys).map(Value::from)
        }
        _ if kind.is_text() && is_converted(value) => {
            yaml::read_at::<String>(&file.text, keys).map(Value::from)
        }
        _ => Some(value.clone()),
    }
}
