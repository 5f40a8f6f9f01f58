//! Shows the changes of a command, or asks the user about them, before it writes.

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, print_error};

use crate::output::word;
use crate::terminal::read_line;
use crate::{Result, context};

/// The flag `--dry-run` of the commands below `tenant`.
pub const DRY_RUN: Flag = Flag::new("dry-run", Kind::Bool, "false", "only show what would change");

/// Fails unless the user agrees to the changes. If a context is chosen, the question says where they go.
pub fn confirm(args: &ParsedArgs) -> Result {
    let place = context::chosen(args).map(|name| match args.is_set("endpoints") {
        true => format!(" at {}", word(args.list("endpoints").join(","))),
        false => format!(" in the context {}", word(name)),
    });
    ask(&format!("Write these changes{}?", place.unwrap_or_default()))
}

/// Fails unless the answer is yes.
pub fn ask(question: &str) -> Result {
    print_error(&format!("{question} [y/N] "));
    match read_line().unwrap_or_default().to_ascii_lowercase().trim_ascii() {
        b"y" | b"yes" => Ok(()),
        _ => Err(Failure::error("nothing was written: answer y, or use --yes")),
    }
}
