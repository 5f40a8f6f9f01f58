//! The definition of a flag: its name, type, default and help text.

use etcd_input::quote;

use crate::flag_value::{Kind, Value};

/// The `--help` flag, which every command accepts.
pub(crate) const HELP: &Flag = &Flag::new("help", Kind::Bool, "false", "help for ").shorthand('h');

/// A flag of a command.
#[derive(Debug)]
pub struct Flag {
    /// The name without dashes.
    pub name: &'static str,
    pub(crate) shorthand: Option<char>,
    pub(crate) kind: Kind,
    /// The default value, in command-line syntax.
    pub(crate) default: &'static str,
    pub(crate) usage: &'static str,
    pub(crate) is_required: bool,
    pub(crate) candidates: Candidates,
}

/// What a shell offers for a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Candidates {
    /// Any path.
    Files,
    /// The paths of directories.
    Directories,
    /// These words.
    Values(&'static [&'static str]),
}

impl Flag {
    /// An optional flag. `default` is in command-line syntax.
    pub const fn new(
        name: &'static str,
        kind: Kind,
        default: &'static str,
        usage: &'static str,
    ) -> Flag {
        let candidates = Candidates::Files;
        Flag { name, shorthand: None, kind, default, usage, is_required: false, candidates }
    }

    /// Makes the command fail without this flag.
    pub const fn required(self) -> Flag {
        Flag { is_required: true, ..self }
    }

    /// Adds a name of one letter.
    pub const fn shorthand(self, shorthand: char) -> Flag {
        Flag { shorthand: Some(shorthand), ..self }
    }

    /// Sets what a shell offers instead of files.
    pub const fn candidates(self, candidates: Candidates) -> Flag {
        Flag { candidates, ..self }
    }

    /// Whether the flag needs no value.
    pub fn is_switch(&self) -> bool {
        self.kind == Kind::Bool
    }

    /// Parses a value of the flag.
    pub(crate) fn parse(&self, text: &str) -> Result<Value, String> {
        self.kind.parse(text).map_err(|reason| {
            let name = match self.shorthand {
                Some(shorthand) => format!("-{shorthand}, --{}", self.name),
                None => format!("--{}", self.name),
            };
            format!("invalid argument {} for {} flag: {reason}", quote(text), quote(&name))
        })
    }

    /// The default as the help shows it; a flag that is off by default shows none.
    pub(crate) fn shown_default(&self) -> Option<String> {
        match (self.kind, self.default) {
            (Kind::Text, default) if !default.is_empty() => Some(quote(default)),
            (_, "" | "0" | "0s" | "false") => None,
            (Kind::List, default) => Some(format!("[{default}]")),
            (_, default) => Some(default.to_owned()),
        }
    }
}
