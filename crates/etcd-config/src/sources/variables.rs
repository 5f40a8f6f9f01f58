//! `ETCD_*` variables, from the environment or from an environment file.

use std::collections::BTreeSet;
use std::ffi::OsString;

use etcd_input::quote;

use crate::diagnostic::{Diagnostic, Location};
use crate::file::config_file::ConfigFile;
use crate::file::env_file::{self, BadLine, Line};
use crate::flag::Flag;
use crate::flag::kind::Kind;
use crate::flag_table;
use crate::origin::Origin;
use crate::sections::process::{CONFIG_FILE, DEV, VERSION};
use crate::settings::Assignment;
use crate::warning::Warning;

const PREFIX: &str = "ETCD_";

/// etcd reads this variable on unsupported architectures. It has no flag, and causes no warning.
const UNSUPPORTED_ARCH: &str = "ETCD_UNSUPPORTED_ARCH";

/// The `ETCD_*` variables of one source.
pub(crate) struct Variables {
    variables: Vec<Variable>,
    file: Option<ConfigFile>,
    pub(crate) warnings: Vec<Warning>,
    pub(crate) diagnostics: Vec<Diagnostic>,
}

struct Variable {
    name: String,
    value: String,
    origin: Origin,
}

impl Variables {
    /// Collects the `ETCD_*` variables of the process environment.
    pub(crate) fn from_process(
        environment: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Variables {
        let (mut variables, mut diagnostics) = (Vec::new(), Vec::new());
        for (name, value) in environment {
            if !name.as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
                continue;
            }
            match (name.into_string(), value.into_string()) {
                (Ok(name), Ok(value)) => {
                    variables.push(Variable { name, value, origin: Origin::Environment });
                }
                (name, _) => {
                    let name = name.unwrap_or_else(|name| name.to_string_lossy().into_owned());
                    diagnostics.push(Diagnostic::new(
                        Location::Variable(name),
                        "name or value is not UTF-8",
                        "set it to UTF-8 text or unset it",
                    ));
                }
            }
        }
        Variables { variables, file: None, warnings: Vec::new(), diagnostics }
    }

    /// Collects the `ETCD_*` variables of an environment file, and warns about others.
    pub(crate) fn from_file(file: &ConfigFile) -> Variables {
        let (lines, bad_lines) = env_file::parse(&file.text);
        let (mut variables, mut warnings) = (Vec::new(), Vec::new());
        for Line { name, value, position, includes_comment } in lines {
            let origin = Origin::Line(position);
            if includes_comment {
                let message = "a comment is part of the value; put it on a line of its own";
                let warning = Warning::warn(message).with("place", file.location(&origin));
                warnings.push(warning.with("variable", &name));
            }
            if name.starts_with(PREFIX) {
                variables.push(Variable { name, value, origin });
            } else {
                let warning = Warning::warn("variable in the configuration file is not etcd's");
                let warning = warning.with("place", file.location(&origin));
                warnings.push(warning.with("variable", name));
            }
        }
        let diagnostic = |BadLine { position, message, advice }| {
            Diagnostic::new(file.location(&Origin::Line(position)), message, advice)
        };
        let diagnostics = bad_lines.into_iter().map(diagnostic).collect();
        Variables { variables, file: Some(file.clone()), warnings, diagnostics }
    }

    /// The value of a variable, if it is there and not empty.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        let last = self.variables.iter().rfind(|variable| variable.name == name);
        last.map(|variable| variable.value.as_str()).filter(|value| !value.is_empty())
    }

    /// The names of all variables.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.variables.iter().map(|variable| variable.name.as_str())
    }

    /// Removes the variables for which `is_kept` returns `false`, and their problems.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.variables.retain(|variable| is_kept(&variable.name));
        self.diagnostics
            .retain(|it| matches!(&it.place, Location::Variable(name) if is_kept(name)));
    }

    /// Parses each variable as its flag. Problems are added to `diagnostics` and `warnings`.
    pub(crate) fn assignments(&mut self, on_command_line: &BTreeSet<&str>) -> Vec<Assignment> {
        let mut assignments = Vec::new();
        for variable in std::mem::take(&mut self.variables) {
            let flag = flag_table::flags().find(|flag| flag.variable() == variable.name);
            match flag {
                None if variable.name == UNSUPPORTED_ARCH => {}
                None => self.warnings.push(self.unknown(&variable)),
                Some(flag) if [VERSION, CONFIG_FILE, DEV].contains(&flag.name) => {
                    if !variable.value.is_empty() {
                        self.warnings.push(self.misplaced(&variable));
                    }
                }
                Some(flag) if on_command_line.contains(flag.name) => {
                    self.diagnostics.push(Diagnostic::new(
                        self.location(&variable),
                        "conflicting environment variable is shadowed by corresponding \
                         command-line flag (either unset environment variable or disable flag))",
                        format!("give either {} or --{}", variable.name, flag.name),
                    ));
                }
                Some(_) if variable.value.is_empty() => {}
                Some(flag) => match flag.kind.parse(&variable.value) {
                    Ok(value) => {
                        let origin = variable.origin;
                        assignments.push(Assignment { flag, value, origin });
                    }
                    Err(reason) => {
                        let Variable { name, value, .. } = &variable;
                        let message =
                            format!("invalid value {} for {name}: {reason}", quote(value));
                        let advice = flag.kind.advice();
                        self.diagnostics.push(Diagnostic::new(
                            self.location(&variable),
                            message,
                            advice,
                        ));
                    }
                },
            }
        }
        assignments
    }

    fn location(&self, variable: &Variable) -> Location {
        match &self.file {
            Some(file) => file.location(&variable.origin),
            None => Location::Variable(variable.name.clone()),
        }
    }

    fn unknown(&self, variable: &Variable) -> Warning {
        let warning =
            self.with_variable(variable, Warning::warn("unrecognized environment variable"));
        match flag_table::nearest(&variable.name, suggestible_name) {
            Some(suggestion) => warning.with("perhaps", suggestion),
            None => warning,
        }
    }

    fn misplaced(&self, variable: &Variable) -> Warning {
        let message = "environment variable has no meaning here and is ignored";
        self.with_variable(variable, Warning::warn(message))
    }

    fn with_variable(&self, variable: &Variable, warning: Warning) -> Warning {
        let warning = warning.with("environment-variable", &variable.name);
        match self.file {
            Some(_) => warning.with("place", self.location(variable)),
            None => warning,
        }
    }
}

fn suggestible_name(flag: &Flag) -> Option<String> {
    (flag.kind != Kind::Ignored).then(|| flag.variable())
}
