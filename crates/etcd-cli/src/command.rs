//! The definition of a program and its commands.

use crate::flag::Flag;

const DEFAULT_GROUP: &str = "Available Commands:";

/// A program whose commands run tasks of type `T`.
#[derive(Debug)]
pub struct Program<T: 'static> {
    /// The command that has the program's name and the global flags.
    pub root: Command<T>,
}

/// A command, which has either an action or subcommands.
#[derive(Debug)]
pub struct Command<T: 'static> {
    /// The word that selects it.
    pub name: &'static str,
    /// A second name.
    pub alias: Option<&'static str>,
    /// The command with its arguments, as the help shows it.
    pub synopsis: &'static str,
    /// One line for the list of commands.
    pub about: &'static str,
    /// The introduction of its help, if that differs from `about`.
    pub description: &'static str,
    /// Indented command lines for the help.
    pub examples: &'static str,
    /// The title under which it is listed: one of its parent's `groups`.
    pub group: &'static str,
    /// Whether other commands win a shared prefix. Unless it has a `group`, the help, completions and suggestions
    /// also leave it out.
    pub is_hidden: bool,
    /// What it does.
    pub action: Action<T>,
    /// The arguments that it accepts.
    pub arguments: Arguments,
    /// The command's flags in alphabetical order. Subcommands inherit them.
    pub flags: &'static [Flag],
    /// The titles under which its subcommands are listed.
    pub groups: &'static [&'static str],
    /// In the order in which they are suggested for a mistyped name.
    pub subcommands: &'static [Command<T>],
}

/// What a command does.
#[derive(Debug, Clone, Copy)]
pub enum Action<T> {
    /// Nothing: it only has subcommands.
    None,
    /// Runs a task of the program.
    Run(T),
    /// Prints the help on another command.
    Help,
    /// Lists the global flags. A program with such a command has etcdctl's style of help, which
    /// starts with the description and leaves the global flags out.
    Options,
    /// Prints the version.
    Version,
    /// Prints the completion script for a shell.
    Completion,
    /// Prints completion candidates for that script.
    Complete,
}

/// Which arguments a command takes beside its flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arguments {
    /// The task checks them.
    Any,
    /// Exactly one.
    One,
    /// Exactly one of these words.
    OneOf(&'static [&'static str]),
    /// All remaining arguments go to the task unparsed, including flags.
    Verbatim,
}

impl<T> Program<T> {
    pub(crate) fn has_options_command(&self) -> bool {
        self.root.subcommands.iter().any(|command| matches!(command.action, Action::Options))
    }
}

impl<T: Copy> Command<T> {
    /// The defaults of all fields.
    pub const EMPTY: Command<T> = Command {
        name: "",
        alias: None,
        synopsis: "",
        about: "",
        description: "",
        examples: "",
        group: DEFAULT_GROUP,
        is_hidden: false,
        action: Action::None,
        arguments: Arguments::Any,
        flags: &[],
        groups: &[DEFAULT_GROUP],
        subcommands: &[],
    };

    /// The command `help`.
    pub const HELP: Command<T> = Command {
        name: "help",
        synopsis: "help [command] [flags]",
        about: "Help about any command",
        action: Action::Help,
        ..Command::EMPTY
    };

    /// The command `completion`.
    pub const COMPLETION: Command<T> = Command {
        name: "completion",
        synopsis: "completion [bash|zsh|fish|powershell]",
        about: "Generate completion script",
        action: Action::Completion,
        arguments: Arguments::OneOf(&["bash", "zsh", "fish", "powershell"]),
        ..Command::EMPTY
    };

    /// The hidden command that completion scripts call.
    pub const COMPLETE: Command<T> = Command {
        name: "__complete",
        alias: Some("__completeNoDesc"),
        synopsis: "__complete [command-line]",
        about: "Request shell completion choices for the specified command-line",
        is_hidden: true,
        action: Action::Complete,
        arguments: Arguments::Verbatim,
        ..Command::EMPTY
    };
}

impl<T> Command<T> {
    /// Finds a subcommand by its name, its alias, or an unambiguous prefix. A hidden command does
    /// not make the prefix of a listed one ambiguous.
    pub(crate) fn subcommand(&self, name: &str) -> Option<&'static Command<T>> {
        let mut similar: Vec<_> = self.subcommands.iter().collect();
        similar.retain(|command| command.names().any(|known| known.starts_with(name)));
        if let Some(exact) =
            similar.iter().find(|command| command.names().any(|known| known == name))
        {
            return Some(exact);
        }
        if similar.len() > 1 {
            similar.retain(|command| !command.is_hidden);
        }
        similar.pop().filter(|_| similar.is_empty())
    }

    /// The subcommands that the help shows, in alphabetical order.
    pub(crate) fn listed(&self) -> Vec<&'static Command<T>> {
        let mut listed: Vec<_> = self.subcommands.iter().filter(|it| it.is_listed()).collect();
        listed.sort_by_key(|command| command.name);
        listed
    }

    pub(crate) fn is_listed(&self) -> bool {
        !self.is_hidden || self.group != DEFAULT_GROUP
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        [self.name].into_iter().chain(self.alias)
    }
}
