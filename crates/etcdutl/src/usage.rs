//! Formats the help text of a command, with its flags and subcommands.

use std::fmt::Write as _;

use crate::command::{Command, GLOBAL_FLAGS};
use crate::command_line::{HELP, Invocation};
use crate::flag::Flag;

/// The minimum width of the column of command names.
const NAME_COLUMNS: usize = 11;

/// The help on a command.
pub(crate) fn usage(invocation: &Invocation) -> String {
    write(invocation, &[HELP]).expect("writing to a string cannot fail")
}

/// The help text without the `--help` flag, as it is shown for an unknown help topic.
pub(crate) fn usage_without_help(invocation: &Invocation) -> String {
    write(invocation, &[]).expect("writing to a string cannot fail")
}

/// A command's own flags, sorted as in the help.
pub(crate) fn local_flags<'f>(invocation: &Invocation, more: &[&'f Flag]) -> Vec<&'f Flag> {
    let is_root = invocation.path.len() == 1;
    let own = invocation.command().flags.iter().chain(if is_root { GLOBAL_FLAGS } else { &[] });
    let mut flags: Vec<&Flag> = own.chain(more.iter().copied()).collect();
    flags.sort_by_key(|flag| flag.name);
    flags
}

fn write(invocation: &Invocation, more: &[&Flag]) -> Result<String, std::fmt::Error> {
    let command = invocation.command();
    let name = invocation.full_name();
    let subcommands = || command.subcommands.iter().filter(|command| !command.is_hidden());
    let mut text = "Usage:".to_owned();
    if command.task.is_some() {
        let above = name.strip_suffix(command.name).unwrap_or_default();
        write!(text, "\n  {above}{}", command.synopsis)?;
    }
    if !command.subcommands.is_empty() {
        write!(text, "\n  {name} [command]")?;
    }
    if let Some(alias) = command.alias {
        write!(text, "\n\nAliases:\n  {}, {alias}", command.name)?;
    }
    if !command.subcommands.is_empty() {
        text.push_str("\n\nAvailable Commands:");
        for Command { name, about, .. } in subcommands() {
            write!(text, "\n  {name:NAME_COLUMNS$} {about}")?;
        }
    }
    write!(text, "\n\nFlags:\n{}", table(&local_flags(invocation, more), command.name)?)?;
    if invocation.path.len() > 1 {
        let global: Vec<&Flag> = GLOBAL_FLAGS.iter().collect();
        write!(text, "\n\nGlobal Flags:\n{}", table(&global, command.name)?)?;
    }
    if !command.subcommands.is_empty() {
        write!(text, "\n\nUse \"{name} [command] --help\" for more information about a command.")?;
    }
    text.push('\n');
    Ok(text)
}

/// Formats one line for each flag, with the descriptions aligned.
fn table(flags: &[&Flag], command: &str) -> Result<String, std::fmt::Error> {
    let names: Vec<String> = flags.iter().map(|flag| name_and_kind(flag)).collect();
    let columns = names.iter().map(String::len).max().unwrap_or_default();
    let mut text = String::new();
    for (flag, name) in flags.iter().zip(names) {
        write!(text, "{name:columns$}   {}", describe(flag, command))?;
        if let Some(default) = flag.shown_default() {
            write!(text, " (default {default})")?;
        }
        text.push('\n');
    }
    Ok(text.trim_end().to_owned())
}

/// The description of a flag.
pub(crate) fn describe(flag: &Flag, command: &str) -> String {
    let subject = if flag.name == HELP.name { command } else { "" };
    format!("{}{subject}", flag.usage)
}

fn name_and_kind(flag: &Flag) -> String {
    let shorthand = flag.shorthand.map_or("    ".to_owned(), |letter| format!("-{letter}, "));
    let kind = flag.kind.name();
    let space = if kind.is_empty() { "" } else { " " };
    format!("  {shorthand}--{}{space}{kind}", flag.name)
}
