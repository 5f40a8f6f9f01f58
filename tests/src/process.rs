//! A server process: starts it, captures its log, and stops it.

use crate::wait::PATIENCE;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{BufRead, BufReader, PipeWriter, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

pub use rustix::process::Signal;

/// Tells the simulation's library on which host a process runs.
pub(crate) const SIMULATION_HOST: &str = "SIMULATION_HOST";

/// How many of a log's last lines are shown when a test fails.
const SHOWN_LINES: usize = 40;

/// The server under test: `ETCD_SERVER`, or else this project's server of the test's profile.
///
/// # Panics
///
/// When the file does not exist.
pub fn server_program() -> PathBuf {
    let Some(program) = std::env::var_os("ETCD_SERVER").map(PathBuf::from) else {
        return built_program("etcd-server");
    };
    assert!(program.is_file(), "ETCD_SERVER names {}, which is no file", program.display());
    program
}

/// Returns the path of a program of this project: beside its server in `ETCD_SERVER`, or else
/// `target/PROFILE/NAME`.
///
/// # Panics
///
/// When the file does not exist.
pub fn built_program(name: &str) -> PathBuf {
    let server = std::env::var_os("ETCD_SERVER").filter(|_| server_is_ours());
    let beside = server.map(|server| PathBuf::from(server).with_file_name(name));
    if let Some(program) = beside.filter(|program| program.is_file()) {
        return program;
    }
    let program = profile_directory().join(name);
    assert!(program.is_file(), "{} is not there: `cargo build -p {name}`", program.display());
    program
}

/// The running program's `target/PROFILE`. Cargo puts programs there, and tests into its `build/PACKAGE/HASH/out`.
pub(crate) fn profile_directory() -> PathBuf {
    let own = std::env::current_exe().expect("a running program has a path");
    let is_test = own.parent().is_some_and(|directory| directory.ends_with("out"));
    own.ancestors().nth(if is_test { 5 } else { 1 }).expect("cargo's layout").to_path_buf()
}

/// Whether the server under test is this project's, and not a real etcd.
pub fn server_is_ours() -> bool {
    std::env::var_os("ETCD_SERVER").is_none_or(|path| {
        PathBuf::from(path).file_name().is_some_and(|name| name == "etcd-server")
    })
}

/// Whether this process runs under the simulation's library, as do all that it starts.
pub(crate) fn is_simulated() -> bool {
    std::env::var_os(SIMULATION_HOST).is_some()
}

/// A running process whose standard error is read line by line. Killed when dropped.
pub struct Process {
    name: String,
    child: Child,
    log: Arc<Log>,
}

#[derive(Default)]
struct Log {
    state: Mutex<LogState>,
    changed: Condvar,
}

#[derive(Default)]
struct LogState {
    lines: Vec<String>,
    /// The process closed its standard error, which it does when it ends.
    ended: bool,
}

impl Process {
    /// Starts a command and copies its log to a file. The process dies with the calling thread.
    ///
    /// # Panics
    ///
    /// When the program cannot be started.
    pub fn start(name: &str, command: &Command, log_file: File) -> Process {
        Process::start_with(name, command, log_file, |_| Stdio::null())
    }

    /// Like [`Process::start`], but the log also has the standard output.
    pub(crate) fn start_with_stdout(name: &str, command: &Command, log_file: File) -> Process {
        let share = |log: &PipeWriter| log.try_clone().expect("a descriptor").into();
        Process::start_with(name, command, log_file, share)
    }

    fn start_with(
        name: &str,
        command: &Command,
        log_file: File,
        stdout: fn(&PipeWriter) -> Stdio,
    ) -> Process {
        let (stderr, writer) = std::io::pipe().expect("a pipe");
        let child = kill_on_parent_exit(command)
            .stdin(Stdio::null())
            .stdout(stdout(&writer))
            .stderr(writer)
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let log = Arc::new(Log::default());
        let ours = Arc::clone(&log);
        std::thread::spawn(move || ours.read(BufReader::new(stderr), log_file));
        Process { name: name.to_owned(), child, log }
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The number of open sockets.
    ///
    /// # Panics
    ///
    /// When the process has exited.
    pub fn sockets(&self) -> usize {
        let directory = format!("/proc/{}/fd", self.id());
        let files = std::fs::read_dir(directory).expect("the process runs").flatten();
        // A descriptor may have been closed meanwhile.
        let targets = files.filter_map(|file| std::fs::read_link(file.path()).ok());
        targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count()
    }

    /// The number of threads.
    ///
    /// # Panics
    ///
    /// When the process has exited.
    pub fn threads(&self) -> usize {
        let directory = format!("/proc/{}/task", self.id());
        std::fs::read_dir(directory).expect("the process runs").count()
    }

    /// `utime` and `stime` of proc_pid_stat(5), which count hundredths of a second.
    ///
    /// # Panics
    ///
    /// If the process has exited.
    pub fn cpu_time(&self) -> Duration {
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", self.id())).expect("the member runs");
        let ticks =
            stat.split(' ').skip(13).take(2).map(|text| text.parse::<u64>().expect("a number"));
        Duration::from_millis(ticks.sum::<u64>() * 10)
    }

    /// What the process has logged so far.
    pub fn lines(&self) -> Vec<String> {
        self.log.lock().lines.clone()
    }

    /// Whether the process has exited.
    pub fn has_exited(&self) -> bool {
        self.log.lock().ended
    }

    /// The log without its first `count` lines.
    pub fn lines_after(&self, count: usize) -> Vec<String> {
        self.log.lock().lines[count..].to_vec()
    }

    /// Waits for a log line that contains `part`, ignoring case. Returns `None` if the process
    /// exits or the wait times out.
    pub fn find_line(&self, part: &str, limit: Duration) -> Option<String> {
        let deadline = Instant::now() + limit;
        let mut seen = 0;
        let mut state = self.log.lock();
        loop {
            let found = state.lines[seen..].iter().find(|line| contains(line, part));
            if let Some(line) = found {
                return Some(line.clone());
            }
            seen = state.lines.len();
            let left = deadline.saturating_duration_since(Instant::now());
            if state.ended || left.is_zero() {
                return None;
            }
            state = self
                .log
                .changed
                .wait_timeout(state, left)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
    }

    /// Waits for a log line that contains `part`, ignoring case.
    ///
    /// # Panics
    ///
    /// When the process exits or the wait times out.
    #[track_caller]
    pub fn wait_for_line(&self, part: &str) -> String {
        let Some(line) = self.find_line(part, PATIENCE) else {
            let ended = if self.log.lock().ended { "it ended" } else { "it runs" };
            panic!("{}: no line with {part:?} within {PATIENCE:?}; {ended}", self.name);
        };
        line
    }

    /// Sends a signal.
    ///
    /// # Panics
    ///
    /// When the process is gone.
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        rustix::process::kill_process(self.pid(), signal)
            .unwrap_or_else(|error| panic!("{}: signal {signal:?}: {error}", self.name));
    }

    /// Sends SIGSTOP, and waits until all threads have stopped.
    ///
    /// # Panics
    ///
    /// When the process is gone.
    #[track_caller]
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.pid()), options).expect("a child can be waited for");
    }

    /// Waits until the process exits.
    ///
    /// # Panics
    ///
    /// When the wait times out.
    #[track_caller]
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        let deadline = Instant::now() + PATIENCE;
        let mut state = self.log.lock();
        while !state.ended {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                drop(state);
                self.show_log();
                panic!("{} still runs after {PATIENCE:?}", self.name);
            }
            state = self
                .log
                .changed
                .wait_timeout(state, left)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        drop(state);
        self.child.wait().expect("a child can be waited for")
    }

    /// Sends a signal and waits until the process exits.
    ///
    /// # Panics
    ///
    /// When the process is not terminated by that signal.
    #[track_caller]
    pub fn stop(&mut self, signal: Signal) {
        self.signal(signal);
        let status = self.wait_for_exit();
        if status.signal() != Some(signal.as_raw()) {
            self.show_log();
            panic!("{} ended with {status} after {signal:?}", self.name);
        }
    }

    /// Prints the last lines of the log, to explain a failed test.
    pub fn show_log(&self) {
        let state = self.log.lock();
        let first = state.lines.len().saturating_sub(SHOWN_LINES);
        eprintln!("--- {}: the last of {} lines", self.name, state.lines.len());
        for line in &state.lines[first..] {
            eprintln!("{line}");
        }
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.show_log();
        }
        // The process may have exited. Its id is not reused before it is reaped.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Log {
    fn lock(&self) -> std::sync::MutexGuard<'_, LogState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self, stderr: impl BufRead, mut file: File) {
        for line in stderr.split(b'\n') {
            let Ok(line) = line else { break };
            let line = String::from_utf8_lossy(&line).into_owned();
            // The file is only for debugging, so errors are ignored.
            let _ = writeln!(file, "{line}");
            self.lock().lines.push(line);
            self.changed.notify_all();
        }
        self.lock().ended = true;
        self.changed.notify_all();
    }
}

fn contains(line: &str, part: &str) -> bool {
    line.to_ascii_lowercase().contains(&part.to_ascii_lowercase())
}

/// Creates a command that inherits no `ETCD_…` environment variable and no proxy.
pub fn command_without_etcd_env(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("ETCD_") || text.to_ascii_uppercase().ends_with("_PROXY") {
            command.env_remove(name);
        }
    }
    command
}

/// Wraps a command so that the kernel kills it when the starting thread exits. A test that is
/// killed then leaves no server behind.
pub fn kill_on_parent_exit(command: &Command) -> Command {
    // The simulation's library sees to that itself.
    let mut wrapped = Command::new(command.get_program());
    if !is_simulated() {
        wrapped = Command::new("setpriv");
        wrapped.args(["--pdeathsig", "KILL", "--"]).arg(command.get_program());
    }
    wrapped.args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => wrapped.env(name, value),
            None => wrapped.env_remove(name),
        };
    }
    if let Some(directory) = command.get_current_dir() {
        wrapped.current_dir(directory);
    }
    wrapped
}
