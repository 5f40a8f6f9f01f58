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
use crate::flag::Flag;
use crate::sections::process::{CONFIG_FILE, DEV};
use crate::settings::{Assignment, Rules, Settings};
use crate::sources::command_line::{self, CommandLine};
use crate::sources::variables::Variables;
use crate::sources::yaml_document::Document;
use crate::warning::Warning;
use crate::{checks, flag_table, help};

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
    /// If there is a configuration file, etcd's other flags and variables are ignored. Those that etcd lacks count
    /// unless the file sets them. Without a file, flags and variables override the defaults. A file with lines `ETCD_NAME="value"` is parsed as an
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
            Some(path) => ConfigFile::read(PathBuf::from(path))
                .map_err(|diagnostic| vec![diagnostic])
                .and_then(|file| read_file(file, arguments, variables)),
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
            Action::Dev { .. } => Err(Error::invalid("--dev is only for the binary".to_owned())),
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
///
/// etcd ignores all of them. Those that etcd lacks still count here unless the file sets them, so that a backup or an
/// audit log is never dropped.
fn read_file(
    file: ConfigFile,
    arguments: Vec<Assignment>,
    mut variables: Variables,
) -> Result<Parsed, Vec<Diagnostic>> {
    let (from_file, mut warnings, rules) = read_text(&file)?;
    let is_in =
        |layer: &[Assignment], flag: &Flag| layer.iter().any(|it| it.flag.name == flag.name);
    let unset = Vec::from_iter(flag_table::own_flags().filter(|flag| !is_in(&from_file, flag)));
    let (arguments, ignored_arguments): (Vec<_>, Vec<_>) =
        arguments.into_iter().partition(|it| unset.iter().any(|flag| flag.name == it.flag.name));
    let still_unset = unset.iter().filter(|flag| !is_in(&arguments, flag));
    let read_variables = BTreeSet::from_iter(still_unset.map(|flag| flag.variable()));

    let ignored_flags = command_line::names(&ignored_arguments).into_iter();
    let ignored_flags =
        ignored_flags.filter(|name| *name != CONFIG_FILE).map(|name| format!("--{name}"));
    let is_ignored = |name: &&str| *name != CONFIG_FILE_VARIABLE && !read_variables.contains(*name);
    let ignored_variables = variables.names().filter(is_ignored).map(str::to_owned);
    let ignored = Vec::from_iter(ignored_flags.chain(ignored_variables));

    variables.retain(|name| read_variables.contains(name));
    let from_variables = variables.assignments(&BTreeSet::new());
    if !variables.diagnostics.is_empty() {
        return Err(variables.diagnostics);
    }
    let mut settings = Settings::new(vec![from_variables, arguments, from_file], Some(file), rules);
    derived_values::clear_replaced_defaults(&mut settings);
    warnings.insert(0, warning_checks::file_overrides(&settings, &ignored));
    Ok(Parsed { settings, warnings })
}

/// Parses a configuration file as an environment file or as YAML.
fn read_text(file: &ConfigFile) -> Result<(Vec<Assignment>, Vec<Warning>, Rules), Vec<Diagnostic>> {
    let (assignments, warnings, mut diagnostics, rules) = if file.is_environment_style() {
        let mut variables = Variables::from_file(file);
        let assignments = variables.assignments(&BTreeSet::new());
        let Variables { warnings, diagnostics, .. } = variables;
        (assignments, warnings, diagnostics, Rules::Flags)
    } else {
        let Document { assignments, warnings, diagnostics } = Document::read(file);
        (assignments, warnings, diagnostics, Rules::Document)
    };
    if !diagnostics.is_empty() {
        diagnostics.sort_by_key(Diagnostic::position);
        return Err(diagnostics);
    }
    Ok((assignments, warnings, rules))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flag::kind::Kind;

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

    fn arguments_with(flag: &Flag, value: &str) -> Vec<Assignment> {
        let args = [OsString::from(format!("--{}={value}", flag.name))];
        let Ok(CommandLine::Start(arguments)) = CommandLine::read(args) else {
            panic!("--{}={value} is refused", flag.name);
        };
        arguments
    }

    fn settings_with_flag(flag: &Flag, value: &str) -> Settings {
        settings_of(read_flags(arguments_with(flag, value), Variables::from_process([])), flag)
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
    fn beside_a_file_exactly_the_flags_and_variables_that_etcd_lacks_count() {
        let own = ServerConfig::default().own_fields();
        for flag in flags() {
            let (value, _) = sample(flag);
            let beside_file = |arguments, variables: &[(OsString, OsString)]| {
                let file = ConfigFile { path: PathBuf::from("file"), text: "{}".to_owned() };
                let read = read_file(file, arguments, Variables::from_process(variables.to_vec()));
                fields(&settings_of(read, flag), flag)
            };
            let expected = match own.contains_key(flag.name) {
                true => fields(&settings_with_flag(flag, &value), flag),
                false => beside_file(Vec::new(), &[]),
            };
            assert_eq!(beside_file(arguments_with(flag, &value), &[]), expected, "{}", flag.name);
            let variable = (flag.variable().into(), value.into());
            assert_eq!(beside_file(Vec::new(), &[variable]), expected, "{}", flag.name);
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
                let settings =
                    settings_of(read_file(file, Vec::new(), Variables::from_process([])), flag);
                assert_eq!(fields(&settings, flag), expected, "{}", flag.name);
            }
        }
    }
}
