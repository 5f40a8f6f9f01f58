//! Finds and starts the real etcd that serves as the reference.

use super::MAX_REQUEST_BYTES;
use crate::programs::golang;
use crate::{Member, NetworkNamespace, Signal};
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// A program that is a real etcd.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Program {
    /// etcd 3.7.5 embedded in `tests/go/3.7/reference`, which starts quickly.
    Embedded(PathBuf),
    /// A regular etcd server.
    Server(PathBuf),
}

impl Program {
    /// Builds etcd 3.7.5.
    ///
    /// # Panics
    ///
    /// When Go is not installed, or the build fails.
    pub fn find() -> Program {
        Program::Embedded(golang::build_in("3.7", "./reference", "reference-3.7.5"))
    }

    /// The data directory of the instance `name`.
    pub(crate) fn data_dir(&self, home: &Path, name: &str) -> PathBuf {
        match self {
            Program::Embedded(_) => home.join(name),
            Program::Server(_) => {
                Member::new("alone", &home.join(name), NetworkNamespace::Current).data_dir
            }
        }
    }

    /// Starts the instance `name` with additional flags and waits until it is ready. It reuses its
    /// data in `home`, if there is any.
    ///
    /// # Panics
    ///
    /// When it does not become ready.
    pub(crate) fn start(&self, home: &Path, name: &str, flags: &[String]) -> Reference {
        match self {
            Program::Embedded(program) => Reference::start_embedded(program, home, name, flags),
            Program::Server(program) => Reference::start_server(program, home, name, flags),
        }
    }
}

/// A running single-member etcd. Killed on drop.
pub(crate) struct Reference {
    /// The client URL.
    pub(crate) url: String,
    process: Running,
}

enum Running {
    Embedded(Embedded),
    Server(Box<Member>),
}

/// The child exits when its standard input closes, so it never outlives this process.
struct Embedded(Child);

impl Reference {
    fn start_embedded(program: &Path, home: &Path, name: &str, flags: &[String]) -> Reference {
        let log = File::create(home.join(format!("{name}.log"))).expect("a log file");
        let mut child = Command::new(program)
            .arg(format!("--data-dir={}", home.join(name).display()))
            .arg(format!("--max-request-bytes={MAX_REQUEST_BYTES}"))
            // Short ticks make it leader quickly. The election timeout sets the minimum lease TTL.
            .args(["--heartbeat-interval=10", "--election-timeout=1000"])
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .unwrap_or_else(|error| panic!("{}: {error}", program.display()));
        let stdout = child.stdout.take().expect("the stream is piped");
        let process = Embedded(child);
        let mut url = String::new();
        BufReader::new(stdout).read_line(&mut url).expect("the output is UTF-8");
        assert!(url.starts_with("http"), "{name} printed {url:?} instead of a URL");
        Reference { url: url.trim_end().to_owned(), process: Running::Embedded(process) }
    }

    fn start_server(program: &Path, home: &Path, name: &str, flags: &[String]) -> Reference {
        let mut member = Member::standalone(&home.join(name));
        member.program = Some(program.to_owned());
        member.arguments.push(format!("--max-request-bytes={MAX_REQUEST_BYTES}"));
        member.arguments.extend_from_slice(flags);
        std::fs::create_dir_all(home.join(name)).expect("a directory");
        member.start();
        member.wait_until_ready();
        Reference { url: member.client_url.clone(), process: Running::Server(Box::new(member)) }
    }

    pub(crate) fn kill(&mut self) {
        match &mut self.process {
            Running::Embedded(process) => process.kill(),
            Running::Server(member) => member.stop(Signal::KILL),
        }
    }
}

impl Embedded {
    fn kill(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Embedded {
    fn drop(&mut self) {
        self.kill();
    }
}
