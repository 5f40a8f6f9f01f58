//! Runs the commands of `lock` and `watch`.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use etcd_cli::{Failure, quote};

use crate::Result;

/// Go's names of the signals from 1 on.
const SIGNALS: [&str; 15] = [
    "hangup",
    "interrupt",
    "quit",
    "illegal instruction",
    "trace/breakpoint trap",
    "aborted",
    "bus error",
    "floating point exception",
    "killed",
    "user defined signal 1",
    "segmentation fault",
    "user defined signal 2",
    "broken pipe",
    "alarm clock",
    "terminated",
];

/// Runs a command line, which is not empty. A failure has its exit code and Go's message.
pub(crate) async fn run(words: &[Vec<u8>], variables: &[(&str, Vec<u8>)]) -> Result {
    let program = OsStr::from_bytes(&words[0]);
    let mut command = Command::new(program);
    command.args(words[1..].iter().map(|word| OsStr::from_bytes(word))).stdin(Stdio::null());
    command.envs(variables.iter().map(|(name, value)| (name, OsStr::from_bytes(value))));
    let status = tokio::task::spawn_blocking(move || command.status()).await?.map_err(|error| {
        if error.kind() == ErrorKind::NotFound && !words[0].contains(&b'/') {
            let name = quote(&words[0]);
            Failure::error(format!("exec: {name}: executable file not found in $PATH"))
        } else {
            Failure::io("fork/exec", Path::new(program), &error)
        }
    })?;
    if let Some(signal) = status.signal() {
        let name = SIGNALS
            .get(signal as usize - 1)
            .map_or(format!("signal {signal}"), |&name| name.to_owned());
        return Err(Failure { status: u8::MAX, message: format!("signal: {name}") });
    }
    match status.code().unwrap_or_default() {
        0 => Ok(()),
        code => Err(Failure { status: code as u8, message: format!("exit status {code}") }),
    }
}
