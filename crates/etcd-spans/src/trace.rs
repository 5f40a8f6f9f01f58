//! The trace of one request in memory.

use std::fmt;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::time::Instant;

/// The most events that are kept of one request.
const MAX_NOTES: usize = 64;

/// A pending request, or one that has ended.
#[derive(Debug)]
pub(crate) struct Trace {
    title: String,
    at: SystemTime,
    started: Instant,
    events: Mutex<Events>,
}

/// The events so far.
#[derive(Debug, Default)]
struct Events {
    notes: Vec<TraceEvent>,
    left_off: usize,
    ended: Option<End>,
}

#[derive(Debug, Clone)]
struct End {
    after: Duration,
    error: Option<String>,
}

/// An event of a trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceEvent {
    /// The time since the start of the trace.
    pub after: Duration,
    /// A description.
    pub text: String,
}

/// The contents of a trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceSnapshot {
    /// The method, such as `/etcdserverpb.KV/Put`.
    pub title: String,
    /// The start time.
    pub at: SystemTime,
    /// The duration, or the time since the start if it has not ended.
    pub took: Duration,
    /// Whether the request has ended.
    pub is_over: bool,
    /// The error, if it failed.
    pub error: Option<String>,
    /// The first events, in order.
    pub notes: Vec<TraceEvent>,
    /// How many later events were dropped.
    pub left_off: usize,
}

impl Trace {
    pub(crate) fn begin(title: &str) -> Trace {
        Trace {
            title: title.to_owned(),
            at: SystemTime::now(),
            started: Instant::now(),
            events: Mutex::default(),
        }
    }

    pub(crate) fn title(&self) -> &str {
        &self.title
    }

    pub(crate) fn note(&self, text: impl fmt::Display) {
        let after = self.started.elapsed();
        let mut events = self.events.lock();
        if events.notes.len() < MAX_NOTES {
            events.notes.push(TraceEvent { after, text: text.to_string() });
        } else {
            events.left_off += 1;
        }
    }

    /// Ends the trace, and returns its duration.
    pub(crate) fn end(&self, error: Option<String>) -> Duration {
        let after = self.started.elapsed();
        self.events.lock().ended = Some(End { after, error });
        after
    }

    pub(crate) fn snapshot(&self) -> TraceSnapshot {
        let events = self.events.lock();
        let End { after, error } = match &events.ended {
            Some(end) => end.clone(),
            None => End { after: self.started.elapsed(), error: None },
        };
        TraceSnapshot {
            title: self.title.clone(),
            at: self.at,
            took: after,
            is_over: events.ended.is_some(),
            error,
            notes: events.notes.clone(),
            left_off: events.left_off,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_events_is_bounded() {
        let trace = Trace::begin("/s/M");
        for number in 0..MAX_NOTES + 3 {
            trace.note(number);
        }
        let snapshot = trace.snapshot();
        assert_eq!(
            (snapshot.notes.len(), snapshot.left_off, snapshot.is_over),
            (MAX_NOTES, 3, false)
        );
        let took = trace.end(Some("why".to_owned()));
        let snapshot = trace.snapshot();
        assert_eq!(
            (snapshot.took, snapshot.error.as_deref(), snapshot.is_over),
            (took, Some("why"), true)
        );
    }
}
