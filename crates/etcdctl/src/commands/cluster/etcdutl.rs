//! `snapshot restore` and `snapshot status`, which moved to etcdutl in etcd 3.6. Backup scripts
//! still call them here.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::{env, process};

use etcd_cli::{Arguments, Failure, Format, ParsedArgs};
use etcd_console::{Command, Result, run};

pub(super) const RESTORE: Command = Command {
    name: "restore",
    synopsis: "restore <filename> [flags]",
    about: "Runs etcdutl snapshot restore",
    is_hidden: true,
    arguments: Arguments::Verbatim,
    action: run!(restore),
    ..Command::EMPTY
};

pub(super) const STATUS: Command = Command {
    name: "status",
    synopsis: "status <filename> [flags]",
    about: "Runs etcdutl snapshot status",
    action: run!(status),
    ..RESTORE
};

async fn restore(args: &ParsedArgs) -> Result {
    Err(exec("restore", args))
}

async fn status(args: &ParsedArgs) -> Result {
    Err(exec("status", args))
}

/// Becomes the etcdutl in the `PATH`, or else the one beside this program.
fn exec(name: &str, args: &ParsedArgs) -> Failure {
    let beside = env::current_exe().map(|own| own.with_file_name("etcdutl"));
    for program in ["etcdutl".into()].into_iter().chain(beside) {
        let mut command = process::Command::new(&program);
        if let Some(format) = env::var_os("ETCDCTL_WRITE_OUT").filter(|format| !format.is_empty()) {
            command.arg("--write-out").arg(format);
        }
        let error = command.args(["snapshot", name]).args(without_client_flags(args)).exec();
        if error.kind() != ErrorKind::NotFound {
            return Failure::io("exec", &program, &error);
        }
    }
    Failure::error(format!("snapshot {name} has moved to etcdutl, which is not installed"))
}

/// Scripts pass endpoints and certificates to every command, and etcdutl would refuse them.
fn without_client_flags(args: &ParsedArgs) -> Vec<&OsStr> {
    let mut words = args.arguments.iter().zip(&args.raw_arguments);
    let mut kept = Vec::new();
    while let Some((word, raw)) = words.next() {
        let name = word.strip_prefix("--").and_then(|flag| flag.split('=').next());
        let flag = args.inherited.iter().find(|flag| Some(flag.name) == name);
        match flag.filter(|flag| flag.name != Format::FLAG.name) {
            None => kept.push(OsStr::from_bytes(raw)),
            Some(flag) if flag.is_switch() || word.contains('=') => {}
            Some(_) => {
                words.next();
            }
        }
    }
    kept
}
