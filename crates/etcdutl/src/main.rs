//! `etcdutl`: etcd's command line for data directories and snapshot files.
//!
//! It has the same arguments and output as etcd's own program.

mod command;
mod arguments;
mod progress;
mod log;
mod report;
mod situation;
mod snapshot;
mod hash_kv;
mod salvage;
mod data_dir;
mod checksum_alarm;
mod export;
mod follow;
mod backup;
mod compare;
mod settings;
mod debian;
mod rollback;
mod member;
mod preflight;

use std::process::ExitCode;
use std::sync::Arc;

use etcd_cli::{Dispatch, Failure, dispatch};
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag::register_conditional_shutdown;

use crate::command::{PROGRAM, Task};

fn main() -> ExitCode {
    // Data directories and snapshots hold values, password hashes and tokens.
    umask(Mode::RWXG | Mode::RWXO);
    raise_open_files();
    let args = std::env::args_os().skip(1).map(std::ffi::OsString::into_string);
    let outcome = match args.collect::<Result<Vec<_>, _>>() {
        Ok(args) => run(&args),
        Err(arg) => Err(Failure::error(format!("{arg:?} is not UTF-8"))),
    };
    progress::end();
    let outcome = outcome.and_then(|text| {
        progress::print(&text)
            .map_err(|error| Failure::error(format!("write /dev/stdout: {error}")))
    });
    let escaped = |it: Failure| Failure { message: progress::printable_lines(&it.message), ..it };
    outcome.map_err(escaped).map_or_else(Failure::report, |()| ExitCode::SUCCESS)
}

/// Raises the limit of open files, as the Go runtime does. A state needs one for each 32 MiB of data.
fn raise_open_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // Most commands work within the old limit, and the others report it.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// Runs the command, and returns its output.
fn run(args: &[String]) -> Result<String, Failure> {
    let (task, parsed) = match dispatch(PROGRAM, args)? {
        Dispatch::Print(text) => return Ok(text),
        Dispatch::Run(task, parsed) => (task, parsed),
    };
    exit_at_signals(task)?;
    if !matches!(task, Task::Follow | Task::BackupRun | Task::BackupVerify) {
        progress::begin();
    }
    let (parsed, member) = match task {
        Task::Compare | Task::Salvage | Task::Verify => settings::with_copies(task, parsed)?,
        _ => (parsed, None),
    };
    match task {
        Task::SnapshotRestore => compare::after(snapshot::restore, &parsed),
        Task::SnapshotStatus => snapshot::status(&parsed),
        Task::BackupDescribe => backup::describe(&parsed),
        Task::BackupVerify => backup::verify(&parsed),
        Task::BackupRestore => compare::after(backup::restore, &parsed),
        Task::BackupRun => backup::run(&parsed),
        Task::Compare => compare::compare(&parsed, member.as_ref()),
        Task::HashKv => hash_kv::hash_kv(&parsed),
        Task::Salvage => compare::after(salvage::salvage, &parsed),
        Task::Verify => salvage::verify(&parsed),
        Task::Defrag => data_dir::defrag(&parsed),
        Task::Migrate => data_dir::migrate(&parsed),
        Task::Export => export::export(&parsed),
        Task::Rollback => rollback::rollback(&parsed),
        Task::Preflight => preflight::preflight(&parsed),
        Task::Follow => follow::follow(&parsed),
        Task::MemberRestore => member::restore(&parsed),
        Task::MemberForceNewCluster => member::force_new_cluster(&parsed),
        Task::MemberEmpty => member::empty(&parsed),
    }
}

/// Lets SIGINT and SIGTERM end the first process of a container, to which the kernel applies no default action.
fn exit_at_signals(task: Task) -> Result<(), Failure> {
    let catches_signals = matches!(task, Task::Follow | Task::BackupRun);
    if std::process::id() == 1 && !catches_signals {
        for signal in [SIGINT, SIGTERM] {
            register_conditional_shutdown(signal, 128 + signal, Arc::new(true.into()))
                .map_err(Failure::error)?;
        }
    }
    Ok(())
}
