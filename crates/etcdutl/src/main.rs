//! `etcdutl`: etcd's command line for data directories and snapshot files.
//!
//! It has the same arguments and output as etcd's own program.

mod quote;
mod flag_value;
mod flag;
mod command;
mod command_line;
mod usage;
mod failure;
mod suggestion;
mod log;
mod format;
mod complete;
mod snapshot;
mod hash_kv;
mod data_dir;
mod export;
mod follow;

use std::io::Write as _;
use std::process::ExitCode;

use rustix::fs::Mode;
use rustix::process::umask;

use crate::command::{Arguments, Task};
use crate::command_line::{HELP, Invocation, ParsedArgs};
use crate::failure::Failure;
use crate::quote::{backquote, quote};
use crate::usage::{usage, usage_without_help};

/// The version of etcd's program that this one replaces.
const VERSION: &str = "3.7.4";
const API_VERSION: &str = "3.7";

const BASH: &str = include_str!("completion/bash.sh");
const ZSH: &str = include_str!("completion/zsh.sh");
const FISH: &str = include_str!("completion/fish.fish");
const POWERSHELL: &str = include_str!("completion/powershell.ps1");

fn main() -> ExitCode {
    // Data directories and snapshots hold values, password hashes and tokens.
    umask(Mode::RWXG | Mode::RWXO);
    let args = std::env::args_os().skip(1).map(std::ffi::OsString::into_string);
    let outcome = match args.collect::<Result<Vec<_>, _>>() {
        Ok(args) => run(&args),
        Err(arg) => Err(Failure::error(format!("{arg:?} is not UTF-8"))),
    };
    let outcome = outcome.and_then(|text| {
        let written = std::io::stdout().write_all(text.as_bytes());
        written.map_err(|error| Failure::error(format!("write /dev/stdout: {error}")))
    });
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { status, message }) => {
            print_error(&format!("Error: {message}\n"));
            ExitCode::from(status)
        }
    }
}

/// Runs the command, and returns its output.
fn run(args: &[String]) -> Result<String, Failure> {
    let invocation = Invocation::of(args);
    if let Some(name) = invocation.unknown_command() {
        let suggestion = suggestion::suggest(invocation.command(), name);
        let message = format!("unknown command {} for \"etcdutl\"{suggestion}", quote(name));
        print_error(&format!("Error: {message}\nRun 'etcdutl --help' for usage.\n"));
        return Err(Failure::error(message));
    }
    let command = invocation.command();
    let parsed =
        invocation.parse(&invocation.args).map_err(|message| usage_error(&invocation, message))?;
    let Some(task) = command.task.filter(|_| !parsed.is_true(HELP.name)) else {
        return Ok(usage(&invocation));
    };
    check_arguments(&invocation, &parsed).map_err(|message| usage_error(&invocation, message))?;
    match task {
        Task::SnapshotRestore => snapshot::restore(&parsed),
        Task::SnapshotStatus => snapshot::status(&parsed),
        Task::HashKv => hash_kv::hash_kv(&parsed),
        Task::Defrag => data_dir::defrag(&parsed),
        Task::Migrate => data_dir::migrate(&parsed),
        Task::Export => export::export(&parsed),
        Task::Follow => follow::follow(&parsed),
        Task::Version => Ok(format!("etcdutl version: {VERSION}\nAPI version: {API_VERSION}\n")),
        Task::Completion => Ok(completion_script(&parsed.arguments[0]).to_owned()),
        Task::Help => Ok(help(&parsed.arguments)),
        Task::Complete => complete::complete(&parsed.arguments, invocation.called_as.as_deref()),
    }
}

/// Prints an error about flags or arguments, followed by the command's usage.
fn usage_error(invocation: &Invocation, message: String) -> Failure {
    print_error(&format!("Error: {message}\n{}\n", usage(invocation)));
    Failure::error(message)
}

/// Checks the positional arguments and the required flags. The error is etcd's text.
fn check_arguments(invocation: &Invocation, parsed: &ParsedArgs) -> Result<(), String> {
    let command = invocation.command();
    let count = parsed.arguments.len();
    match command.arguments {
        Arguments::One | Arguments::OneOf(_) if count != 1 => {
            return Err(format!("accepts 1 arg(s), received {count}"));
        }
        Arguments::OneOf(args) if !args.contains(&&*parsed.arguments[0]) => {
            let (argument, name) = (quote(&parsed.arguments[0]), quote(&invocation.full_name()));
            return Err(format!("invalid argument {argument} for {name}"));
        }
        Arguments::Verbatim if count == 0 => {
            return Err("requires at least 1 arg(s), only received 0".to_owned());
        }
        _ => {}
    }
    let missing = command.flags.iter().filter(|flag| flag.is_required);
    let missing = missing.filter(|flag| !parsed.flags.contains_key(flag.name));
    let missing = missing.map(|flag| format!("\"{}\"", flag.name)).collect::<Vec<_>>();
    match &missing[..] {
        [] => Ok(()),
        names => Err(format!("required flag(s) {} not set", names.join(", "))),
    }
}

fn help(topic: &[String]) -> String {
    let invocation = Invocation::of(topic);
    if invocation.unknown_command().is_none() && invocation.command().task != Some(Task::Complete) {
        return usage(&invocation);
    }
    let root = Invocation::of(&[]);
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

fn print_error(text: &str) {
    // A failed write to stderr cannot be reported anywhere.
    let _ = std::io::stderr().write_all(text.as_bytes());
}
