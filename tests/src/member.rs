//! One member: how it is started, where it is reached, and its process.

use crate::process::{Process, Signal, command_without_etcd_env, server_program};
use crate::wait::eventually;
use crate::{Client, Failure, Login};
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// A member logs this line after it has published itself through raft.
pub(crate) const READY_LINE: &str = "ready to serve client requests";

/// Where a member's process runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetworkNamespace {
    /// In the network namespace of the test.
    Current,
    /// In the network namespace with this name.
    Named(String),
}

/// One member. Its process is killed when it is dropped.
pub struct Member {
    /// `--name`.
    pub name: String,
    /// The client URL without TLS.
    pub client_url: String,
    /// The advertised client URL. It differs from `client_url` if the member uses TLS.
    pub advertised_url: String,
    /// The peer URL.
    pub peer_url: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The program to run instead of the server under test.
    pub program: Option<PathBuf>,
    /// The command line, without the program.
    pub arguments: Vec<String>,
    /// Additional environment variables. No `ETCD_…` or `…_PROXY` variable is inherited.
    pub environment: Vec<(String, String)>,
    /// The id of the user and the group that run the program, if root starts it in this network namespace.
    pub user: Option<u32>,
    /// The credentials of each [`Member::client`].
    pub login: Login,
    namespace: NetworkNamespace,
    pub(crate) log_file: PathBuf,
    process: Option<Process>,
}

impl Member {
    /// A member that is not started and has no arguments yet.
    pub fn new(name: &str, home: &Path, namespace: NetworkNamespace) -> Member {
        Member {
            name: name.to_owned(),
            client_url: String::new(),
            advertised_url: String::new(),
            peer_url: String::new(),
            data_dir: home.join(format!("{name}.etcd")),
            program: None,
            arguments: Vec::new(),
            environment: Vec::new(),
            user: None,
            login: Login::default(),
            namespace,
            log_file: home.join(format!("{name}.log")),
            process: None,
        }
    }

    /// Configures a single-member cluster on loopback.
    pub fn standalone(home: &Path) -> Member {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let mut member = Member::new("alone", home, NetworkNamespace::Current);
        member.client_url = url(crate::ports::free());
        member.advertised_url.clone_from(&member.client_url);
        member.peer_url = url(crate::ports::free());
        member.arguments = vec![
            "--name=alone".to_owned(),
            format!("--data-dir={}", member.data_dir.display()),
            format!("--listen-client-urls={}", member.client_url),
            format!("--advertise-client-urls={}", member.client_url),
            format!("--listen-peer-urls={}", member.peer_url),
            format!("--initial-advertise-peer-urls={}", member.peer_url),
            format!("--initial-cluster=alone={}", member.peer_url),
        ];
        member
    }

    /// Another member on this one's host, with its environment. It is not started and has no arguments yet.
    pub fn beside(&self, name: &str, home: &Path) -> Member {
        let mut member = Member::new(name, home, self.namespace.clone());
        member.environment.clone_from(&self.environment);
        member
    }

    /// Sets `--flag=value`, replacing any earlier value.
    pub fn set_flag(&mut self, flag: &str, value: &str) {
        let prefix = format!("{flag}=");
        self.arguments.retain(|argument| !argument.starts_with(&prefix));
        self.arguments.push(format!("{prefix}{value}"));
    }

    /// The value of `--flag=value`.
    ///
    /// # Panics
    ///
    /// When the member has no such argument.
    pub fn flag(&self, flag: &str) -> &str {
        let value = self.arguments.iter().find_map(|it| it.strip_prefix(flag)?.strip_prefix('='));
        value.unwrap_or_else(|| panic!("{} has no {flag}", self.name))
    }

    /// The URL that peers dial. It differs from `peer_url` behind a proxy.
    pub fn advertised_peer_url(&self) -> &str {
        self.flag("--initial-advertise-peer-urls")
    }

    /// Sets the data directory for the next start.
    pub fn set_data_dir(&mut self, directory: PathBuf) {
        self.set_flag("--data-dir", &directory.display().to_string());
        self.data_dir = directory;
    }

    fn command(&self) -> Command {
        let mut command = self.command_of(self.program.clone().unwrap_or_else(server_program));
        command.args(&self.arguments);
        command
    }

    /// A program on the member's host, with its user and its variables.
    pub(crate) fn command_of(&self, program: PathBuf) -> Command {
        let mut command = match (&self.namespace, self.user) {
            (NetworkNamespace::Current, None) => command_without_etcd_env(program),
            (NetworkNamespace::Current, Some(id)) => {
                // The user may have no access to the program's directory.
                let ids = format!("--reuid {id} --regid {id} --clear-groups --pdeathsig keep");
                let script = format!(r#"exec setpriv {ids} /proc/self/fd/9 "$@" 9< "$0""#);
                let mut command = command_without_etcd_env("sh");
                command.args(["-c", &script]).arg(program);
                command
            }
            (NetworkNamespace::Named(name), _) => {
                let mut command = command_without_etcd_env("ip");
                command.args(["netns", "exec", name]).arg(program);
                command
            }
        };
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Starts the member's process.
    ///
    /// # Panics
    ///
    /// When it is already running, or cannot be started.
    #[track_caller]
    pub fn start(&mut self) {
        assert!(self.process.is_none(), "{} runs already", self.name);
        let mut options = OpenOptions::new();
        let file = options.create(true).append(true).open(&self.log_file).expect("a log file");
        self.process = Some(Process::start(&self.name, &self.command(), file));
    }

    /// Waits until the member serves clients.
    ///
    /// # Panics
    ///
    /// When the process exits or the wait times out.
    #[track_caller]
    pub fn wait_until_ready(&self) {
        self.process().wait_for_line(READY_LINE);
    }

    /// Starts the member, waits until it is ready, and returns a client.
    ///
    /// # Panics
    ///
    /// As [`Member::start`] and [`Member::wait_until_ready`] do.
    #[track_caller]
    pub fn start_serving(&mut self) -> Client {
        self.start();
        self.wait_until_ready();
        self.client()
    }

    /// Whether the member does not become ready within `limit`.
    pub fn stays_unready(&self, limit: Duration) -> bool {
        self.process().find_line(READY_LINE, limit).is_none()
    }

    /// Whether the member has become ready since its last start.
    pub fn is_ready(&self) -> bool {
        !self.stays_unready(Duration::ZERO)
    }

    /// Starts the member if it is stopped or has exited, as a supervisor does.
    pub fn keep_running(&mut self) {
        if self.process.as_ref().is_none_or(Process::has_exited) {
            self.kill();
            self.start();
        }
    }

    /// Kills the process and waits for it. The member may have exited, or be stopped already.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Stops the process with a signal and waits for it to exit.
    ///
    /// # Panics
    ///
    /// When it is not running, or exits for another reason.
    #[track_caller]
    pub fn stop(&mut self, signal: Signal) {
        self.process.take().expect("the member was started").stop(signal);
    }

    /// Takes the process out of the member, so that the caller can wait for its exit.
    ///
    /// # Panics
    ///
    /// When it was not started.
    #[track_caller]
    pub fn take_process(&mut self) -> Process {
        self.process.take().expect("the member was started")
    }

    /// The member's process.
    ///
    /// # Panics
    ///
    /// When it was not started.
    #[track_caller]
    pub fn process(&self) -> &Process {
        self.process.as_ref().expect("the member was started")
    }

    /// Whether the test has started the member and not stopped it.
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// Creates a client of the member, without TLS.
    pub fn client(&self) -> Client {
        Client::new(&self.client_url).with_login(self.login.clone())
    }

    /// The member's id.
    ///
    /// # Panics
    ///
    /// When the member does not serve.
    #[track_caller]
    pub fn id(&self) -> u64 {
        eventually("an id", || self.role().ok()).0
    }

    /// Returns the member's id, and whether it reports itself as leader.
    ///
    /// # Errors
    ///
    /// [`Failure`], when it does not respond within a second. Call it in a wait.
    pub fn role(&self) -> Result<(u64, bool), Failure> {
        let status = self.client().with_deadline(Duration::from_secs(1)).status()?;
        let id = status.header.unwrap_or_default().member_id;
        Ok((id, status.leader == id))
    }

    /// Deletes the data directory.
    ///
    /// # Panics
    ///
    /// When it cannot be deleted.
    pub fn delete_data(&self) {
        fs::remove_dir_all(&self.data_dir).expect("the data directory can be deleted");
    }
}
