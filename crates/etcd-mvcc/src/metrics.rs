//! Counters and histograms of a store. They count what etcd's metrics count.

use std::sync::atomic::{AtomicU64, Ordering};

use etcd_metrics::{Buckets, Counter, Histogram};

/// Metrics of one store since it was opened.
#[derive(Debug)]
pub struct Metrics {
    /// Puts, including those in transactions.
    pub puts: Counter,
    /// Delete requests, however many keys each deletes.
    pub deletes: Counter,
    /// Range reads, including those in transactions. As in etcd, comparisons and previous values
    /// count as ranges.
    pub ranges: Counter,
    /// Transactions of more than one of these operations.
    pub txns: Counter,
    /// Bytes of the keys and values that were put.
    pub put_bytes: Counter,
    /// Durations of hashing all records up to a revision.
    pub hashes: Histogram,
    /// Records that compactions removed.
    pub compacted: Counter,
    /// Durations of compactions.
    pub compactions: Histogram,
    /// Durations of the steps of a compaction that delete records.
    pub removals: Histogram,
    /// Durations of the steps of a compaction that lock the index.
    pub index_steps: Histogram,
    last_compaction: AtomicU64,
}

/// The operations of one or more transactions.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Operations {
    /// Puts.
    pub puts: u64,
    /// Deletes.
    pub deletes: u64,
    /// Ranges.
    pub ranges: u64,
    /// Bytes of the keys and values that were put.
    pub put_bytes: u64,
    /// Transactions of more than one operation.
    pub txns: u64,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            puts: Counter::new(),
            deletes: Counter::new(),
            ranges: Counter::new(),
            txns: Counter::new(),
            put_bytes: Counter::new(),
            hashes: Histogram::new(Buckets::seconds(0.01, 15)),
            compacted: Counter::new(),
            compactions: Histogram::new(Buckets::milliseconds(100.0, 14)),
            removals: Histogram::new(Buckets::milliseconds(1.0, 13)),
            index_steps: Histogram::new(Buckets::milliseconds(0.5, 14)),
            last_compaction: AtomicU64::new(0),
        }
    }
}

impl Metrics {
    /// Adds operations to the counters.
    pub fn count(&self, done: Operations) {
        let Operations { puts, deletes, ranges, put_bytes, txns } = done;
        let counts = [&self.puts, &self.deletes, &self.ranges, &self.put_bytes, &self.txns];
        for (count, times) in counts.into_iter().zip([puts, deletes, ranges, put_bytes, txns]) {
            if times > 0 {
                count.add(times);
            }
        }
    }

    /// The time at which the last compaction finished, in seconds since the Unix epoch; zero if
    /// there was none.
    pub fn last_compaction(&self) -> u64 {
        self.last_compaction.load(Ordering::Relaxed)
    }

    /// Sets the time of the last compaction to now.
    pub(crate) fn record_compaction(&self) {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let seconds = now.map_or(0, |since| since.as_secs());
        self.last_compaction.store(seconds, Ordering::Relaxed);
    }
}

impl Operations {
    /// One range.
    pub const RANGE: Operations =
        Operations { puts: 0, deletes: 0, ranges: 1, put_bytes: 0, txns: 0 };

    /// Range reads of one request. More than one count as a transaction.
    pub fn of_ranges(ranges: u64) -> Operations {
        Operations { ranges, ..Operations::default() }.as_txn()
    }

    /// The same operations as one transaction. It is counted only if it has more than one.
    #[must_use]
    pub fn as_txn(self) -> Operations {
        Operations { txns: u64::from(self.puts + self.deletes + self.ranges > 1), ..self }
    }

    /// Adds the operations of another transaction.
    pub(crate) fn add(&mut self, other: Operations) {
        self.puts += other.puts;
        self.deletes += other.deletes;
        self.ranges += other.ranges;
        self.put_bytes += other.put_bytes;
        self.txns += other.txns;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_than_one_operation_is_a_transaction() {
        let one = Operations { puts: 1, put_bytes: 7, ..Operations::default() };
        assert_eq!(one.as_txn().txns, 0);
        let two = Operations { deletes: 1, ..one };
        assert_eq!(two.as_txn().txns, 1);
        let metrics = Metrics::default();
        metrics.count(one.as_txn());
        metrics.count(two.as_txn());
        metrics.count(Operations::of_ranges(3));
        let seen = [&metrics.puts, &metrics.deletes, &metrics.ranges, &metrics.txns];
        assert_eq!(seen.map(Counter::get), [2, 1, 3, 2]);
        assert_eq!(metrics.put_bytes.get(), 14);
    }
}
