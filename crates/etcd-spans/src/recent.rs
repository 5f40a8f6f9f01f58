//! Keeps the pending and the last requests of each service in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use etcd_metrics::{Buckets, Distribution, Histogram};
use parking_lot::Mutex;

use crate::trace::Trace;
use crate::{Incoming, Journal, TraceSnapshot};

/// How many requests each list of a family keeps.
const MAX_PER_LIST: usize = 10;
/// How many pending requests are shown.
const MAX_ACTIVE_SHOWN: usize = 100;
/// The maximum number of families. Further services share one.
const MAX_FAMILIES: usize = 64;
/// The prefix of the families' names, as in etcd.
const FAMILY: &str = "grpc.Recv.";
/// The family of services beyond the maximum.
const OTHERS: &str = "others";
/// There is a list of requests that took at least this long, for each of these.
const THRESHOLDS: [Duration; 8] = [
    Duration::ZERO,
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(10),
    Duration::from_secs(100),
];
const LISTS: usize = THRESHOLDS.len() + 1;
/// The buckets of the distribution of durations.
const SCALE: Buckets = Buckets::seconds(0.0001, 24);

/// Recent requests by family. It is cheap to clone, and its size is bounded.
#[derive(Clone, Default)]
pub struct Recent {
    families: Arc<Mutex<BTreeMap<String, Family>>>,
    /// The last events of the server itself.
    pub journal: Journal,
}

/// A list of requests of a family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestList {
    /// Pending requests.
    Active,
    /// Requests that took at least this long.
    Slow(Duration),
    /// Requests that failed.
    Failed,
}

/// The sizes of a family's lists.
#[derive(Debug)]
pub struct FamilySummary {
    /// The name of the family.
    pub name: String,
    /// The number of pending requests.
    pub active: usize,
    /// The lengths of the other lists, in the order of [`RequestList::FINISHED`].
    pub over: Vec<usize>,
    /// The durations of all requests that have ended.
    pub times: Distribution,
}

struct Family {
    next: u64,
    active: BTreeMap<u64, Arc<Trace>>,
    over: [VecDeque<Arc<Trace>>; LISTS],
    times: Histogram,
}

impl RequestList {
    /// All lists of requests that have ended.
    pub const FINISHED: [RequestList; LISTS] = {
        let mut lists = [RequestList::Failed; LISTS];
        let mut number = 0;
        while number < THRESHOLDS.len() {
            lists[number] = RequestList::Slow(THRESHOLDS[number]);
            number += 1;
        }
        lists
    };
}

impl Recent {
    /// Adds a pending request to the family of its service.
    pub(crate) fn begin(&self, call: &Incoming<'_>) -> ActiveTrace {
        self.begin_in(&format!("{FAMILY}{}", call.service()), call.path)
    }

    fn begin_in(&self, family: &str, title: &str) -> ActiveTrace {
        let trace = Arc::new(Trace::begin(title));
        let mut families = self.families.lock();
        let has_capacity = families.len() < MAX_FAMILIES || families.contains_key(family);
        let name = if has_capacity { family } else { OTHERS };
        let family = families.entry(name.to_owned()).or_insert_with(Family::new);
        let number = family.next;
        family.next += 1;
        family.active.insert(number, trace.clone());
        ActiveTrace { recent: self.clone(), family: name.to_owned(), number, trace }
    }

    /// All families, ordered by name.
    pub fn families(&self) -> Vec<FamilySummary> {
        let families = self.families.lock();
        let snapshot = families.iter().map(|(name, family)| FamilySummary {
            name: name.clone(),
            active: family.active.len(),
            over: family.over.iter().map(VecDeque::len).collect(),
            times: family.times.distribution(),
        });
        snapshot.collect()
    }

    /// The requests in a list of a family, newest first.
    pub fn requests(&self, family: &str, list: RequestList) -> Vec<TraceSnapshot> {
        let families = self.families.lock();
        let Some(family) = families.get(family) else { return Vec::new() };
        let traces: Vec<Arc<Trace>> = match list {
            RequestList::Active => {
                family.active.values().rev().take(MAX_ACTIVE_SHOWN).cloned().collect()
            }
            over => {
                let number = RequestList::FINISHED.iter().position(|list| *list == over);
                let traces = number.map(|number| family.over[number].iter().rev().cloned());
                traces.into_iter().flatten().collect()
            }
        };
        drop(families);
        traces.iter().map(|trace| trace.snapshot()).collect()
    }
}

impl Family {
    fn new() -> Family {
        Family {
            next: 0,
            active: BTreeMap::new(),
            over: std::array::from_fn(|_| VecDeque::with_capacity(MAX_PER_LIST)),
            times: Histogram::new(SCALE),
        }
    }

    fn keep(&mut self, trace: &Arc<Trace>, took: Duration, has_failed: Failing) {
        self.times.record_duration(took);
        for (list, kept) in RequestList::FINISHED.into_iter().zip(&mut self.over) {
            let belongs = match list {
                RequestList::Slow(limit) => took >= limit,
                RequestList::Failed => has_failed == Failing::Yes,
                RequestList::Active => false,
            };
            if belongs {
                if kept.len() == MAX_PER_LIST {
                    kept.pop_front();
                }
                kept.push_back(trace.clone());
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Failing {
    Yes,
    No,
}

/// A pending request.
pub(crate) struct ActiveTrace {
    recent: Recent,
    family: String,
    number: u64,
    pub(crate) trace: Arc<Trace>,
}

impl ActiveTrace {
    /// Adds an error of the server to the journal.
    pub(crate) fn log_server_error(&self, error: &str) {
        self.recent.journal.fail(format!("{}: {error}", self.trace.title()));
    }

    /// Ends the request.
    pub(crate) fn end(self, error: Option<String>) {
        let failing = if error.is_some() { Failing::Yes } else { Failing::No };
        let took = self.trace.end(error);
        let mut families = self.recent.families.lock();
        if let Some(family) = families.get_mut(&self.family) {
            family.active.remove(&self.number);
            family.keep(&self.trace, took, failing);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_are_kept_by_duration_and_result() {
        let recent = Recent::default();
        let fast = recent.begin_in("kv", "/kv/Range");
        let slow = recent.begin_in("kv", "/kv/Put");
        assert_eq!(recent.requests("kv", RequestList::Active).len(), 2);
        fast.end(None);
        tokio::time::advance(Duration::from_millis(150)).await;
        slow.end(Some("late".to_owned()));
        let family = &recent.families()[0];
        assert_eq!((family.name.as_str(), family.active), ("kv", 0));
        assert_eq!(family.over, [2, 1, 1, 0, 0, 0, 0, 0, 1]);
        assert_eq!(family.times.count, 2);
        let found = recent.requests("kv", RequestList::Slow(Duration::from_millis(100)));
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].title.as_str(), found[0].took.as_millis()), ("/kv/Put", 150));
        assert_eq!(recent.requests("kv", RequestList::Failed), found);
        assert_eq!(recent.requests("none", RequestList::Active), []);
    }

    #[test]
    fn the_number_of_kept_requests_is_bounded() {
        let recent = Recent::default();
        for number in 0..MAX_FAMILIES * 2 {
            recent.begin_in(&format!("{number:03}"), "/s/M").end(None);
        }
        for _ in 0..MAX_PER_LIST * 2 {
            recent.begin_in("000", "/s/M").end(None);
        }
        let families = recent.families();
        assert_eq!(families.len(), MAX_FAMILIES + 1);
        assert_eq!(families[0].over[0], MAX_PER_LIST);
        assert!(families.iter().any(|family| family.name == OTHERS));
    }
}
