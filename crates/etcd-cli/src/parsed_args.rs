//! The flags and positional arguments of a parsed command line.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Failure;
use crate::flag::{Flag, HELP};
use crate::flag_value::Value;

/// The flags and positional arguments of a command.
///
/// Reading a flag panics if the command does not define it with that type.
#[derive(Debug, Clone, Default)]
pub struct ParsedArgs {
    /// The positional arguments, with invalid UTF-8 replaced.
    pub arguments: Vec<String>,
    /// The exact bytes of `arguments`.
    pub raw_arguments: Vec<Vec<u8>>,
    /// The number of arguments before `--`, if there is one.
    pub separator: Option<usize>,
    /// The flags that the commands above this one define.
    pub inherited: Vec<&'static Flag>,
    own: &'static [Flag],
    /// The flags that are set, by name.
    flags: BTreeMap<&'static str, Value>,
    /// The values that a later one has replaced, each with the name of its flag.
    replaced: Vec<(&'static str, Value)>,
}

impl ParsedArgs {
    pub(crate) fn new(own: &'static [Flag], inherited: Vec<&'static Flag>) -> ParsedArgs {
        ParsedArgs { own, inherited, ..ParsedArgs::default() }
    }

    pub(crate) fn push(&mut self, argument: &[u8]) {
        self.arguments.push(String::from_utf8_lossy(argument).into_owned());
        self.raw_arguments.push(argument.to_vec());
    }

    /// Sets a flag, or adds to a list. The error is etcd's text.
    pub fn set(&mut self, flag: &Flag, text: &str) -> Result<(), String> {
        match (self.flags.get_mut(flag.name), flag.parse(text)?) {
            (Some(Value::List(items)), Value::List(more)) => items.extend(more),
            (_, value) => {
                let earlier = self.flags.insert(flag.name, value.clone()).filter(|it| *it != value);
                self.replaced.extend(earlier.map(|earlier| (flag.name, earlier)));
            }
        }
        Ok(())
    }

    /// Whether a flag was given.
    pub fn is_set(&self, name: &str) -> bool {
        self.flags.contains_key(name)
    }

    /// Fails if one of these flags was given twice, with different values. Otherwise the last one counts.
    pub fn check_once(&self, names: &[&str]) -> Result<(), Failure> {
        names
            .iter()
            .find(|name| self.replaced.iter().any(|(it, _)| it == *name))
            .map_or(Ok(()), |name| {
                Err(Failure::bad_arguments(format!("--{name} is given twice: give it once")))
            })
    }

    /// Whether a Boolean flag is set to true.
    pub fn is_true(&self, name: &str) -> bool {
        self.value(name) == Value::Bool(true)
    }

    /// The value of a string flag.
    pub fn text(&self, name: &str) -> String {
        match self.value(name) {
            Value::Text(text) => text,
            value => unreachable!("the flag {name} is no text but {value:?}"),
        }
    }

    /// The values of a string flag that may be repeated. Unlike the items of a list, they may have commas.
    pub fn texts(&self, name: &str) -> Vec<String> {
        let replaced = self.replaced.iter().filter(|(it, _)| *it == name).map(|(_, value)| value);
        replaced.chain(self.flags.get(name)).map(Value::to_string).collect()
    }

    /// The value of an unsigned flag.
    pub fn uint(&self, name: &str) -> u64 {
        match self.value(name) {
            Value::Uint(number) => number,
            value => unreachable!("the flag {name} is no positive number but {value:?}"),
        }
    }

    /// The value of a signed flag.
    pub fn int(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Int(number) => number,
            value => unreachable!("the flag {name} is not a number but {value:?}"),
        }
    }

    /// The value of a duration flag. A negative one is zero.
    pub fn duration(&self, name: &str) -> Duration {
        match self.value(name) {
            Value::Duration(duration) => duration,
            value => unreachable!("the flag {name} is no duration but {value:?}"),
        }
    }

    /// The value of a duration flag for which zero means no limit.
    pub fn time_limit(&self, name: &str) -> Option<Duration> {
        Some(self.duration(name)).filter(|limit| !limit.is_zero())
    }

    /// The items of a list flag.
    pub fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Value::List(items) => items,
            value => unreachable!("the flag {name} is no list but {value:?}"),
        }
    }

    /// The value of any flag, as Go prints it.
    pub fn display(&self, name: &str) -> String {
        self.value(name).to_string()
    }

    /// The value of a flag, or its default.
    fn value(&self, name: &str) -> Value {
        self.flags.get(name).cloned().unwrap_or_else(|| {
            let mut known = self.own.iter().chain(self.inherited.iter().copied()).chain([HELP]);
            let flag = known.find(|flag| flag.name == name);
            let flag = flag.unwrap_or_else(|| unreachable!("the command has a flag {name}"));
            flag.parse(flag.default).expect("a default can be read")
        })
    }
}
