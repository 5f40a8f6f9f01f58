//! Loads and validates the configuration from arguments, variables and a file.

pub(crate) mod derived_values;
mod dev;
mod warning_checks;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;

use crate::config::ServerConfig;
use crate::diagnostic::Diagnostic;
use crate::error::Error;
use crate::file::config_file::ConfigFile;
use crate::sections::process::{CONFIG_FILE, DEV};
use crate::settings::{Assignment, Rules, Settings};
use crate::sources::command_line::{self, CommandLine};
use crate::sources::variables::Variables;
use crate::sources::yaml_document::Document;
use crate::warning::Warning;
use crate::{checks, help};

/// The variable that names the configuration file.
const CONFIG_FILE_VARIABLE: &str = "ETCD_CONFIG_FILE";

/// The action that the command line, the environment and the file request.
#[derive(Debug)]
#[non_exhaustive]
pub enum Action {
    /// Start a member.
    Run {
        /// The member's configuration.
        config: Box<ServerConfig>,
        /// The warnings to log once logging is set up.
        warnings: Vec<Warning>,
    },
    /// Start a throwaway member, for `--dev`. The caller gives it a temporary data directory, and replaces the port 0
    /// in its advertised URLs.
    Dev {
        /// The member's configuration.
        config: Box<ServerConfig>,
        /// The warnings to log once logging is set up.
        warnings: Vec<Warning>,
    },
    /// Print this help text.
    Help(String),
    /// Print the version.
    Version,
}

/// Settings that are parsed but not yet validated.
struct Parsed {
    settings: Settings,
    warnings: Vec<Warning>,
}

impl ServerConfig {
    /// Reads the command line (without the program's name), the environment and, where one of them
    /// names it, the configuration file.
    ///
    /// If there is a configuration file, all other flags and variables are ignored. Otherwise flags
    /// and variables override the defaults. A file with lines `ETCD_NAME="value"` is parsed as an
    /// environment file, any other as YAML.
    ///
    /// `default_route` returns this machine's address on its default route. It is called only if a
    /// listen URL has the host 0.0.0.0 and the advertised URL is left at its default.
    ///
    /// # Errors
    ///
    /// [`Error::Usage`] if the command line cannot be parsed, [`Error::Invalid`] for everything
    /// else. Both list every problem that was found.
    pub fn load(
        args: impl IntoIterator<Item = OsString>,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
        default_route: impl FnOnce() -> Option<IpAddr>,
    ) -> Result<Action, Error> {
        let arguments = match CommandLine::read(args)? {
            CommandLine::Help => return Ok(Action::Help(help::text())),
            CommandLine::Version => return Ok(Action::Version),
            CommandLine::Start(arguments) => arguments,
        };
        let variables = Variables::from_process(environment);
        let named_by_variable = || variables.value(CONFIG_FILE_VARIABLE).map(str::to_owned);
        let is_dev = command_line::is_on(&arguments, DEV);
        let read = match command_line::config_file(&arguments).or_else(named_by_variable) {
            _ if is_dev => dev::settings(arguments).map(|settings| Parsed {
                settings,
                warnings: Vec::from_iter(dev::ignored(&variables)),
            }),
            Some(path) => read_file(PathBuf::from(path), &arguments, &variables),
            None => read_flags(arguments, variables),
        };
        let Parsed { settings, mut warnings } = read.map_err(Error::Invalid)?;
        let diagnostics = checks::run(&settings);
        if !diagnostics.is_empty() {
            return Err(Error::Invalid(diagnostics));
        }
        let mut config = ServerConfig::extract(&settings)
            .map_err(|diagnostic| Error::Invalid(vec![diagnostic]))?;
        warnings.extend(derived_values::derive(&mut config, default_route));
        warnings.extend(warning_checks::collect(&settings, &config));
        let config = Box::new(config);
        Ok(if is_dev { Action::Dev { config, warnings } } else { Action::Run { config, warnings } })
    }

    /// Reads only these flags, for a program that embeds a member. Warnings are dropped.
    ///
    /// # Errors
    ///
    /// As [`ServerConfig::load`]; `--dev`, `--help` and `--version` are errors too.
    pub fn from_flags(
        flags: impl IntoIterator<Item = impl Into<OsString>>,
    ) -> Result<ServerConfig, Error> {
        match ServerConfig::load(flags.into_iter().map(Into::into), [], || None)? {
            Action::Run { config, .. } => Ok(*config),
            Action::Dev { .. } => Err(Error::invalid("--dev is only for the program".to_owned())),
            _ => Err(Error::invalid("--help and --version configure no member".to_owned())),
        }
    }
}

impl Default for ServerConfig {
    /// The configuration without any flags, variables or file.
    fn default() -> ServerConfig {
        let settings = Settings::new(Vec::new(), None, Rules::Flags);
        let mut config = ServerConfig::extract(&settings).expect("the defaults are valid");
        derived_values::derive(&mut config, || None);
        config
    }
}

/// Layers the flags over the variables, and both over the defaults.
fn read_flags(
    arguments: Vec<Assignment>,
    mut variables: Variables,
) -> Result<Parsed, Vec<Diagnostic>> {
    let from_variables = variables.assignments(&command_line::names(&arguments));
    let Variables { warnings, diagnostics, .. } = variables;
    if !diagnostics.is_empty() {
        return Err(diagnostics);
    }
    let mut settings = Settings::new(vec![from_variables, arguments], None, Rules::Flags);
    derived_values::clear_replaced_defaults(&mut settings);
    Ok(Parsed { settings, warnings })
}

/// Reads the configuration file, and reports the flags and variables that are ignored.
fn read_file(
    path: PathBuf,
    arguments: &[Assignment],
    process: &Variables,
) -> Result<Parsed, Vec<Diagnostic>> {
    let file = ConfigFile::read(path).map_err(|diagnostic| vec![diagnostic])?;
    let ignored: Vec<String> = command_line::names(arguments)
        .into_iter()
        .filter(|name| *name != CONFIG_FILE)
        .map(|name| format!("--{name}"))
        .chain(process.names().filter(|name| *name != CONFIG_FILE_VARIABLE).map(str::to_owned))
        .collect();
    let mut read = read_text(file)?;
    read.warnings.insert(0, warning_checks::file_overrides_all(&read.settings, &ignored));
    Ok(read)
}

/// Parses a configuration file as an environment file or as YAML.
fn read_text(file: ConfigFile) -> Result<Parsed, Vec<Diagnostic>> {
    let (assignments, warnings, mut diagnostics, rules) = if file.is_environment_style() {
        let mut variables = Variables::from_file(&file);
        let assignments = variables.assignments(&BTreeSet::new());
        let Variables { warnings, diagnostics, .. } = variables;
        (assignments, warnings, diagnostics, Rules::Flags)
    } else {
        let Document { assignments, warnings, diagnostics } = Document::read(&file);
        (assignments, warnings, diagnostics, Rules::Document)
    };
    if !diagnostics.is_empty() {
        diagnostics.sort_by_key(Diagnostic::position);
        return Err(diagnostics);
    }
    let mut settings = Settings::new(vec![assignments], Some(file), rules);
    derived_values::clear_replaced_defaults(&mut settings);
    Ok(Parsed { settings, warnings })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::Flag;
    use crate::flag::kind::Kind;
    use crate::flag_table;

    /// A value that is not the flag's default, in command line syntax and in YAML.
    fn sample(flag: &Flag) -> (String, String) {
        let value = match (flag.name, flag.kind) {
            ("log-level", _) => "debug",
            ("log-format", _) => "console",
            ("tls-min-version" | "tls-max-version", _) => "TLS1.3",
            ("auto-compaction-mode", _) => "revision",
            (_, Kind::Bool) if flag.default == "true" => "false",
            (_, Kind::Bool) => "true",
            (_, Kind::Uint | Kind::Uint32 | Kind::Int) => "7",
            (_, Kind::Size) => "700MiB",
            (_, Kind::Duration) => return ("7s".to_owned(), "7000000000".to_owned()),
            (_, Kind::Urls | Kind::Origins) => "http://127.0.0.1:7",
            (_, Kind::List | Kind::Set) => return ("a,b".to_owned(), "[a, b]".to_owned()),
            (_, Kind::Choice(choices) | Kind::QuotedChoice(choices)) => choices[choices.len() - 1],
            (_, Kind::Gates) => "LeaseCheckpoint=true",
            (_, Kind::Text | Kind::Hosts | Kind::Ignored) => "sample",
        };
        (value.to_owned(), value.to_owned())
    }

    /// `a.b: value` as nested mappings.
    fn yaml(path: &str, value: &str) -> String {
        let closing = "}".repeat(path.matches('.').count());
        format!("{}: {value}{closing}\n", path.replace('.', ": {"))
    }

    fn settings_of(read: Result<Parsed, Vec<Diagnostic>>, flag: &Flag) -> Settings {
        match read {
            Ok(read) => read.settings,
            Err(diagnostics) => panic!("{}: {diagnostics:?}", flag.name),
        }
    }

    fn fields(settings: &Settings, flag: &Flag) -> serde_json::Map<String, serde_json::Value> {
        match ServerConfig::extract(settings) {
            Ok(config) => config.fields().into_iter().chain(config.own_fields()).collect(),
            Err(diagnostic) => panic!("{}: {diagnostic}", flag.name),
        }
    }

    /// The flags that set a `ServerConfig` field with more than one possible value.
    fn flags() -> impl Iterator<Item = &'static Flag> {
        let fixed = ["config-file", "dev", "version", "v2-deprecation", "discovery-fallback"];
        flag_table::flags()
            .filter(move |flag| flag.kind != Kind::Ignored && !fixed.contains(&flag.name))
    }

    fn settings_with_flag(flag: &Flag, value: &str) -> Settings {
        let args = [OsString::from(format!("--{}={value}", flag.name))];
        let Ok(CommandLine::Start(arguments)) = CommandLine::read(args) else {
            panic!("--{}={value} is refused", flag.name);
        };
        settings_of(read_flags(arguments, Variables::from_process([])), flag)
    }

    #[test]
    fn every_flag_changes_exactly_its_own_field() {
        for flag in flags() {
            let (value, _) = sample(flag);
            let defaults = Settings::new(Vec::new(), None, Rules::Flags);
            let (before, after) =
                (fields(&defaults, flag), fields(&settings_with_flag(flag, &value), flag));
            let changed: BTreeSet<&str> = after
                .keys()
                .filter(|name| before.get(*name) != after.get(*name))
                .map(String::as_str)
                .collect();
            let top = flag.key.split('.').next().unwrap_or_default();
            let discovers = ["discovery-endpoints", "discovery-srv", "discovery-srv-name"];
            if discovers.contains(&flag.name) {
                assert_eq!(changed, BTreeSet::from([flag.name, "initial-cluster"]));
            } else {
                assert_eq!(changed, BTreeSet::from([top]), "{}", flag.name);
            }
        }
    }

    #[test]
    fn flag_variable_file_line_and_yaml_key_mean_the_same() {
        for flag in flags() {
            let (value, in_yaml) = sample(flag);
            let expected = fields(&settings_with_flag(flag, &value), flag);
            let variable = (flag.variable().into(), value.clone().into());
            let read = read_flags(Vec::new(), Variables::from_process([variable]));
            assert_eq!(fields(&settings_of(read, flag), flag), expected, "{}", flag.name);
            let line = format!("{}='{value}'\n", flag.variable());
            // `discovery-srv-name` clears the initial cluster as a flag or variable, but not in
            // YAML.
            let path = flag.yaml.filter(|_| flag.name != "discovery-srv-name");
            let yaml_text = path.map(|path| yaml(path, &in_yaml));
            for text in [Some(line), yaml_text].into_iter().flatten() {
                let file = ConfigFile { path: PathBuf::from("file"), text };
                let settings = settings_of(read_text(file), flag);
                assert_eq!(fields(&settings, flag), expected, "{}", flag.name);
            }
        }
    }
}
