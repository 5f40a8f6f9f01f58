//! The heavy hitters of the last minutes, in tables of a fixed size.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use etcd_input::printable;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::Client;

const WINDOW: Duration = Duration::from_secs(60);
const WINDOWS: u32 = 5;
/// A table with this many rows drops its cheaper half.
const MAX_ROWS: usize = 256;
/// Longer keys are cut off.
const KEY_BYTES: usize = 96;
/// For the ranking, a request is as expensive as this many bytes.
const REQUEST_BYTES: u64 = 1024;

/// What requests have cost.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// Their number.
    pub requests: u64,
    /// The bytes of the requests and their responses.
    pub bytes: u64,
}

impl Cost {
    fn add(&mut self, other: Cost) {
        self.requests += other.requests;
        self.bytes += other.bytes;
    }
}

type Table = HashMap<String, Cost>;

const TITLES: [&str; 4] = ["users", "addresses", "prefixes", "requests"];

/// The costs of the last five minutes.
#[derive(Debug, Default)]
pub struct Usage {
    windows: Mutex<VecDeque<(Instant, [Table; 4])>>,
}

impl Usage {
    /// Adds the cost of requests with this method and key.
    pub fn record(&self, client: &Client, method: &str, key: &[u8], cost: Cost) {
        let key = &key[..key.len().min(KEY_BYTES)];
        let names = [
            printable(&client.user),
            client.address.map_or_else(|| "local".to_owned(), |address| address.ip().to_string()),
            prefix(key).escape_ascii().to_string(),
            format!("{method} {}", key.escape_ascii()),
        ];
        let mut windows = self.windows.lock();
        if windows.front().is_none_or(|(start, _)| start.elapsed() >= WINDOW) {
            windows.push_front((Instant::now(), Default::default()));
            windows.truncate(WINDOWS as usize);
        }
        for (table, name) in windows[0].1.iter_mut().zip(names) {
            table.entry(name).or_default().add(cost);
            if table.len() >= MAX_ROWS {
                *table = top(std::mem::take(table), MAX_ROWS / 2).into_iter().collect();
            }
        }
    }

    /// The most expensive "users", "addresses", "prefixes" and "requests", in descending order.
    pub fn top(&self, rows: usize) -> BTreeMap<&'static str, Vec<(String, Cost)>> {
        let mut sums: [Table; 4] = Default::default();
        let windows = self.windows.lock();
        for (_, tables) in windows.iter().filter(|(start, _)| start.elapsed() < WINDOW * WINDOWS) {
            for (sum, table) in sums.iter_mut().zip(tables) {
                table
                    .iter()
                    .for_each(|(name, cost)| sum.entry(name.clone()).or_default().add(*cost));
            }
        }
        TITLES.into_iter().zip(sums.map(|sum| top(sum, rows))).collect()
    }
}

fn top(table: Table, rows: usize) -> Vec<(String, Cost)> {
    let mut sorted: Vec<_> = table.into_iter().collect();
    sorted.sort_by_key(|(_, cost)| std::cmp::Reverse(cost.bytes + cost.requests * REQUEST_BYTES));
    sorted.truncate(rows);
    sorted
}

/// The first two directories of a key, such as `/registry/pods/`.
fn prefix(key: &[u8]) -> &[u8] {
    let slashes = (1..key.len()).filter(|at| key[*at] == b'/');
    slashes.take(2).last().map_or(key, |at| &key[..=at])
}
