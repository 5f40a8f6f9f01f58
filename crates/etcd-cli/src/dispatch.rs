//! Checks a command line, and runs the commands that both programs have.

use etcd_input::quote;

use crate::command::{Action, Arguments, Program};
use crate::command_line::Invocation;
use crate::complete::{Lookup, complete};
use crate::failure::{Failure, print_error};
use crate::flag::HELP;
use crate::parsed_args::ParsedArgs;
use crate::pasted_flag::{pasted_flag, pasted_flag_message};
use crate::quote::backquote;
use crate::suggestion::suggest;
use crate::usage::{help, options, usage, usage_without_help};

/// The version of etcd's programs that these replace.
const VERSION: &str = "3.7.5";
/// The version of etcd's API.
pub const API_VERSION: &str = "3.7";

const BASH: &str = include_str!("completion/bash.sh");
const ZSH: &str = include_str!("completion/zsh.sh");
const FISH: &str = include_str!("completion/fish.fish");
const POWERSHELL: &str = include_str!("completion/powershell.ps1");

/// What a program has to do for a command line.
#[derive(Debug)]
pub enum Dispatch<T> {
    /// Print this text and exit.
    Print(String),
    /// Run one of its tasks.
    Run(T, ParsedArgs),
}

/// Interprets a command line. An error is also printed, together with the usage.
pub fn dispatch<T: Copy>(
    program: &'static Program<T>,
    args: &[impl AsRef<[u8]>],
) -> Result<Dispatch<T>, Failure> {
    dispatch_with_lookup(program, args, |_| None)
}

/// Like [`dispatch`], for a program that knows further words for completions.
pub fn dispatch_with_lookup<T: Copy>(
    program: &'static Program<T>,
    args: &[impl AsRef<[u8]>],
    lookup: Lookup,
) -> Result<Dispatch<T>, Failure> {
    let name = program.root.name;
    let invocation = Invocation::of(program, args);
    if let Some(unknown) = invocation.unknown_command() {
        return Err(unknown_command(&invocation, unknown));
    }
    let parsed = invocation.parse().map_err(|message| usage_error(&invocation, message))?;
    if parsed.is_true(HELP.name) {
        return Ok(Dispatch::Print(help(&invocation)));
    }
    check_arguments(&invocation, &parsed).map_err(|message| usage_error(&invocation, message))?;
    Ok(Dispatch::Print(match invocation.command().action {
        Action::Run(task) => return Ok(Dispatch::Run(task, parsed)),
        Action::None => match parsed.arguments.first().map(String::as_str) {
            None | Some("" | "-" | "help") => help(&invocation),
            // etcd's programs print the help and succeed, so a script with a typo passes.
            Some(unknown) => return Err(unknown_command(&invocation, unknown)),
        },
        Action::Help => help_topic(program, &parsed.arguments),
        Action::Options => options(program.root.flags),
        Action::Version => format!("{name} version: {VERSION}\nAPI version: {API_VERSION}\n"),
        Action::Completion => completion_script(&parsed.arguments[0]).replace("PROGRAM", name),
        Action::Complete => complete(&invocation, &parsed.arguments, lookup),
    }))
}

fn unknown_command<T>(invocation: &Invocation<T>, unknown: &str) -> Failure {
    let (name, suggestion) = (invocation.full_name(), suggest(invocation.command(), unknown));
    let message = format!("unknown command {} for \"{name}\"{suggestion}", quote(unknown));
    print_error(&format!("Error: {message}\nRun '{name} --help' for usage.\n"));
    Failure::error(message)
}

/// Prints an error about flags or arguments, followed by the command's usage.
fn usage_error<T>(invocation: &Invocation<T>, message: String) -> Failure {
    print_error(&format!("Error: {message}\n{}\n", usage(invocation)));
    Failure::error(message)
}

/// Checks the positional arguments and the required flags. The error is etcd's text.
fn check_arguments<T>(invocation: &Invocation<T>, parsed: &ParsedArgs) -> Result<(), String> {
    let command = invocation.command();
    let count = parsed.arguments.len();
    let flags = command.flags.iter().chain(parsed.inherited.iter().copied());
    let is_flag = |name: &str| flags.clone().any(|flag| flag.name == name);
    let mut before_separator = parsed.arguments.iter().take(parsed.separator.unwrap_or(count));
    if command.arguments != Arguments::Verbatim
        && let Some(argument) = before_separator.find(|it| pasted_flag(it).is_some_and(is_flag))
    {
        return Err(pasted_flag_message(argument));
    }
    match command.arguments {
        Arguments::One | Arguments::OneOf(_) if count != 1 => {
            return Err(format!("accepts 1 arg(s), received {count}"));
        }
        Arguments::OneOf(args) if !args.contains(&&*parsed.arguments[0]) => {
            let (argument, name) = (quote(&parsed.arguments[0]), quote(invocation.full_name()));
            return Err(format!("invalid argument {argument} for {name}"));
        }
        Arguments::Verbatim if count == 0 => {
            return Err("requires at least 1 arg(s), only received 0".to_owned());
        }
        _ => {}
    }
    let missing = command.flags.iter().filter(|flag| flag.is_required);
    let missing = missing.filter(|flag| !parsed.is_set(flag.name));
    let missing = missing.map(|flag| format!("\"{}\"", flag.name)).collect::<Vec<_>>();
    match &missing[..] {
        [] => Ok(()),
        names => Err(format!("required flag(s) {} not set", names.join(", "))),
    }
}

fn help_topic<T>(program: &'static Program<T>, topic: &[String]) -> String {
    let invocation = Invocation::of(program, topic);
    if invocation.unknown_command().is_none()
        && !matches!(invocation.command().action, Action::Complete)
    {
        return help(&invocation);
    }
    let root = Invocation::of(program, &topic[..0]);
    let args = topic.iter().map(|arg| backquote(arg)).collect::<Vec<_>>().join(" ");
    print_error(&format!("Unknown help topic [{args}]\n{}", usage_without_help(&root)));
    String::new()
}

fn completion_script(shell: &str) -> &'static str {
    match shell {
        "bash" => BASH,
        "zsh" => ZSH,
        "fish" => FISH,
        _ => POWERSHELL,
    }
}
