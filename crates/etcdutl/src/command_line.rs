//! Parses a command line: first the command, then its flags and arguments.
//!
//! Flags may appear anywhere, even before the command. So the command is found by skipping each
//! argument that looks like a flag, and the next one if the flag takes a value.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::command::{Arguments, Command, GLOBAL_FLAGS, ROOT};
use crate::flag::Flag;
use crate::flag_value::{Kind, Value};

/// The `--help` flag, which every command accepts.
pub(crate) const HELP: &Flag = &Flag::new("help", Kind::Bool, "false", "help for ").shorthand('h');

/// A command with its unparsed arguments.
#[derive(Debug)]
pub(crate) struct Invocation {
    /// The commands from the root down to the invoked one.
    pub(crate) path: Vec<&'static Command>,
    /// The command line without the names of the commands.
    pub(crate) args: Vec<String>,
    /// The command's name as it was typed.
    pub(crate) called_as: Option<String>,
}

/// The parsed flags and positional arguments of a command.
#[derive(Debug, Default)]
pub(crate) struct ParsedArgs {
    /// The flags by name.
    pub(crate) flags: BTreeMap<&'static str, Value>,
    pub(crate) arguments: Vec<String>,
    /// All flags that the command accepts.
    known: Vec<&'static Flag>,
}

impl Invocation {
    /// Finds the command that a command line is for.
    pub(crate) fn of(args: &[String]) -> Invocation {
        let mut invocation = Invocation { path: vec![ROOT], args: args.to_vec(), called_as: None };
        while let Some(name) = invocation.names().first().map(|name| (*name).to_owned()) {
            let Some(command) = invocation.command().subcommand(&name) else { break };
            if let Some(at) = invocation.position(&name) {
                invocation.args.remove(at);
            }
            invocation.path.push(command);
            invocation.called_as = Some(name);
        }
        invocation
    }

    pub(crate) fn command(&self) -> &'static Command {
        self.path.last().expect("the path starts with the root")
    }

    /// The names from the program down to the command, as one types them.
    pub(crate) fn full_name(&self) -> String {
        self.path.iter().map(|command| command.name).collect::<Vec<_>>().join(" ")
    }

    /// The argument that is not a known command. Only the root command treats this as an error.
    pub(crate) fn unknown_command(&self) -> Option<&str> {
        if self.path.len() > 1 { None } else { self.names().first().copied() }
    }

    /// The flag with this name or shorthand.
    pub(crate) fn flag(&self, is_match: impl Fn(&Flag) -> bool) -> Option<&'static Flag> {
        self.command().flags.iter().chain(GLOBAL_FLAGS).find(|flag| is_match(flag))
    }

    /// Reads flags and arguments. The error is etcd's text.
    pub(crate) fn parse(&self, args: &[String]) -> Result<ParsedArgs, String> {
        let known = self.command().flags.iter().chain(GLOBAL_FLAGS).collect();
        let mut parsed = ParsedArgs { known, ..ParsedArgs::default() };
        if self.command().arguments == Arguments::Verbatim {
            parsed.arguments = args.to_vec();
            return Ok(parsed);
        }
        let mut args = args.iter().map(String::as_str);
        while let Some(arg) = args.next() {
            if arg == "--" {
                parsed.arguments.extend(args.map(str::to_owned));
                break;
            }
            if let Some(long) = arg.strip_prefix("--") {
                let (flag, value) = self.long(long, &mut args)?;
                parsed.flags.insert(flag.name, flag.parse(value)?);
            } else if arg.starts_with('-') && arg.len() > 1 {
                self.short(&arg[1..], &mut args, &mut parsed)?;
            } else {
                parsed.arguments.push(arg.to_owned());
            }
        }
        Ok(parsed)
    }

    fn long<'w>(
        &self,
        arg: &'w str,
        next: &mut impl Iterator<Item = &'w str>,
    ) -> Result<(&'static Flag, &'w str), String> {
        if arg.starts_with(['-', '=']) {
            return Err(format!("bad flag syntax: --{arg}"));
        }
        let (name, value) = arg.split_once('=').map_or((arg, None), |(n, v)| (n, Some(v)));
        let flag = self.flag(|flag| flag.name == name).or((name == HELP.name).then_some(HELP));
        let flag = flag.ok_or_else(|| format!("unknown flag: --{name}"))?;
        let value = value.or_else(|| if flag.is_switch() { Some("true") } else { next.next() });
        value.map(|value| (flag, value)).ok_or_else(|| format!("flag needs an argument: --{name}"))
    }

    /// Parses a group of shorthand flags. The last one may be followed by its value.
    fn short<'w>(
        &self,
        mut letters: &'w str,
        next: &mut impl Iterator<Item = &'w str>,
        parsed: &mut ParsedArgs,
    ) -> Result<(), String> {
        while let Some(first) = letters.bytes().next() {
            let letter = char::from(first);
            let is_match = |flag: &Flag| flag.shorthand == Some(letter);
            let flag = self.flag(is_match).or(is_match(HELP).then_some(HELP));
            let flag =
                flag.ok_or_else(|| format!("unknown shorthand flag: {letter:?} in -{letters}"))?;
            let rest = &letters[1..];
            let value = match rest.strip_prefix('=') {
                Some(value) if !value.is_empty() => Some(value),
                _ if flag.is_switch() => {
                    parsed.flags.insert(flag.name, Value::Bool(true));
                    letters = rest;
                    continue;
                }
                _ if !rest.is_empty() => Some(rest),
                _ => next.next(),
            };
            let value =
                value.ok_or_else(|| format!("flag needs an argument: {letter:?} in -{letters}"))?;
            parsed.flags.insert(flag.name, flag.parse(value)?);
            return Ok(());
        }
        Ok(())
    }

    /// The arguments that are neither flags nor their values.
    fn names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        let mut at = 0;
        while let Some(arg) = self.args.get(at).filter(|arg| *arg != "--") {
            at += 1;
            if self.takes_next(arg) {
                // A final argument is treated as the flag's value, even if the flag is unknown.
                if at + 1 >= self.args.len() {
                    break;
                }
                at += 1;
            } else if !arg.is_empty() && !arg.starts_with('-') {
                names.push(arg.as_str());
            }
        }
        names
    }

    fn position(&self, name: &str) -> Option<usize> {
        let mut at = 0;
        while let Some(arg) = self.args.get(at).filter(|arg| *arg != "--") {
            if arg == name {
                return Some(at);
            }
            at += if self.takes_next(arg) { 2 } else { 1 };
        }
        None
    }

    /// Whether `arg` is a flag whose value is the next argument. Unknown flags are assumed to take
    /// a value.
    fn takes_next(&self, arg: &str) -> bool {
        let flag = match arg.strip_prefix("--") {
            _ if arg.contains('=') => return false,
            Some(name) => self.flag(|flag| flag.name == name),
            None if arg.len() == 2 && arg.starts_with('-') => {
                self.flag(|flag| flag.shorthand == arg.chars().nth(1))
            }
            None => return false,
        };
        flag.is_none_or(|flag| !flag.is_switch())
    }
}

impl ParsedArgs {
    /// Whether a Boolean flag is set to true.
    pub(crate) fn is_true(&self, name: &str) -> bool {
        self.flags.get(name) == Some(&Value::Bool(true))
    }

    pub(crate) fn text(&self, name: &str) -> String {
        match self.value(name) {
            Value::Text(text) => text,
            value => unreachable!("the flag {name} is no text but {value:?}"),
        }
    }

    pub(crate) fn uint(&self, name: &str) -> u64 {
        match self.value(name) {
            Value::Uint(number) => number,
            value => unreachable!("the flag {name} is no positive number but {value:?}"),
        }
    }

    pub(crate) fn int(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Int(number) => number,
            value => unreachable!("the flag {name} is not a number but {value:?}"),
        }
    }

    /// How long to wait for a member's file lock; `None` means forever.
    pub(crate) fn lock_timeout(&self) -> Option<Duration> {
        match self.value("timeout") {
            Value::Duration(timeout) => Some(timeout).filter(|timeout| !timeout.is_zero()),
            value => unreachable!("the timeout is no duration but {value:?}"),
        }
    }

    /// The value of a flag, or its default.
    fn value(&self, name: &str) -> Value {
        self.flags.get(name).cloned().unwrap_or_else(|| {
            let flag = self.known.iter().find(|flag| flag.name == name);
            let flag = flag.unwrap_or_else(|| unreachable!("the command has a flag {name}"));
            flag.parse(flag.default).expect("a default can be read")
        })
    }
}
