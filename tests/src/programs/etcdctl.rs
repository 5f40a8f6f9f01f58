//! Runs etcdctl, in two of etcd's versions and in this project's.

use crate::wait::PATIENCE;
use crate::{Certificates, Release, process};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{OnceLock, mpsc};

/// The flags of etcdctl's timeouts, and their variables.
const TIMEOUTS: [(&str, &str); 2] =
    [("--dial-timeout", "ETCDCTL_DIAL_TIMEOUT"), ("--command-timeout", "ETCDCTL_COMMAND_TIMEOUT")];
const LONG_TIMEOUT: &str = "60s";

/// One version of etcdctl, and how it reaches a cluster.
#[derive(Debug, Clone)]
pub struct Etcdctl {
    program: PathBuf,
    /// The minor version, like `3.7`.
    pub version: &'static str,
    environment: Vec<(&'static str, String)>,
    namespace: Option<String>,
    has_default_timeouts: bool,
    has_terminal: bool,
}

impl Etcdctl {
    /// Debian's etcdctl 3.4.23.
    ///
    /// # Panics
    ///
    /// When its package cannot be fetched.
    pub fn debian() -> Etcdctl {
        Etcdctl::of(crate::programs::debian::unpack("etcd-client", "etcdctl", "etcdctl/3.4"), "3.4")
    }

    /// etcdctl 3.7.5, built once from Go modules.
    ///
    /// # Panics
    ///
    /// When Go is not installed or cannot build it.
    pub fn newest() -> Etcdctl {
        static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
        let build = || Release::V3_7.build("etcdctl");
        Etcdctl::of(PROGRAM.get_or_init(build).clone(), "3.7")
    }

    /// This project's etcdctl.
    ///
    /// # Panics
    ///
    /// When it has not been built.
    pub fn ours() -> Etcdctl {
        Etcdctl::of(process::built_program("etcdctl"), "3.7")
    }

    /// The path of the program.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Both of etcd's versions, the older first.
    pub fn both() -> [Etcdctl; 2] {
        [Etcdctl::debian(), Etcdctl::newest()]
    }

    fn of(program: PathBuf, version: &'static str) -> Etcdctl {
        // Commands that etcdctl starts can run it again as `$SELF`.
        let itself = ("SELF", text(&program));
        Etcdctl {
            program,
            version,
            environment: vec![("ETCDCTL_API", "3".to_owned()), itself],
            namespace: None,
            has_default_timeouts: false,
            has_terminal: false,
        }
    }

    /// Sets the endpoints.
    #[must_use]
    pub fn with_endpoints<T: AsRef<str>>(mut self, urls: &[T]) -> Etcdctl {
        let urls: Vec<&str> = urls.iter().map(AsRef::as_ref).collect();
        self.environment.push(("ETCDCTL_ENDPOINTS", urls.join(",")));
        self
    }

    /// Logs in with a password.
    #[must_use]
    pub fn with_user(mut self, name: &str, password: &str) -> Etcdctl {
        self.environment.push(("ETCDCTL_USER", format!("{name}:{password}")));
        self
    }

    /// Logs in with the password of `login`, if it has one.
    #[must_use]
    pub fn with_login(self, login: &crate::Login) -> Etcdctl {
        match login.user() {
            Some((name, password)) => self.with_user(name, password),
            None => self,
        }
    }

    /// Keeps etcdctl's own timeouts of two and five seconds, for a command that must time out. A busy
    /// machine exceeds them.
    #[must_use]
    pub fn with_default_timeouts(self) -> Etcdctl {
        Etcdctl { has_default_timeouts: true, ..self }
    }

    /// Gives etcdctl terminals instead of pipes, as `kubectl exec -it` does.
    #[must_use]
    pub fn on_terminal(self) -> Etcdctl {
        Etcdctl { has_terminal: true, ..self }
    }

    /// Trusts the CA of `certificates`.
    #[must_use]
    pub fn with_authority(mut self, certificates: &Certificates) -> Etcdctl {
        self.environment.push(("ETCDCTL_CACERT", text(&certificates.ca)));
        self
    }

    /// Trusts the CA of `certificates` and presents the client certificate.
    #[must_use]
    pub fn with_certificate(mut self, certificates: &Certificates) -> Etcdctl {
        self = self.with_authority(certificates);
        self.environment.push(("ETCDCTL_CERT", text(&certificates.client)));
        self.environment.push(("ETCDCTL_KEY", text(&certificates.client_key)));
        self
    }

    /// Makes etcdctl run inside a network namespace.
    #[must_use]
    pub fn inside(mut self, namespace: &str) -> Etcdctl {
        self.namespace = Some(namespace.to_owned());
        self
    }

    /// Runs etcdctl with `input` on its standard input, and waits for it to exit.
    ///
    /// # Panics
    ///
    /// When it cannot be started, or hangs.
    pub fn run(&self, arguments: &[&str], input: &str) -> Output {
        wait_for_exit(self.start(arguments, input), arguments)
    }

    /// Runs etcdctl, and sends SIGINT once it has printed `lines` lines or a line times out.
    ///
    /// # Panics
    ///
    /// When it cannot be started, or hangs.
    pub fn run_until(&self, lines: usize, arguments: &[&str], input: &str) -> Output {
        let mut child = self.start(arguments, input);
        let stdout = child.stdout.take().expect("the stream is piped");
        let (sender, printed) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).split(b'\n') {
                let line = line.expect("a pipe can be read");
                // The receiver is gone if the test has failed.
                let _ = sender.send(line);
            }
        });
        let awaited: Vec<_> =
            (0..lines).map_while(|_| printed.recv_timeout(PATIENCE).ok()).collect();
        // The process may have exited already.
        let _ = kill_process(Pid::from_child(&child), Signal::INT);
        let mut output = wait_for_exit(child, arguments);
        for line in awaited.into_iter().chain(printed) {
            output.stdout.extend(line);
            output.stdout.push(b'\n');
        }
        output
    }

    /// Starts etcdctl. The lines of the process are those of both its outputs.
    ///
    /// # Panics
    ///
    /// When it cannot be started.
    pub fn spawn(&self, arguments: &[&str]) -> process::Process {
        assert_eq!(self.namespace, None, "it runs in the test's namespace");
        let mut command = process::command_without_etcd_env(&self.program);
        command.args(arguments).envs(self.variables(arguments));
        let log_file = tempfile::tempfile().expect("a log file");
        process::Process::start_with_stdout("etcdctl", &command, log_file)
    }

    /// etcdctl refuses a variable beside its flag, so a timeout in `arguments` replaces the long one.
    fn variables(&self, arguments: &[&str]) -> Vec<(&str, &str)> {
        let has = |flag: &str| arguments.iter().any(|argument| argument.starts_with(flag));
        let timeouts =
            TIMEOUTS.into_iter().filter(|(flag, _)| !self.has_default_timeouts && !has(flag));
        let others = self.environment.iter().map(|(name, value)| (*name, value.as_str()));
        timeouts.map(|(_, variable)| (variable, LONG_TIMEOUT)).chain(others).collect()
    }

    fn command(&self) -> Command {
        // A simulated process cannot replace its program.
        if process::is_simulated() {
            return Command::new(&self.program);
        }
        let mut command = match &self.namespace {
            None => Command::new("env"),
            Some(namespace) => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", namespace, "env"]);
                command
            }
        };
        // A background job of a shell ignores SIGINT, and its children would inherit that.
        command.arg("--default-signal=INT").arg(&self.program);
        command
    }

    fn start(&self, arguments: &[&str], input: &str) -> Child {
        let mut command = self.command();
        command.env("NO_PROXY", "*").args(arguments).envs(self.variables(arguments));
        if self.has_terminal {
            return super::pty::spawn(command, input).expect("etcdctl starts on a terminal");
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let mut stdin = child.stdin.take().expect("the stream is piped");
        // A command that reads no input may be gone before it is written.
        let _ = stdin.write_all(input.as_bytes());
        drop(stdin);
        child
    }

    /// Runs etcdctl and returns its standard output.
    ///
    /// # Panics
    ///
    /// When it fails.
    #[track_caller]
    pub fn succeed(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments, "");
        assert!(
            output.status.success(),
            "etcdctl {} {}: {}",
            self.version,
            arguments.join(" "),
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs etcdctl, expects it to fail, and returns its standard error.
    ///
    /// # Panics
    ///
    /// When it succeeds.
    #[track_caller]
    pub fn fail(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments, "");
        assert!(
            !output.status.success(),
            "etcdctl {} {} should have failed: {}",
            self.version,
            arguments.join(" "),
            String::from_utf8_lossy(&output.stdout)
        );
        String::from_utf8_lossy(&output.stderr).into_owned()
    }
}

/// Fails the test if the command hangs, so that the failure names it and has the members' logs.
fn wait_for_exit(child: Child, arguments: &[&str]) -> Output {
    let pid = Pid::from_child(&child);
    let (sender, exited) = mpsc::channel();
    std::thread::spawn(move || sender.send(child.wait_with_output()).is_ok());
    let Ok(output) = exited.recv_timeout(PATIENCE) else {
        // The process may have exited just now.
        let _ = kill_process(pid, Signal::KILL);
        panic!("etcdctl {} has not ended within {PATIENCE:?}", arguments.join(" "));
    };
    output.expect("a child can be waited for")
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
