//! Runs one case: starts a server and waits until it serves or exits.

use super::cases::Case;
use etcd_tests::process::{
    command_without_etcd_env, kill_on_parent_exit, server_is_ours, server_program,
};
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Certificates, Fixture, ports};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::io::{ErrorKind, Read};
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How long after reporting readiness etcd may still fail to start.
const LATE_FAILURE_WINDOW: Duration = Duration::from_millis(400);
/// How often the runner checks whether the process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The flags of a single member, from which every case starts.
const DEFAULT_FLAGS: &[(&str, &str)] = &[
    ("name", "one"),
    ("data-dir", "{dir}/data"),
    ("listen-client-urls", "http://{client}"),
    ("advertise-client-urls", "http://{client}"),
    ("listen-peer-urls", "http://{peer}"),
    ("initial-advertise-peer-urls", "http://{peer}"),
    ("initial-cluster", "one=http://{peer}"),
];

/// Runs the cases of one file.
pub(crate) struct Runner {
    fixture: Fixture,
    certificates: Certificates,
    program: PathBuf,
}

impl Runner {
    /// Creates a temporary directory with certificates.
    pub(crate) fn new() -> Runner {
        let fixture = Fixture::new();
        let loopback = IpAddr::from(Ipv4Addr::LOCALHOST);
        let certificates = Certificates::new(&fixture.home().join("certificates"), &[loopback]);
        Runner { fixture, certificates, program: server_program() }
    }

    /// Runs a case and returns its result line.
    pub(crate) fn run(&self, case: &Case) -> String {
        let directory = self.fixture.home().join(case.number.to_string());
        std::fs::create_dir(&directory).expect("every case has its own directory");
        let placeholders = self.placeholders(&directory);
        let fill = |text: &str| {
            placeholders
                .iter()
                .fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
        };
        let (environment, arguments): (Vec<&String>, Vec<&String>) =
            case.tokens.iter().partition(|token| token.starts_with("ETCD_"));
        let mut command = command_without_etcd_env(&self.program);
        command.current_dir(&directory);
        for (flag, value) in DEFAULT_FLAGS {
            if !case.tokens.iter().any(|token| overrides_flag(token, flag)) {
                command.arg(format!("--{flag}={}", fill(value)));
            }
        }
        for (name, value) in environment.iter().filter_map(|token| token.split_once('=')) {
            command.env(name, fill(value));
        }
        command.args(
            arguments.iter().filter(|token| !token.starts_with('^')).map(|token| fill(token)),
        );
        let result =
            ServerProcess::spawn(kill_on_parent_exit(&command), &directory.join("notify")).result();
        // Replace the case's paths and addresses with their placeholders again.
        placeholders.iter().fold(result, |text, (name, value)| text.replace(value, name))
    }

    /// Returns the placeholders of cases and results, with their values.
    fn placeholders(&self, directory: &Path) -> Vec<(&'static str, String)> {
        let address = || format!("127.0.0.1:{}", ports::free());
        let text = |path: &Path| path.display().to_string();
        let files = &self.certificates;
        vec![
            ("{dir}", text(directory)),
            ("{client}", address()),
            ("{peer}", address()),
            ("{other}", address()),
            ("{another}", address()),
            ("{ca}", text(&files.ca)),
            ("{cert}", text(&files.server)),
            ("{key}", text(&files.server_key)),
        ]
    }
}

/// Whether `token` sets or removes `flag`.
fn overrides_flag(token: &str, flag: &str) -> bool {
    let variable = format!("ETCD_{}", flag.to_ascii_uppercase().replace('-', "_"));
    let name = token.split('=').next().unwrap_or_default();
    name == variable || name == format!("^{flag}") || name.trim_start_matches('-') == flag
}

struct ServerProcess {
    child: Child,
    output: [JoinHandle<String>; 2],
    /// The socket that receives the server's systemd readiness notification.
    ready: UnixDatagram,
}

impl ServerProcess {
    fn spawn(mut command: Command, socket: &Path) -> ServerProcess {
        let ready = UnixDatagram::bind(socket).expect("a socket");
        ready.set_read_timeout(Some(POLL_INTERVAL)).expect("a time limit");
        let mut child = command
            .env("NOTIFY_SOCKET", socket)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let stdout = child.stdout.take().expect("it is piped");
        let stderr = child.stderr.take().expect("it is piped");
        ServerProcess { child, output: [read_all(stderr), read_all(stdout)], ready }
    }

    /// Returns `serves`, a description of the exit, or `neither serves nor ends`.
    fn result(mut self) -> String {
        let startup = self.wait_for_start();
        let stop_status = match &startup {
            Startup::Exited(_) => None,
            Startup::Ready | Startup::TimedOut => {
                if !server_is_ours() {
                    // etcd may report readiness before it runs into a startup error.
                    self.wait_for_late_failure();
                }
                let signal =
                    if matches!(startup, Startup::Ready) { Signal::TERM } else { Signal::KILL };
                // The process may have exited in the meantime.
                let _ = kill_process(Pid::from_child(&self.child), signal);
                Some(self.wait_for_exit())
            }
        };
        let output = self.output.map(|reader| reader.join().expect("a pipe can be read"));
        match (startup, stop_status) {
            (Startup::Exited(status), _) => describe_exit(status, &output),
            (Startup::TimedOut, _) => "neither serves nor ends".to_owned(),
            (Startup::Ready, Some(status)) if status.signal() == Some(Signal::TERM.as_raw()) => {
                "serves".to_owned()
            }
            // Startup continued after the notification, and the process exited by itself.
            (Startup::Ready, Some(status)) => describe_exit(status, &output),
            (Startup::Ready, None) => unreachable!("a ready server is always stopped"),
        }
    }

    fn wait_for_start(&mut self) -> Startup {
        let deadline = Instant::now() + PATIENCE;
        let mut message = [0; 256];
        loop {
            match self.ready.recv(&mut message) {
                Ok(len) if message[..len].starts_with(b"READY=1") => return Startup::Ready,
                Ok(_) => {}
                // A stop of the process interrupts a read that has a timeout.
                Err(error) => assert!(
                    [ErrorKind::WouldBlock, ErrorKind::TimedOut, ErrorKind::Interrupted]
                        .contains(&error.kind()),
                    "{error}"
                ),
            }
            if let Some(status) = self.child.try_wait().expect("a child can be waited for") {
                return Startup::Exited(status);
            }
            if Instant::now() >= deadline {
                return Startup::TimedOut;
            }
        }
    }

    /// Waits until the process exits, for at most [`LATE_FAILURE_WINDOW`].
    fn wait_for_late_failure(&mut self) {
        let deadline = Instant::now() + LATE_FAILURE_WINDOW;
        let mut message = [0; 256];
        while Instant::now() < deadline && matches!(self.child.try_wait(), Ok(None)) {
            // No message is expected: the read timeout paces the loop.
            let _ = self.ready.recv(&mut message);
        }
    }

    fn wait_for_exit(&mut self) -> ExitStatus {
        let deadline = Instant::now() + PATIENCE;
        let mut message = [0; 256];
        loop {
            if let Some(status) = self.child.try_wait().expect("a child can be waited for") {
                return status;
            }
            if Instant::now() >= deadline {
                // The result then shows the kill.
                let _ = self.child.kill();
            }
            // No message is expected: the read timeout paces the loop.
            let _ = self.ready.recv(&mut message);
        }
    }
}

/// The first outcome of a start.
enum Startup {
    Ready,
    TimedOut,
    Exited(ExitStatus),
}

fn read_all(mut pipe: impl Read + Send + 'static) -> JoinHandle<String> {
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).expect("a pipe can be read");
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Describes an exit in one line: the status and the first error.
fn describe_exit(status: ExitStatus, [stderr, stdout]: &[String; 2]) -> String {
    let code = match status.code() {
        None => return format!("ends with {status}"),
        Some(0) => return format!("exit 0: {}", stdout.lines().next().unwrap_or_default()),
        Some(code) => code,
    };
    let mut lines = stderr.lines().chain(stdout.lines());
    let logged = lines.clone().find_map(fatal_error);
    let plain = lines.find(|line| !line.is_empty() && !line.starts_with('{'));
    // Usage errors are printed as plain text instead of being logged.
    let message = if code == 2 { plain.map(str::to_owned).or(logged) } else { logged };
    match message {
        Some(message) => format!("exit {code}: {}", message.replace('\n', "\\n")),
        None => format!("exit {code}"),
    }
}

/// Returns the error of a log line, if the line reports why the process exits.
fn fatal_error(line: &str) -> Option<String> {
    let line: Value = serde_json::from_str(line).ok()?;
    let text = |field: &str| line.get(field).and_then(Value::as_str);
    let is_fatal = text("msg") == Some("failed to verify flags")
        || ["fatal", "panic"].contains(&text("level").unwrap_or_default());
    is_fatal.then(|| text("error").or(text("msg")).unwrap_or_default().to_owned())
}
