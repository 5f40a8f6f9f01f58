//! What the commands of etcdctl share: the terminal, the global flags with their variables and contexts, and the
//! formats of `--write-out`.
//!
//! A [`Command`] gets its client and its [`Printer`](output::Printer) from [`settings::connect`].
//!
//! Never in it: a command that calls a cluster, or any part of a member.

mod command;
pub mod terminal;
pub mod arguments;
pub mod words;
pub mod exit_code;
pub mod child;
pub mod output;
pub mod context;
pub mod confirmation;
pub mod environment;
pub mod settings;

pub use self::command::{
    AUTHENTICATION, CONCURRENCY, Command, KEY_VALUE, MAINTENANCE, Task, UTILITY,
};

/// The result of a command. A failure has the message and the exit code.
pub type Result<T = (), E = etcd_cli::Failure> = std::result::Result<T, E>;
