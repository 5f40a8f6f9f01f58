//! The lines that wait for one output, and the thread that writes them.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::format::Zap;

/// The most bytes that wait. A single line may be longer.
const MAX_BYTES: usize = 4 << 20;
/// An output counts as stalled when one write has taken this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// A bounded queue in front of an output. If it is full, it drops its oldest lines, since the newest ones
/// explain an exit.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    has_lines: Condvar,
    is_idle: Condvar,
}

#[derive(Debug, Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    /// Invariant: the sum of the lengths of `lines`.
    bytes: usize,
    /// How many lines were dropped before the first of `lines`.
    dropped: u64,
    /// When the current write began.
    writing_since: Option<Instant>,
}

impl Queue {
    /// Starts the thread, which runs until the process exits. It reports lost lines in `encoding`.
    pub(crate) fn start(output: Box<dyn Write + Send>, encoding: Zap) -> io::Result<Arc<Queue>> {
        let queue = Arc::new(Queue::default());
        let source = Arc::clone(&queue);
        let thread = std::thread::Builder::new().name("log".to_owned());
        thread.spawn(move || source.write_to(output, encoding))?;
        Ok(queue)
    }

    /// Adds a line. Never waits for the output.
    pub(crate) fn push(&self, line: Vec<u8>) {
        let mut state = self.lock();
        while state.bytes + line.len() > MAX_BYTES && state.pop().is_some() {
            state.dropped += 1;
        }
        state.bytes += line.len();
        state.lines.push_back(line);
        drop(state);
        self.has_lines.notify_one();
    }

    /// Waits until all lines are written, the output is stalled, or `deadline` has passed.
    pub(crate) fn flush(&self, deadline: Instant) {
        let mut state = self.lock();
        while state.writing_since.is_some() || !state.lines.is_empty() {
            let now = Instant::now();
            let end = deadline.min(state.writing_since.unwrap_or(now) + STALL_TIMEOUT);
            if end <= now {
                return;
            }
            let waited = self.is_idle.wait_timeout(state, end - now);
            (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Writes line by line, so that a file is rotated between lines, and a pipe keeps them apart from
    /// those of other writers.
    fn write_to(&self, mut output: Box<dyn Write + Send>, encoding: Zap) {
        let mut lost = 0;
        let mut has_failed = false;
        loop {
            let (line, dropped) = self.take();
            lost += dropped;
            if lost > 0 {
                let report = encoding.warning("dropped log lines", "dropped", lost.into());
                if output.write_all(report.as_bytes()).is_ok() {
                    lost = 0;
                }
            }
            let written = output.write_all(&line);
            if let (Err(error), false) = (&written, has_failed) {
                let report =
                    encoding.warning("cannot write the log", "error", error.to_string().into());
                // Standard error may be the output that has failed.
                let _ = io::stderr().write_all(report.as_bytes());
            }
            has_failed = written.is_err();
            lost += u64::from(has_failed);
        }
    }

    /// Waits for the next line, and returns it with the number of those dropped before it.
    fn take(&self) -> (Vec<u8>, u64) {
        let mut state = self.lock();
        loop {
            if let Some(line) = state.pop() {
                state.writing_since = Some(Instant::now());
                return (line, std::mem::take(&mut state.dropped));
            }
            state.writing_since = None;
            self.is_idle.notify_all();
            state = self.has_lines.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn pop(&mut self) -> Option<Vec<u8>> {
        self.lines.pop_front().inspect(|line| self.bytes -= line.len())
    }
}

impl Write for &Queue {
    /// Takes a whole line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
