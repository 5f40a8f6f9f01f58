//! Imitates a machine that is shared with other work: busy processors, and stalls of all tests.

use std::fs;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::process::{Pid, Signal, getpid, kill_process};

use crate::process_stat;

/// How long the tests run between two stalls.
const STALL_INTERVAL: Duration = Duration::from_secs(15);
/// The stalls take these times in turn.
const STALLS: [Duration; 3] =
    [Duration::from_secs(1), Duration::from_secs(2), Duration::from_millis(1500)];
/// The time in which a signal that a test has just sent takes effect.
const SIGNAL_DELAY: Duration = Duration::from_millis(20);

/// Disturbs the descendants of this process until it is dropped.
pub(super) struct Disturbance {
    /// The busy loops end when this is dropped.
    _is_running: Arc<()>,
    stalls: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Disturbance {
    /// Starts a busy loop for each processor, and the stalls.
    pub(super) fn start(processors: usize) -> Disturbance {
        let is_running = Arc::new(());
        for _ in 0..processors {
            let is_running: Weak<()> = Arc::downgrade(&is_running);
            thread::spawn(move || while is_running.strong_count() > 0 {});
        }
        let (end, ended) = mpsc::channel();
        let stalls = thread::spawn(move || {
            for stall in STALLS.into_iter().cycle() {
                if ended.recv_timeout(STALL_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
                let stopped = stop_descendants(getpid());
                thread::sleep(stall);
                resume(&stopped);
            }
        });
        Disturbance { _is_running: is_running, stalls: Some((end, stalls)) }
    }
}

impl Drop for Disturbance {
    fn drop(&mut self) {
        if let Some((end, stalls)) = self.stalls.take() {
            drop(end);
            stalls.join().expect("the stalls do not panic");
        }
    }
}

/// Stops the processes below `root`, parents first, and returns them in that order. It leaves out
/// those that a test has paused itself, so that they stay paused.
fn stop_descendants(root: Pid) -> Vec<Pid> {
    let mut stopped = Vec::new();
    let mut generation = children(root);
    while !generation.is_empty() {
        let running =
            generation.iter().filter(|it| !is_stopped(**it) && !controls_a_terminal(**it));
        // A process may have ended.
        stopped.extend(running.filter(|process| kill_process(**process, Signal::STOP).is_ok()));
        thread::sleep(SIGNAL_DELAY);
        generation = generation.into_iter().flat_map(children).collect();
    }
    stopped
}

/// Resumes children before their parents, so that no test sees a server that is still stopped.
fn resume(stopped: &[Pid]) {
    for process in stopped.iter().rev() {
        // It may have been killed.
        let _ = kill_process(*process, Signal::CONT);
    }
}

fn children(process: Pid) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let lists: String =
        threads.flat_map(|it| fs::read_to_string(it.path().join("children"))).collect();
    lists.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)).collect()
}

fn is_stopped(process: Pid) -> bool {
    process_stat::fields(process).first().is_some_and(|state| state == "T")
}

/// `script` takes the stop of such a process for a Ctrl-Z, and stops itself once the stall is over.
fn controls_a_terminal(process: Pid) -> bool {
    let [_, _, _, session, terminal, ..] = &process_stat::fields(process)[..] else { return false };
    *session == process.to_string() && terminal != "0"
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read, Write};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_process_that_its_test_has_paused_stays_paused() {
        let mut shell = Command::new("sh");
        shell.args(["-c", "sleep 600 & echo $!; sleep 600 & echo $!; wait"]);
        let mut shell = shell.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(shell.stdout.take().unwrap()).lines();
        let [paused, running] = [(); 2]
            .map(|()| Pid::from_raw(lines.next().unwrap().unwrap().parse().unwrap()).unwrap());
        kill_process(paused, Signal::STOP).unwrap();
        while !is_stopped(paused) {
            thread::yield_now();
        }
        let stopped = stop_descendants(Pid::from_child(&shell));
        resume(&stopped);
        let states = [paused, running].map(is_stopped);
        for process in [paused, running] {
            kill_process(process, Signal::KILL).unwrap();
        }
        shell.wait().unwrap();
        assert_eq!((stopped, states), (vec![running], [true, false]));
    }

    #[test]
    fn a_command_on_a_terminal_goes_on_after_a_stall() {
        let mut timeout = Command::new("timeout");
        timeout.args(["--signal=KILL", "60", "script", "-qec", "echo ready; read x", "/dev/null"]);
        let mut timeout = timeout.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        timeout.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        resume(&stop_descendants(Pid::from_child(&timeout)));
        timeout.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
        assert!(timeout.wait().unwrap().success());
    }
}
