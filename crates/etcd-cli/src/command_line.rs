//! Parses a command line: first the command, then its flags and arguments.
//!
//! Flags may appear anywhere, even before the command. So the command is found by skipping each
//! argument that looks like a flag, and the next one if the flag takes a value.

use etcd_input::quote;

use crate::command::{Arguments, Command, Program};
use crate::flag::{Flag, HELP};
use crate::parsed_args::ParsedArgs;

/// A command with its unparsed arguments.
#[derive(Debug)]
pub struct Invocation<T: 'static> {
    pub(crate) program: &'static Program<T>,
    /// The commands from the root down to the invoked one.
    pub(crate) path: Vec<&'static Command<T>>,
    /// The command line without the names of the commands.
    pub(crate) args: Vec<String>,
    /// The bytes of `args`, which need not be UTF-8.
    raw_args: Vec<Vec<u8>>,
    /// The command's name as it was typed.
    pub(crate) called_as: Option<String>,
}

impl<T> Invocation<T> {
    /// Finds the command that a command line is for.
    pub fn of(program: &'static Program<T>, args: &[impl AsRef<[u8]>]) -> Invocation<T> {
        let raw_args: Vec<Vec<u8>> = args.iter().map(|arg| arg.as_ref().to_vec()).collect();
        let args = raw_args.iter().map(|arg| String::from_utf8_lossy(arg).into_owned()).collect();
        let mut invocation =
            Invocation { program, path: vec![&program.root], args, raw_args, called_as: None };
        while let Some(name) = invocation.names().first().map(|name| (*name).to_owned()) {
            let Some(command) = invocation.command().subcommand(&name) else { break };
            if let Some(at) = invocation.position(&name) {
                invocation.args.remove(at);
                invocation.raw_args.remove(at);
            }
            invocation.path.push(command);
            invocation.called_as = Some(name);
        }
        invocation
    }

    /// The invoked command, or the root if there is none.
    pub fn command(&self) -> &'static Command<T> {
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
        self.command().flags.iter().chain(self.inherited_flags()).find(|flag| is_match(flag))
    }

    /// The flags of the commands above the invoked one.
    fn inherited_flags(&self) -> impl Iterator<Item = &'static Flag> {
        self.path.iter().rev().skip(1).flat_map(|command| command.flags)
    }

    /// Reads flags and arguments. The error is etcd's text.
    pub fn parse(&self) -> Result<ParsedArgs, String> {
        self.parse_args(&self.raw_args)
    }

    /// Like `parse`, for other arguments.
    pub(crate) fn parse_args(&self, args: &[impl AsRef<[u8]>]) -> Result<ParsedArgs, String> {
        let mut parsed = ParsedArgs::new(self.command().flags, self.inherited_flags().collect());
        let is_verbatim = self.command().arguments == Arguments::Verbatim;
        let mut args = args.iter().map(AsRef::as_ref);
        while let Some(arg) = args.next() {
            match arg {
                _ if is_verbatim || parsed.separator.is_some() => parsed.push(arg),
                b"--" => parsed.separator = Some(parsed.arguments.len()),
                [b'-', b'-', long @ ..] => {
                    let (flag, value) = self.long(utf8(long)?, &mut args)?;
                    parsed.set(flag, value)?;
                }
                [b'-', _, ..] => self.short(utf8(&arg[1..])?, &mut args, &mut parsed)?,
                _ => parsed.push(arg),
            }
        }
        Ok(parsed)
    }

    fn long<'w>(
        &self,
        arg: &'w str,
        next: &mut impl Iterator<Item = &'w [u8]>,
    ) -> Result<(&'static Flag, &'w str), String> {
        if arg.starts_with(['-', '=']) {
            return Err(format!("bad flag syntax: --{arg}"));
        }
        let (name, value) = arg.split_once('=').map_or((arg, None), |(n, v)| (n, Some(v)));
        let flag = self.flag(|flag| flag.name == name).or((name == HELP.name).then_some(HELP));
        let flag = flag.ok_or_else(|| format!("unknown flag: --{name}"))?;
        let value = match value {
            None if flag.is_switch() => Some("true"),
            None => next.next().map(utf8).transpose()?,
            value => value,
        };
        value.map(|value| (flag, value)).ok_or_else(|| format!("flag needs an argument: --{name}"))
    }

    /// Parses a group of shorthand flags. The last one may be followed by its value.
    fn short<'w>(
        &self,
        mut letters: &'w str,
        next: &mut impl Iterator<Item = &'w [u8]>,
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
                    parsed.set(flag, "true")?;
                    letters = rest;
                    continue;
                }
                _ if !rest.is_empty() => Some(rest),
                _ => next.next().map(utf8).transpose()?,
            };
            let value =
                value.ok_or_else(|| format!("flag needs an argument: {letter:?} in -{letters}"))?;
            return parsed.set(flag, value);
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
        // Only the root of etcdctl knows `--help` before the command is found.
        if self.path.len() == 1
            && self.program.has_options_command()
            && matches!(arg, "-h" | "--help")
        {
            return false;
        }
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

fn utf8(arg: &[u8]) -> Result<&str, String> {
    str::from_utf8(arg).map_err(|_| format!("{} is not UTF-8", quote(arg)))
}
