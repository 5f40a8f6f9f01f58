//! Tests of `ServerConfig::load`, and helpers that format its result.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr};

use etcd_config::{Action, Error, ServerConfig};
use serde_json::Value;

mod yaml_document;
mod environment_file;
mod never_panics;
mod precedence;
mod example_file;
mod validation;
mod warnings;
mod command_line;

/// The source address of the default route in these tests.
const DEFAULT_ROUTE: Ipv4Addr = Ipv4Addr::new(10, 0, 52, 13);

fn load(args: &[&str], environment: &[(&str, &str)]) -> Result<Action, Error> {
    ServerConfig::load(
        args.iter().map(OsString::from),
        environment.iter().map(|(name, value)| (OsString::from(name), OsString::from(value))),
        || Some(IpAddr::V4(DEFAULT_ROUTE)),
    )
}

/// Formats the exit status and the diagnostics, or the fields that differ from the defaults.
fn outcome(loaded: Result<Action, Error>) -> String {
    match loaded {
        Err(error) => {
            let diagnostics: Vec<String> =
                error.diagnostics().iter().map(ToString::to_string).collect();
            format!("exit {}\n{}\n", error.exit_status(), diagnostics.join("\n"))
        }
        Ok(Action::Run { config, .. }) => {
            let defaults = flat(&ServerConfig::default());
            let mut output = String::new();
            for (name, value) in flat(&config) {
                if defaults.get(&name) != Some(&value) {
                    output += &format!("{name}: {value}\n");
                }
            }
            output
        }
        Ok(Action::Help(_)) => "help\n".to_owned(),
        Ok(_) => "version\n".to_owned(),
    }
}

/// Flattens nested fields to dotted names.
fn flat(config: &ServerConfig) -> BTreeMap<String, Value> {
    let mut fields = BTreeMap::new();
    for (name, value) in config.fields() {
        match value {
            Value::Object(inner) => fields
                .extend(inner.into_iter().map(|(key, value)| (format!("{name}.{key}"), value))),
            _ => {
                fields.insert(name, value);
            }
        }
    }
    fields
}

fn warnings(loaded: Result<Action, Error>) -> String {
    let Ok(Action::Run { warnings, .. }) = loaded else {
        panic!("expected a configuration to run: {loaded:?}");
    };
    let mut output = String::new();
    for warning in warnings {
        let fields: Vec<String> =
            warning.fields.iter().map(|(name, value)| format!(" {name}={value}")).collect();
        output += &format!("{:?}: {}{}\n", warning.level, warning.message, fields.concat());
    }
    output
}

/// Loads a configuration file with this content. Its path is replaced by `FILE` in the output.
fn with_file(
    text: &str,
    show: impl FnOnce(Result<Action, Error>) -> String,
    args: &[&str],
    environment: &[(&str, &str)],
) -> String {
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    file.write_all(text.as_bytes()).expect("the file is written");
    let path = file.path().to_str().expect("a plain path");
    let args: Vec<&str> = args.iter().copied().chain(["--config-file", path]).collect();
    show(load(&args, environment)).replace(path, "FILE")
}
