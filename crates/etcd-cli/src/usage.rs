//! Formats the help text of a command, with its flags and subcommands.

use std::fmt::Write as _;

use crate::command::{Action, Command};
use crate::command_line::Invocation;
use crate::flag::{Flag, HELP};

/// The minimum width of the column of command names.
const NAME_COLUMNS: usize = 11;

/// The output of `--help`.
pub(crate) fn help<T>(invocation: &Invocation<T>) -> String {
    if !invocation.program.has_options_command() {
        return usage(invocation);
    }
    let Command { about, description, .. } = invocation.command();
    let description = if description.is_empty() { about } else { description };
    format!(
        "{description}\n\n{}Use \"{} options\" for a list of global command-line options (applies \
         to all commands).\n",
        usage(invocation),
        invocation.program.root.name
    )
}

/// The output of the command `options`.
pub(crate) fn options(flags: &[Flag]) -> String {
    let table = table(&flags.iter().collect::<Vec<_>>(), "");
    let table = table.expect("writing to a string cannot fail");
    format!("The following options can be passed to any command:\n\n{table}\n")
}

/// The synopsis, subcommands and flags of a command.
pub fn usage<T>(invocation: &Invocation<T>) -> String {
    write(invocation, &[HELP]).expect("writing to a string cannot fail")
}

/// The help text without the `--help` flag, as it is shown for an unknown help topic.
pub(crate) fn usage_without_help<T>(invocation: &Invocation<T>) -> String {
    write(invocation, &[]).expect("writing to a string cannot fail")
}

/// A command's own flags, sorted as in the help.
pub(crate) fn local_flags<'f, T>(invocation: &Invocation<T>, more: &[&'f Flag]) -> Vec<&'f Flag> {
    if invocation.path.len() == 1 && invocation.program.has_options_command() {
        return Vec::new();
    }
    let own = invocation.command().flags.iter();
    let mut flags: Vec<&Flag> = own.chain(more.iter().copied()).collect();
    flags.sort_by_key(|flag| flag.name);
    flags
}

/// The inherited flags that the help shows.
pub(crate) fn global_flags<T>(invocation: &Invocation<T>) -> Vec<&'static Flag> {
    let above = &invocation.path[..invocation.path.len() - 1];
    let hidden = usize::from(invocation.program.has_options_command());
    above.iter().skip(hidden).flat_map(|command| command.flags).collect()
}

fn write<T>(invocation: &Invocation<T>, more: &[&Flag]) -> Result<String, std::fmt::Error> {
    let command = invocation.command();
    let name = invocation.full_name();
    let mut text = "Usage:".to_owned();
    if !matches!(command.action, Action::None) {
        let above = name.strip_suffix(command.name).unwrap_or_default();
        write!(text, "\n  {above}{}", command.synopsis)?;
    }
    if !command.subcommands.is_empty() {
        write!(text, "\n  {name} [command]")?;
    }
    if let Some(alias) = command.alias {
        write!(text, "\n\nAliases:\n  {}, {alias}", command.name)?;
    }
    if !command.examples.is_empty() {
        write!(text, "\n\nExamples:\n{}", command.examples)?;
    }
    let listed = command.listed();
    let columns = listed.iter().map(|command| command.name.len()).fold(NAME_COLUMNS, usize::max);
    for &group in command.groups.iter().filter(|_| !listed.is_empty()) {
        write!(text, "\n\n{group}")?;
        for Command { name, about, .. } in listed.iter().filter(|command| command.group == group) {
            write!(text, "\n  {name:columns$} {about}")?;
        }
    }
    for (title, flags) in
        [("Flags", local_flags(invocation, more)), ("Global Flags", global_flags(invocation))]
    {
        if !flags.is_empty() {
            write!(text, "\n\n{title}:\n{}", table(&flags, command.name)?)?;
        }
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
