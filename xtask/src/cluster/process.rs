//! Starts, finds and stops the members' processes.

use std::fs::{self, OpenOptions};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use super::member::Member;
use crate::process_stat;

const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Fails if two members have the same listen address.
pub(crate) fn check_address_conflicts(members: &[Member]) -> Result<()> {
    for (position, member) in members.iter().enumerate() {
        for other in &members[..position] {
            if let Some(address) = member.listens.iter().find(|a| other.listens.contains(a)) {
                bail!(
                    "{} and {} would both listen at {address}: on one machine each needs \
                     addresses of its own",
                    other.name,
                    member.name
                );
            }
        }
    }
    Ok(())
}

/// Fails if one of the member's addresses cannot be bound.
pub(crate) fn check_ports(member: &Member) -> Result<()> {
    for address in &member.listens {
        if let Err(error) = TcpListener::bind(address) {
            let advice = match error.kind() {
                ErrorKind::AddrInUse => {
                    "Stop what listens there, or give the members other ports: with \
                     `cargo xtask cluster-up --base-port 12379`, or in their configuration files."
                }
                ErrorKind::AddrNotAvailable => "This machine has no such address.",
                _ => "",
            };
            bail!("member {} cannot listen at {address}: {error}. {advice}", member.name);
        }
    }
    Ok(())
}

/// Starts the member with its output redirected to its log. The process outlives this one, and a
/// Ctrl-C on the terminal does not reach it.
pub(crate) fn start(program: &Path, member: &mut Member) -> Result<Child> {
    let directory = member.log.parent().context("a log file has no parent directory")?;
    fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))?;
    let log = OpenOptions::new()
        .create(true)
        .append(true)
        .open(&member.log)
        .with_context(|| format!("opening {}", member.log.display()))?;
    let child = Command::new(program)
        .args(&member.arguments)
        .current_dir(&member.directory)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0)
        .spawn()
        .with_context(|| format!("starting {}", program.display()))?;
    member.process = Some(child.id());
    Ok(child)
}

/// Whether the member's process is running. Compares the command line, because PIDs are reused.
pub(crate) fn is_running(member: &Member) -> bool {
    let Some(process) = member.process else { return false };
    if has_exited(process) {
        return false;
    }
    let Ok(command_line) = fs::read(format!("/proc/{process}/cmdline")) else { return false };
    // A process that is just being started has no command line yet.
    let arguments =
        command_line.split(|byte| *byte == 0).skip(1).filter(|argument| !argument.is_empty());
    command_line.is_empty() || arguments.eq(member.arguments.iter().map(String::as_bytes))
}

/// Whether the process is gone or a zombie.
fn has_exited(process: u32) -> bool {
    process_stat::fields(process).first().is_none_or(|state| state == "Z" || state == "X")
}

/// Sends SIGTERM to the members, and SIGKILL to those that still run after the timeout.
pub(crate) fn stop(members: &mut [Member]) -> Result<()> {
    for member in members.iter().filter(|member| is_running(member)) {
        signal(member, Signal::TERM)?;
    }
    let deadline = Instant::now() + STOP_TIMEOUT;
    while members.iter().any(is_running) && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
    for member in members.iter_mut() {
        if is_running(member) {
            say!("{} has not stopped within {STOP_TIMEOUT:?} and is killed", member.name);
            kill(member)?;
        }
        member.process = None;
    }
    Ok(())
}

/// Sends SIGKILL to the member and waits until it has exited.
pub(crate) fn kill(member: &mut Member) -> Result<()> {
    signal(member, Signal::KILL)?;
    let deadline = Instant::now() + STOP_TIMEOUT;
    while is_running(member) {
        if Instant::now() > deadline {
            bail!("{} is still there {STOP_TIMEOUT:?} after it was killed", member.name);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    member.process = None;
    Ok(())
}

fn signal(member: &Member, signal: Signal) -> Result<()> {
    let number = member.process.and_then(|process| i32::try_from(process).ok());
    let process = number.and_then(Pid::from_raw).context("the member has no process")?;
    match kill_process(process, signal) {
        // ESRCH means that the process has already exited.
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(error) => Err(error)
            .with_context(|| format!("sending {signal:?} to {} (process {number:?})", member.name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a member for running a standard program such as `sleep`.
    fn member(directory: &Path, arguments: &[&str]) -> Member {
        Member {
            name: "m1".into(),
            arguments: arguments.iter().map(|argument| (*argument).to_owned()).collect(),
            directory: directory.to_path_buf(),
            client_url: String::new(),
            identity: None,
            listens: Vec::new(),
            log: directory.join("m1/log"),
            process: None,
        }
    }

    fn running(directory: &Path, program: &str, arguments: &[&str]) -> (Member, Child) {
        let mut member = member(directory, arguments);
        let child = start(Path::new(program), &mut member).unwrap();
        assert!(is_running(&member));
        (member, child)
    }

    #[test]
    fn a_member_runs_until_it_is_stopped() {
        let directory = tempfile::tempdir().unwrap();
        let (member, mut child) = running(directory.path(), "sleep", &["1000"]);
        let mut members = [member];
        stop(&mut members).unwrap();
        assert_eq!(members[0].process, None);
        assert!(!child.wait().unwrap().success());
    }

    #[test]
    fn a_killed_member_is_gone() {
        use std::os::unix::process::ExitStatusExt;
        let directory = tempfile::tempdir().unwrap();
        let (mut member, mut child) = running(directory.path(), "sleep", &["1001"]);
        kill(&mut member).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(9));
        assert!(!is_running(&member));
    }

    #[test]
    fn a_reused_pid_is_not_the_member() {
        let directory = tempfile::tempdir().unwrap();
        let mut stale = member(directory.path(), &["--name=m1"]);
        stale.process = Some(std::process::id());
        assert!(!is_running(&stale));
        stop(&mut [stale]).unwrap();
    }

    #[test]
    fn a_port_in_use_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut member = member(directory.path(), &[]);
        member.listens = vec![listener.local_addr().unwrap()];
        let error = check_ports(&member).unwrap_err().to_string();
        assert!(error.contains(&member.listens[0].to_string()), "{error}");
        assert!(error.contains("--base-port"), "{error}");
        drop(listener);
        check_ports(&member).unwrap();
    }

    #[test]
    fn conflicting_addresses_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let mut members = [member(directory.path(), &[]), member(directory.path(), &[])];
        members[1].name = "m2".into();
        members[0].listens = vec!["127.0.0.1:1".parse().unwrap()];
        check_address_conflicts(&members).unwrap();
        members[1].listens = members[0].listens.clone();
        let error = check_address_conflicts(&members).unwrap_err().to_string();
        assert!(error.starts_with("m1 and m2 would both listen at 127.0.0.1:1"), "{error}");
    }

    #[test]
    fn output_goes_to_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let mut member = member(directory.path(), &["hello"]);
        start(Path::new("echo"), &mut member).unwrap().wait().unwrap();
        assert_eq!(fs::read_to_string(&member.log).unwrap(), "hello\n");
    }
}
