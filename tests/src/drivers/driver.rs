//! A running driver, and the lines that it reads and writes.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::thread;
use std::time::{Duration, Instant};

use super::Library;
use crate::process::kill_on_parent_exit;
use crate::wait::eventually;

/// The least time between two tries of a command.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A program that runs the commands of `tests/clients/README.md`. It is killed when it is dropped.
///
/// All methods panic if the program has exited, or if a wait for it times out.
pub struct Driver {
    child: Child,
    lines: Receiver<String>,
    /// When the command was sent whose answer has not been taken yet.
    pending_since: Option<Instant>,
    answer: Option<String>,
    last_error: Option<String>,
    revisions: Vec<i64>,
    leader: Option<String>,
}

impl Driver {
    /// Starts a driver with these variables. Its standard error goes to the file `log`.
    pub fn start(library: Library, variables: &[(&str, String)], log: &Path) -> Driver {
        let mut child = kill_on_parent_exit(library.command().envs(variables.iter().cloned()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(log).expect("a writable directory"))
            .spawn()
            .expect("setpriv runs");
        let output = BufReader::new(child.stdout.take().expect("the stream is piped"));
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Driver {
            child,
            lines,
            pending_since: None,
            answer: None,
            last_error: None,
            revisions: Vec::new(),
            leader: None,
        }
    }

    /// Runs a command once, and returns the line that answers it.
    #[track_caller]
    pub fn call(&mut self, command: &str) -> String {
        self.send(command);
        let answer = eventually(&format!("an answer to `{command}`"), || self.read().answer.take());
        self.pending_since = None;
        answer
    }

    /// Runs a command that must succeed at its first try.
    #[track_caller]
    pub fn run(&mut self, command: &str) {
        assert_eq!(self.call(command), "ok", "{command}");
    }

    /// Repeats a command until it succeeds, as an application does while members fail.
    #[track_caller]
    pub fn insist(&mut self, command: &str) {
        eventually(&format!("the success of `{command}`"), || self.poll(command).then_some(()));
    }

    /// Whether a command has succeeded. Sends it if it is not running, and does not wait for it.
    pub fn poll(&mut self, command: &str) -> bool {
        if self.read().answer.take_if(|answer| answer == "ok").is_some() {
            self.pending_since = None;
            return true;
        }
        let is_due = |sent: Instant| sent.elapsed() >= RETRY_PAUSE && self.answer.take().is_some();
        if self.pending_since.is_none_or(is_due) {
            self.send(command);
        }
        false
    }

    /// Whether any command has failed.
    pub fn has_had_error(&mut self) -> bool {
        self.read().last_error.is_some()
    }

    /// The revisions of the events that its watch has reported so far.
    pub fn revisions(&mut self) -> &[i64] {
        &self.read().revisions
    }

    /// The value of the last leader that it has observed.
    pub fn leader(&mut self) -> Option<&str> {
        self.read().leader.as_deref()
    }

    fn send(&mut self, command: &str) {
        let input = self.child.stdin.as_mut().expect("the stream is piped");
        writeln!(input, "{command}").expect("the driver runs");
        self.pending_since = Some(Instant::now());
    }

    /// Takes the lines that have arrived.
    fn read(&mut self) -> &mut Driver {
        loop {
            let line = match self.lines.try_recv() {
                Ok(line) => line.trim_end().to_owned(),
                Err(TryRecvError::Empty) => return self,
                Err(TryRecvError::Disconnected) => panic!("the driver has exited"),
            };
            match line.split_once(' ').unwrap_or((&line, "")) {
                ("event", revision) => self.revisions.push(revision.parse().expect("a revision")),
                ("leader", value) => self.leader = Some(value.to_owned()),
                ("ok", _) => self.answer = Some(line),
                ("error", _) => {
                    self.last_error = Some(line.clone());
                    self.answer = Some(line);
                }
                _ => panic!("the driver has printed {line:?}"),
            }
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if thread::panicking() {
            let events = self.revisions.len();
            eprintln!("--- a driver had {events} events; its last error: {:?}", self.last_error);
        }
        // The process may have exited. Its id is not reused before it is reaped.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
