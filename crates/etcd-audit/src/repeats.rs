//! Sums up refused requests, so that a caller without rights cannot rotate other lines away.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::line;

const PERIOD: Duration = Duration::from_secs(60);
/// The maximum number of lines in a period for one anonymous caller, and for one authenticated
/// user. A user's attempts matter more to an audit.
const LINES_PER_CALLER: [u64; 2] = [20, 200];
/// The maximum number of lines in a period for all anonymous callers together, and for all users
/// together.
const LINES: [u64; 2] = [100, 1000];
/// Further callers are counted as one without an address.
const MAX_CALLERS: usize = 50;

/// The requests of the current period.
#[derive(Debug, Default)]
pub(crate) struct Repeats {
    started: Option<Instant>,
    /// For each user and host, the numbers of logged and of suppressed requests.
    callers: BTreeMap<(String, String), (u64, u64)>,
    /// The numbers of lines written for anonymous callers, and for users.
    lines: [u64; 2],
}

impl Repeats {
    /// Whether a request gets a line of its own. Otherwise it is counted.
    pub(crate) fn admit(&mut self, user: &str, address: &str) -> bool {
        self.started.get_or_insert_with(Instant::now);
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let mut caller = (user.to_owned(), host.to_owned());
        if self.callers.len() >= MAX_CALLERS && !self.callers.contains_key(&caller) {
            // Drop the host, but keep the user. The map stays bounded, because only root can add
            // users.
            caller.1.clear();
        }
        let (lines, repeats) = self.callers.entry(caller).or_default();
        let kind = usize::from(!user.is_empty());
        let all = &mut self.lines[kind];
        let is_admitted = *lines < LINES_PER_CALLER[kind] && *all < LINES[kind];
        *(if is_admitted { lines } else { repeats }) += 1;
        *all += u64::from(is_admitted);
        is_admitted
    }

    pub(crate) fn is_over(&self) -> bool {
        self.started.is_some_and(|started| started.elapsed() >= PERIOD)
    }

    /// Ends the period, and returns the lines with its sums.
    pub(crate) fn end(&mut self) -> String {
        let callers =
            std::mem::take(self).callers.into_iter().filter(|(_, (_, repeats))| *repeats > 0);
        callers
            .map(|((user, host), (_, repeats))| line::of_repeats(&user, &host, repeats))
            .collect()
    }
}
