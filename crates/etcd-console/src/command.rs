//! How a command of etcdctl is described, and the groups in which the help lists it.

use etcd_cli::ParsedArgs;
use futures_util::future::LocalBoxFuture;

use crate::Result;

/// The action that runs an async function.
#[macro_export]
macro_rules! run {
    ($function:ident) => {
        etcd_cli::Action::Run(|args| Box::pin($function(args)))
    };
}

/// The work of a command. It runs on the main thread, and may block on the terminal or on a file.
pub type Task = fn(&ParsedArgs) -> LocalBoxFuture<'_, Result>;
/// A command with its help, flags and subcommands.
pub type Command = etcd_cli::Command<Task>;

/// The group of the commands for keys and leases.
pub const KEY_VALUE: &str = "Key-value commands";
/// The group of the commands for members, endpoints and snapshots.
pub const MAINTENANCE: &str = "Cluster maintenance commands";
/// The group of the commands for locks and elections.
pub const CONCURRENCY: &str = "Concurrency commands";
/// The group of the commands for users, roles and tenants.
pub const AUTHENTICATION: &str = "Authentication commands";
/// The group of all other commands.
pub const UTILITY: &str = "Utility commands";
