//! The last events of the server itself, for the debug pages.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::TraceEvent;

/// How many events are kept.
const MAX_EVENTS: usize = 100;

/// The last events. It is cheap to clone.
#[derive(Clone)]
pub struct Journal(Arc<Mutex<Lines>>);

struct Lines {
    at: SystemTime,
    started: Instant,
    lines: VecDeque<TraceEvent>,
    left_off: usize,
    last_error: Option<Instant>,
}

/// A condition on the time of the last error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorAge {
    /// No condition.
    Any,
    /// The last error was at most this long ago.
    Within(Duration),
    /// There was an error.
    Ever,
}

/// The contents of a journal.
#[derive(Debug, Clone)]
pub struct JournalSnapshot {
    /// When the journal was created.
    pub at: SystemTime,
    /// How long ago its last error was.
    pub last_error: Option<Duration>,
    /// The last events, oldest first.
    pub lines: Vec<TraceEvent>,
    /// How many earlier events were dropped.
    pub left_off: usize,
}

impl Default for Journal {
    fn default() -> Journal {
        Journal(Arc::new(Mutex::new(Lines {
            at: SystemTime::now(),
            started: Instant::now(),
            lines: VecDeque::with_capacity(MAX_EVENTS),
            left_off: 0,
            last_error: None,
        })))
    }
}

impl Journal {
    /// Adds an event.
    pub fn note(&self, text: impl Into<String>) {
        self.0.lock().push(text.into());
    }

    /// Adds an error.
    pub fn fail(&self, text: impl Into<String>) {
        let mut lines = self.0.lock();
        lines.last_error = Some(Instant::now());
        lines.push(text.into());
    }

    /// The current contents.
    pub fn snapshot(&self) -> JournalSnapshot {
        let lines = self.0.lock();
        JournalSnapshot {
            at: lines.at,
            last_error: lines.last_error.map(|at| at.elapsed()),
            lines: lines.lines.iter().cloned().collect(),
            left_off: lines.left_off,
        }
    }
}

impl Lines {
    fn push(&mut self, text: String) {
        if self.lines.len() == MAX_EVENTS {
            self.lines.pop_front();
            self.left_off += 1;
        }
        self.lines.push_back(TraceEvent { after: self.started.elapsed(), text });
    }
}

impl ErrorAge {
    /// The conditions that the debug pages show.
    pub const ALL: [ErrorAge; 7] = [
        ErrorAge::Any,
        ErrorAge::Within(Duration::from_secs(10)),
        ErrorAge::Within(Duration::from_secs(60)),
        ErrorAge::Within(Duration::from_secs(600)),
        ErrorAge::Within(Duration::from_secs(3600)),
        ErrorAge::Within(Duration::from_secs(36_000)),
        ErrorAge::Ever,
    ];

    /// Whether a journal meets the condition.
    pub fn has(self, snapshot: &JournalSnapshot) -> bool {
        match (self, snapshot.last_error) {
            (ErrorAge::Any, _) | (ErrorAge::Ever, Some(_)) => true,
            (ErrorAge::Within(limit), Some(ago)) => ago <= limit,
            (ErrorAge::Within(_) | ErrorAge::Ever, None) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn conditions_compare_the_age_of_the_last_error() {
        let journal = Journal::default();
        journal.note("it serves");
        let conditions = |journal: &Journal| {
            let snapshot = journal.snapshot();
            ErrorAge::ALL.map(|age| u8::from(age.has(&snapshot)))
        };
        assert_eq!(conditions(&journal), [1, 0, 0, 0, 0, 0, 0]);
        journal.fail("a call broke");
        assert_eq!(conditions(&journal), [1; 7]);
        tokio::time::advance(Duration::from_secs(61)).await;
        assert_eq!(conditions(&journal), [1, 0, 0, 1, 1, 1, 1]);
    }

    #[test]
    fn old_events_are_dropped() {
        let journal = Journal::default();
        for number in 0..MAX_EVENTS + 5 {
            journal.note(number.to_string());
        }
        let snapshot = journal.snapshot();
        assert_eq!((snapshot.lines.len(), snapshot.left_off), (MAX_EVENTS, 5));
        assert_eq!(snapshot.lines[0].text, "5");
    }
}
