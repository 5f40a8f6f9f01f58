//! How long a fault keeps the clients from writing and reading.

use std::fmt;
use std::time::Instant;

use super::history::{Operation, Request, Response};
use crate::Latencies;

/// For each time that a fault happened, the longest time without a success through any member.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    /// Without a write.
    writes: Latencies,
    /// Without a linearizable read.
    reads: Latencies,
}

impl Gaps {
    /// Adds the gaps between `start` and now.
    pub(super) fn add(&mut self, start: Instant, operations: &[Operation]) {
        let longest = |counts: fn(&Request, &Response) -> bool| {
            let responses = operations.iter().filter_map(|it| Some((it, it.response.as_ref()?)));
            let successes = responses.filter(|(it, response)| counts(&it.request, response));
            let mut times = vec![start];
            times.extend(successes.map(|(_, response)| response.received).chain([Instant::now()]));
            times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
        };
        self.writes.add(longest(|_, response| response.has_written));
        self.reads.add(longest(|it, _| matches!(it, Request::Range { is_serializable: false })));
    }
}

impl fmt::Display for Gaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "without a write {}; without a read {}", self.writes, self.reads)
    }
}
