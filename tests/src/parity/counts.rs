//! Statistics of operations and their results. They reveal a run in which nearly everything fails.

use super::call_result::CallResult;
use etcd_proto::etcdserverpb::WatchResponse;
use std::collections::BTreeMap;
use std::fmt;

/// Counts by kinds of operations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counts {
    kinds: BTreeMap<&'static str, Outcomes>,
    /// Responses on watch streams.
    pub responses: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Outcomes {
    succeeded: usize,
    skipped: usize,
    rejected: BTreeMap<String, usize>,
}

impl Counts {
    pub(crate) fn record_result(&mut self, kind: &'static str, result: &CallResult) {
        let outcomes = self.kinds.entry(kind).or_default();
        match result.error() {
            None => outcomes.succeeded += 1,
            Some(error) => *outcomes.rejected.entry(error.message.clone()).or_default() += 1,
        }
    }

    pub(crate) fn happened(&mut self, kind: &'static str) {
        self.kinds.entry(kind).or_default().succeeded += 1;
    }

    /// Counts a skipped operation, such as one that would crash etcd or that an older etcd lacks.
    pub(crate) fn skipped(&mut self, kind: &'static str) {
        self.kinds.entry(kind).or_default().skipped += 1;
    }

    pub(crate) fn received(&mut self, response: &WatchResponse) {
        self.responses += 1;
        if response.created && response.canceled {
            self.happened("watch> rejected");
        } else if response.compact_revision != 0 {
            self.happened("watch> compacted");
        } else if response.fragment {
            self.happened("watch> fragment");
        }
        if !response.events.is_empty() {
            self.happened("watch> events");
        }
    }

    /// The number of operations of a kind that succeeded.
    pub fn succeeded(&self, kind: &str) -> usize {
        self.kinds.get(kind).map_or(0, |outcomes| outcomes.succeeded)
    }

    /// The number of operations of a kind that were rejected.
    pub fn rejected(&self, kind: &str) -> usize {
        self.kinds.get(kind).map_or(0, |outcomes| outcomes.rejected.values().sum())
    }

    pub(crate) fn add(&mut self, other: &Counts) {
        self.responses += other.responses;
        for (kind, from) in &other.kinds {
            let into = self.kinds.entry(kind).or_default();
            into.succeeded += from.succeeded;
            into.skipped += from.skipped;
            for (message, count) in &from.rejected {
                *into.rejected.entry(message.clone()).or_default() += count;
            }
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, outcomes) in &self.kinds {
            let rejected: usize = outcomes.rejected.values().sum();
            write!(f, "{kind:16} {:7} ok {rejected:6} rejected", outcomes.succeeded)?;
            match outcomes.skipped {
                0 => writeln!(f)?,
                count => writeln!(f, " {count:6} skipped")?,
            }
            for (message, count) in &outcomes.rejected {
                writeln!(f, "{:28}{count:6} {message}", "")?;
            }
        }
        writeln!(f, "{} responses on watch streams", self.responses)
    }
}
