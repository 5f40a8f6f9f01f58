//! Counts and logs that limits were reached.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use tokio::time::Instant;

use crate::client::{Client, Tenant};

/// A limit is logged once in this time for each tenant.
const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of lines in that time.
const MAX_LINES: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct LimitLog {
    pub(crate) counts: BTreeMap<&'static str, u64>,
    logged: HashMap<(&'static str, Tenant), Instant>,
}

impl LimitLog {
    /// Counts an event, and returns whether to log it.
    pub(crate) fn count(&mut self, limit: &'static str, client: &Client) -> bool {
        *self.counts.entry(limit).or_default() += 1;
        let (now, key) = (Instant::now(), (limit, client.tenant()));
        self.logged.retain(|_, at| now < *at + INTERVAL);
        let is_new = self.logged.len() < MAX_LINES && !self.logged.contains_key(&key);
        if is_new {
            self.logged.insert(key, now);
        }
        is_new
    }
}
