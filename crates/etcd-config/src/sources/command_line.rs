//! Parses the command line: `-flag`, `--flag`, `--flag=value`, `--flag value`.

use std::collections::BTreeSet;
use std::ffi::OsString;

use etcd_input::quote;
use figment::value::Value;

use crate::diagnostic::{Diagnostic, Location};
use crate::error::Error;
use crate::flag::Flag;
use crate::flag::kind::Kind;
use crate::flag_table;
use crate::origin::Origin;
use crate::sections::discovery::redact;
use crate::sections::process::{CONFIG_FILE, VERSION};
use crate::settings::Assignment;

/// The action that the command line requests.
pub(crate) enum CommandLine {
    /// Print the help.
    Help,
    /// Print the version.
    Version,
    /// Start a member with these flags.
    Start(Vec<Assignment>),
}

impl CommandLine {
    /// Parses the arguments, which must not include the program name.
    pub(crate) fn read(args: impl IntoIterator<Item = OsString>) -> Result<CommandLine, Error> {
        let mut parser = Parser { diagnostics: Vec::new(), assignments: Vec::new() };
        let arguments = to_strings(args)?;
        let mut arguments = arguments.iter().map(String::as_str).peekable();
        let mut positional = None;
        while let Some(argument) = arguments.next() {
            let Some(flag) = argument.strip_prefix('-').filter(|flag| !flag.is_empty()) else {
                positional = Some(argument);
                break;
            };
            if flag == "-" {
                positional = arguments.next();
                break;
            }
            let flag = flag.strip_prefix('-').unwrap_or(flag);
            let (name, value) = match flag.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (flag, None),
            };
            if ["h", "help"].contains(&name) {
                // Errors in earlier arguments take precedence over the help.
                if parser.diagnostics.is_empty() {
                    return Ok(CommandLine::Help);
                }
                break;
            }
            if parser.expects_value(argument, name, value) {
                let next_is_value = flag_table::find(name).is_some()
                    || arguments.peek().is_some_and(|next| !next.starts_with('-'));
                let value = if next_is_value { arguments.next() } else { None };
                parser.assign(name, value);
            }
        }
        parser.finish(positional)
    }
}

/// Returns a command line, including the program name, with passwords and prefixes of keys replaced by `***`.
pub fn without_passwords(arguments: impl IntoIterator<Item = OsString>) -> Vec<String> {
    let mut flag: Option<&Flag> = None;
    let mut redact_argument = |argument: OsString| {
        let argument = argument.to_string_lossy().into_owned();
        if let Some(flag) = flag.take() {
            return redact(flag.name, &argument);
        }
        let Some(named) = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-')) else {
            return argument;
        };
        if let Some((name, value)) = named.split_once('=') {
            return format!("{}{}", &argument[..argument.len() - value.len()], redact(name, value));
        }
        // The flag's value is the next argument.
        flag = flag_table::find(named).filter(|flag| !flag.kind.is_bare());
        argument
    };
    arguments.into_iter().map(&mut redact_argument).collect()
}

/// The flags that were given.
pub(crate) fn names(assignments: &[Assignment]) -> BTreeSet<&'static str> {
    assignments.iter().map(|assignment| assignment.flag.name).collect()
}

struct Parser {
    diagnostics: Vec<Diagnostic>,
    assignments: Vec<Assignment>,
}

impl Parser {
    /// Returns whether the flag may take the next argument as its value. If not, records the flag
    /// or its error.
    fn expects_value(&mut self, argument: &str, name: &str, value: Option<&str>) -> bool {
        if name.is_empty() || name.starts_with('-') {
            let advice = "write --name=value";
            let location = Location::Flag(name.to_owned());
            self.diagnostics.push(Diagnostic::new(
                location,
                format!("bad flag syntax: {argument}"),
                advice,
            ));
            return false;
        }
        let bare = flag_table::find(name).is_some_and(|flag| flag.kind.is_bare());
        if value.is_none() && !bare {
            return true;
        }
        self.assign(name, value);
        false
    }

    fn assign(&mut self, name: &str, value: Option<&str>) {
        let Some(flag) = flag_table::find(name) else { return self.unknown(name) };
        let text = match (value, flag.kind) {
            (Some(text), _) => text,
            (None, Kind::Bool | Kind::Ignored) => "true",
            (None, _) => {
                let message = format!("flag needs an argument: -{name}");
                return self.report(name, message, flag.kind.advice());
            }
        };
        let origin = Origin::CommandLine;
        let earlier = self.assignments.iter().rev().filter(|given| given.flag.name == flag.name);
        let parsed = match earlier.flat_map(|given| &given.value).next() {
            Some(earlier) => flag.kind.parse_again(earlier, text),
            None => flag.kind.parse(text),
        };
        match parsed {
            Ok(value) => self.assignments.push(Assignment { flag, value, origin }),
            Err(reason) => {
                let message = match flag.kind {
                    Kind::Bool => {
                        format!("invalid boolean value {} for -{name}: {reason}", quote(text))
                    }
                    _ => format!("invalid value {} for flag -{name}: {reason}", quote(text)),
                };
                self.report(name, message, flag.kind.advice());
            }
        }
    }

    fn unknown(&mut self, name: &str) {
        let plain =
            name.strip_prefix("experimental-").filter(|plain| flag_table::find(plain).is_some());
        let suggestion =
            plain.map(str::to_owned).or_else(|| flag_table::nearest(name, suggestible_name));
        let advice = match suggestion {
            Some(suggestion) => format!("perhaps --{suggestion} is meant"),
            None => "etcd --help lists every flag".to_owned(),
        };
        self.report(name, format!("flag provided but not defined: -{name}"), advice);
    }

    fn report(&mut self, name: &str, message: String, advice: String) {
        self.diagnostics.push(Diagnostic::new(Location::Flag(name.to_owned()), message, advice));
    }

    fn finish(self, positional: Option<&str>) -> Result<CommandLine, Error> {
        if !self.diagnostics.is_empty() {
            return Err(Error::Usage(self.diagnostics));
        }
        if let Some(argument) = positional {
            let advice = "flags begin with -- and a boolean flag takes its value after =";
            let message = format!("{} is not a valid flag", quote(argument));
            return Err(Error::Invalid(vec![Diagnostic::new(Location::Default, message, advice)]));
        }
        if is_on(&self.assignments, VERSION) {
            return Ok(CommandLine::Version);
        }
        Ok(CommandLine::Start(self.assignments))
    }
}

/// Whether a boolean flag was given as true.
pub(crate) fn is_on(assignments: &[Assignment], name: &str) -> bool {
    let last = assignments.iter().rfind(|given| given.flag.name == name);
    last.is_some_and(|given| given.value == Some(Value::from(true)))
}

/// The value of `--config-file`, unless it is missing or empty.
pub(crate) fn config_file(assignments: &[Assignment]) -> Option<String> {
    let named = assignments.iter().rfind(|given| given.flag.name == CONFIG_FILE)?;
    let path = named.value.as_ref()?.as_str()?;
    (!path.is_empty()).then(|| path.to_owned())
}

fn suggestible_name(flag: &Flag) -> Option<String> {
    (flag.kind != Kind::Ignored).then(|| flag.name.to_owned())
}

/// Converts the arguments to strings, with a diagnostic for each one that is not UTF-8.
fn to_strings(args: impl IntoIterator<Item = OsString>) -> Result<Vec<String>, Error> {
    let (mut arguments, mut diagnostics) = (Vec::new(), Vec::new());
    for (index, arg) in args.into_iter().enumerate() {
        match arg.into_string() {
            Ok(argument) => arguments.push(argument),
            Err(arg) => {
                let message = format!("argument {} is not UTF-8: {arg:?}", index + 1);
                let advice = "write every argument as UTF-8 text";
                diagnostics.push(Diagnostic::new(Location::Default, message, advice));
            }
        }
    }
    if diagnostics.is_empty() { Ok(arguments) } else { Err(Error::Usage(diagnostics)) }
}
