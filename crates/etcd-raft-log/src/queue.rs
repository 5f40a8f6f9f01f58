//! The queue of the log's writer thread.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_disk::Error;

/// How long an operation that is not urgent may wait, so that it can share a write with later ones.
const LINGER: Duration = Duration::from_millis(10);

/// A change of the log.
#[derive(Debug)]
pub enum LogOperation {
    /// Entries with consecutive indexes from `first_index` on, each replacing what was there.
    Append {
        /// The index of the first record.
        first_index: u64,
        /// The entries' bytes.
        records: Vec<Bytes>,
    },
    /// Removes every entry from this index on.
    TruncateFrom(u64),
    /// Removes every entry up to and including this index.
    PurgeThrough(u64),
    /// Sets a mark: a named value beside the entries, such as the vote.
    Mark {
        /// The mark's name.
        name: &'static str,
        /// Its new value.
        value: Bytes,
    },
}

/// Called with the result once operations are synced or have failed. It runs on the writer thread,
/// so it must not block.
pub type OnWritten = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// Operations that are written together, and the callback for their result.
pub(crate) struct Submission {
    pub(crate) operations: Vec<LogOperation>,
    pub(crate) done: Option<OnWritten>,
    /// Whether it is written at once, and not after up to [`LINGER`].
    pub(crate) is_urgent: bool,
}

/// Submissions for the writer thread, in order. The queue has no bound of its own: raft bounds how
/// many entries it has in flight.
#[derive(Default)]
pub(crate) struct LogQueue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    submissions: VecDeque<Submission>,
    /// How many of the submissions are urgent.
    urgent: usize,
    closed: bool,
    writer: WriterState,
    /// When the writer thread started with the current group.
    writing_since: Option<Instant>,
}

/// What the writer thread does. It decides whether a submission has to wake the thread.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum WriterState {
    /// The thread is writing, and checks the queue before it sleeps.
    #[default]
    Busy,
    /// The thread sleeps for at most [`LINGER`]. Only an urgent submission wakes it
    /// earlier.
    Lingering,
    /// The thread sleeps until any submission wakes it.
    Idle,
}

impl LogQueue {
    /// Adds a submission after all earlier ones.
    pub(crate) fn push(&self, submission: Submission) {
        let mut state = self.lock();
        let is_urgent = submission.is_urgent;
        state.urgent += usize::from(is_urgent);
        state.submissions.push_back(submission);
        let wakes = match state.writer {
            WriterState::Busy => false,
            WriterState::Lingering => is_urgent,
            WriterState::Idle => true,
        };
        if wakes {
            state.writer = WriterState::Busy;
        }
        drop(state);
        if wakes {
            self.changed.notify_one();
        }
    }

    /// The number of waiting submissions.
    pub(crate) fn len(&self) -> usize {
        self.lock().submissions.len()
    }

    /// For how long the writer thread has been writing the current group; zero if it is idle.
    pub(crate) fn writing_for(&self) -> Duration {
        self.lock().writing_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Restarts [`LogQueue::writing_for`], so that many short steps do not look like a stalled disk.
    pub(crate) fn note_progress(&self) {
        self.lock().writing_since = Some(Instant::now());
    }

    /// Ends the writer thread once the queue is empty.
    pub(crate) fn close(&self) {
        self.lock().closed = true;
        self.changed.notify_one();
    }

    /// Waits for the first submission of the next group; `None` once the queue is closed and empty.
    pub(crate) fn wait(&self) -> Option<Submission> {
        let mut state = self.lock();
        state.writing_since = None;
        let mut lingered = false;
        loop {
            let has_some = !state.submissions.is_empty();
            if state.urgent > 0 || (has_some && (lingered || state.closed)) {
                state.writing_since = Some(Instant::now());
                return state.pop();
            }
            if state.closed {
                return None;
            }
            (state, lingered) = if lingered {
                state.writer = WriterState::Idle;
                (self.changed.wait(state).expect(POISONED), false)
            } else {
                state.writer = WriterState::Lingering;
                let waited = self.changed.wait_timeout(state, LINGER).expect(POISONED);
                (waited.0, waited.1.timed_out())
            };
            state.writer = WriterState::Busy;
        }
    }

    /// The next submission, if there is one.
    pub(crate) fn next(&self) -> Option<Submission> {
        self.lock().pop()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect(POISONED)
    }
}

const POISONED: &str = "nothing panics while it holds the lock";

impl State {
    fn pop(&mut self) -> Option<Submission> {
        let submission = self.submissions.pop_front()?;
        self.urgent -= usize::from(submission.is_urgent);
        Some(submission)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Instant;

    use super::*;

    fn mark(name: &'static str, done: Option<OnWritten>) -> Submission {
        let operations = vec![LogOperation::Mark { name, value: Bytes::new() }];
        Submission { operations, is_urgent: done.is_some(), done }
    }

    fn name(submission: &Submission) -> &'static str {
        match submission.operations[..] {
            [LogOperation::Mark { name, .. }] => name,
            _ => panic!("only marks are submitted here"),
        }
    }

    /// Takes the first submission, and asserts that the writer has not slept for it.
    #[track_caller]
    fn take_at_once(queue: &LogQueue) -> Option<Submission> {
        // Each sleep ends in the state `Busy`.
        queue.lock().writer = WriterState::Idle;
        let first = queue.wait();
        assert_eq!(queue.lock().writer, WriterState::Idle, "the writer has slept");
        first
    }

    #[test]
    fn submissions_without_a_callback_join_the_group_in_order() {
        let queue = LogQueue::default();
        queue.push(mark("a", None));
        queue.push(mark("b", Some(Box::new(|_| {}))));
        queue.push(mark("c", None));
        let group: Vec<_> = std::iter::once(take_at_once(&queue))
            .chain(std::iter::repeat_with(|| queue.next()))
            .map_while(|next| next.as_ref().map(name))
            .collect();
        assert_eq!(group, ["a", "b", "c"]);
    }

    #[test]
    fn a_submission_without_a_callback_is_taken_after_the_linger_time() {
        let queue = LogQueue::default();
        queue.push(mark("a", None));
        let started = Instant::now();
        assert_eq!(queue.wait().as_ref().map(name), Some("a"));
        assert!(started.elapsed() >= LINGER);
    }

    #[test]
    fn any_submission_wakes_an_idle_writer() {
        let queue = Arc::new(LogQueue::default());
        let (sender, taken) = std::sync::mpsc::channel();
        let waiting = queue.clone();
        let writer = std::thread::spawn(move || {
            while let Some(next) = waiting.wait() {
                sender.send(name(&next)).expect("the test listens");
            }
        });
        let is_idle = || queue.lock().writer == WriterState::Idle;
        for (name, done) in [("a", None), ("b", Some(Box::new(|_| {}) as OnWritten))] {
            while !is_idle() {
                std::thread::yield_now();
            }
            queue.push(mark(name, done));
            assert_eq!(taken.recv(), Ok(name));
        }
        queue.close();
        writer.join().expect("it ends");
    }

    #[test]
    fn a_closed_queue_still_returns_its_submissions() {
        let queue = LogQueue::default();
        queue.push(mark("a", None));
        queue.close();
        assert_eq!(take_at_once(&queue).as_ref().map(name), Some("a"));
        assert!(queue.wait().is_none());
    }
}
