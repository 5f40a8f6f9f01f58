//! The flag `--exit-code` of dry runs. As with `kubectl diff`, 0 means no changes, 1 changes, and more an error.

use etcd_cli::{Failure, Flag, Kind, ParsedArgs};

use crate::Result;

const CHANGES: u8 = 1;
const ERROR: u8 = 2;

/// A command that has it must call [`check`] first, and [`changes_found`] if it finds any.
pub const FLAG: Flag = Flag::new(
    "exit-code",
    Kind::Bool,
    "false",
    "with --dry-run, exit with 1 if there are changes, and with more than 1 after an error",
);

/// Refuses the flag in a run that writes.
pub fn check(args: &ParsedArgs) -> Result {
    match args.is_true(FLAG.name) && !args.is_true("dry-run") {
        true => Err(Failure::bad_arguments("--exit-code needs --dry-run")),
        false => Ok(()),
    }
}

/// The result of a dry run that has found changes.
pub fn changes_found(args: &ParsedArgs) -> Result {
    if args.is_true(FLAG.name) { Err(Failure::silent(CHANGES)) } else { Ok(()) }
}

/// Whether a command line gives the flag to a command with these `flags`. The line need not be valid.
pub fn is_given(flags: &[Flag], line: &[Vec<u8>]) -> bool {
    let is_flag = |word: &Vec<u8>| word.starts_with(b"--exit-code") && !word.ends_with(b"=false");
    flags.iter().any(|flag| flag.name == FLAG.name) && line.iter().any(is_flag)
}

/// Gives an error another status than that of changes.
pub fn distinguish(failure: Failure) -> Failure {
    let is_error = failure.status == CHANGES && !failure.message.is_empty();
    if is_error { Failure { status: ERROR, ..failure } } else { failure }
}
