//! The tree of commands. Each module defines its commands and their flags, described as in etcd.

/// The action that runs an async function.
macro_rules! run {
    ($function:ident) => {
        etcd_cli::Action::Run(|args| Box::pin($function(args)))
    };
}

mod key_leases;
mod get;
mod write;
mod txn;
mod watch;
mod history;
mod undo;
mod export;
mod import;
mod kube;
mod lease;
mod replace;
mod member;
mod clients;
mod doctor;
mod alarm;
mod endpoint;
mod downgrade;
mod etcdutl;
mod snapshot;
mod mirror;
mod lock_queue;
mod concurrency;
mod role;
mod user;
mod tenant;
mod auth_setup;
mod auth;
mod check;
mod top;
mod du;
mod pod;
mod ls;
mod context;
pub(crate) mod completion;

use etcd_cli::{Action, ParsedArgs, Program};
use futures_util::future::LocalBoxFuture;

use crate::Result;
use crate::settings::GLOBAL_FLAGS;

pub(crate) type Task = fn(&ParsedArgs) -> LocalBoxFuture<'_, Result>;
type Command = etcd_cli::Command<Task>;

const KEY_VALUE: &str = "Key-value commands";
const MAINTENANCE: &str = "Cluster maintenance commands";
const CONCURRENCY: &str = "Concurrency commands";
const AUTHENTICATION: &str = "Authentication commands";
const UTILITY: &str = "Utility commands";

pub(crate) const PROGRAM: &Program<Task> = &Program { root: ROOT };

const ROOT: Command = Command {
    name: "etcdctl",
    about: "A simple command line client for etcd3.",
    flags: GLOBAL_FLAGS,
    groups: &[KEY_VALUE, MAINTENANCE, CONCURRENCY, AUTHENTICATION, UTILITY],
    subcommands: &[
        get::GET,
        write::PUT,
        write::DEL,
        txn::TXN,
        write::COMPACTION,
        alarm::ALARM,
        endpoint::DEFRAG,
        endpoint::ENDPOINT,
        member::MOVE_LEADER,
        watch::WATCH,
        history::HISTORY,
        undo::UNDO,
        export::EXPORT,
        import::IMPORT,
        kube::KUBE,
        VERSION,
        lease::LEASE,
        member::MEMBER,
        snapshot::SNAPSHOT,
        mirror::MAKE_MIRROR,
        concurrency::LOCK,
        concurrency::ELECT,
        auth::AUTH,
        user::USER,
        role::ROLE,
        tenant::TENANT,
        check::CHECK,
        COMPLETION,
        clients::CLIENTS,
        doctor::DOCTOR,
        downgrade::DOWNGRADE,
        OPTIONS,
        HELP,
        top::TOP,
        du::DU,
        ls::LS,
        context::CONTEXT,
        pod::POD,
        Command::COMPLETE,
    ],
    ..Command::EMPTY
};

const HELP: Command = Command {
    description: "Help provides help for any command in the application.\n\
                  Simply type etcdctl help [path to command] for full details.",
    group: UTILITY,
    ..Command::HELP
};

const COMPLETION: Command = Command {
    description: include_str!("commands/help/completion.txt").trim_ascii_end(),
    group: UTILITY,
    ..Command::COMPLETION
};

const OPTIONS: Command = Command {
    name: "options",
    synopsis: "options [flags]",
    about: "Show the global command-line flags",
    group: UTILITY,
    action: Action::Options,
    ..Command::EMPTY
};

const VERSION: Command = Command {
    name: "version",
    synopsis: "version [flags]",
    about: "Prints the version of etcdctl",
    group: UTILITY,
    action: Action::Version,
    ..Command::EMPTY
};
