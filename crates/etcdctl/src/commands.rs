//! The tree of commands. Each module defines its commands and their flags, described as in etcd.

mod keys;
mod leases;
mod cluster;
mod access;
mod diagnosis;
pub(crate) mod completion;

use etcd_cli::{Action, Program};
use etcd_console::settings::GLOBAL_FLAGS;
use etcd_console::{
    AUTHENTICATION, CONCURRENCY, Command, KEY_VALUE, MAINTENANCE, Task, UTILITY, context,
};

use self::access::{auth, role, tenant, user};
use self::cluster::{alarm, downgrade, endpoint, member, pod, snapshot};
use self::diagnosis::{check, clients, doctor, top};
use self::keys::{get, ls, txn, watch, write};
use self::leases::{concurrency, lease};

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
        etcd_history::HISTORY,
        etcd_history::UNDO,
        etcd_history::EXPORT,
        etcd_history::IMPORT,
        etcd_history::KUBE,
        VERSION,
        lease::LEASE,
        member::MEMBER,
        snapshot::SNAPSHOT,
        etcd_history::MAKE_MIRROR,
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
        etcd_history::DU,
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
