//! A workload of puts that records which were attempted and which were acknowledged.

use crate::wait::PATIENCE;
use crate::{Client, Failure};
use etcd_proto::mvccpb::KeyValue;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// After this timeout a writer tries the next member. The put may still be applied.
const PUT_DEADLINE: Duration = Duration::from_secs(3);

/// Keeps the record from filling with failures while a member is down.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The running writers, each on its own thread. Every put has a new key and is never retried.
pub struct History {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    stopped: AtomicBool,
    record: Mutex<Record>,
    acknowledged_more: Condvar,
}

/// The attempted puts and their results.
#[derive(Debug, Default)]
pub struct Record {
    /// Every attempted key, with its revision if the put was acknowledged.
    pub tried: BTreeMap<String, Option<i64>>,
    /// How many puts were acknowledged.
    pub acknowledged: usize,
    /// Every failure, and how long the put took to fail.
    pub failures: Vec<(Failure, Duration)>,
}

impl History {
    /// Starts writers that spread over the members at these URLs.
    pub fn start(urls: &[String], writers: usize, prefix: &str) -> History {
        History::with_deadline(urls, writers, prefix, PUT_DEADLINE)
    }

    /// Like [`History::start`], but the writers wait until the server itself times out.
    pub fn start_with_long_timeout(urls: &[String], writers: usize, prefix: &str) -> History {
        History::with_deadline(urls, writers, prefix, PATIENCE)
    }

    /// Like [`History::start`], but a writer abandons each put after `deadline`.
    pub fn with_deadline(
        urls: &[String],
        writers: usize,
        prefix: &str,
        deadline: Duration,
    ) -> History {
        let shared = Arc::new(Shared::default());
        let writers = (0..writers).map(|number| {
            let shared = Arc::clone(&shared);
            let urls = urls.to_vec();
            let prefix = format!("{prefix}{number}-");
            std::thread::spawn(move || {
                let clients: Vec<Client> =
                    urls.iter().map(|url| Client::new(url).with_deadline(deadline)).collect();
                shared.write(&clients, number, &prefix);
            })
        });
        History { writers: writers.collect(), shared }
    }

    /// How many puts were acknowledged so far.
    pub fn acknowledged(&self) -> usize {
        self.shared.lock().acknowledged
    }

    /// Waits until `count` more puts are acknowledged.
    ///
    /// # Panics
    ///
    /// When that takes longer than [`PATIENCE`].
    #[track_caller]
    pub fn wait_for_more(&self, count: usize) {
        let deadline = Instant::now() + PATIENCE;
        let mut record = self.shared.lock();
        let wanted = record.acknowledged + count;
        while record.acknowledged < wanted {
            let left = deadline.saturating_duration_since(Instant::now());
            assert!(
                !left.is_zero(),
                "{} of {count} puts not acknowledged within {PATIENCE:?}; last failure: {:?}",
                wanted - record.acknowledged,
                record.failures.last()
            );
            let waited = self.shared.acknowledged_more.wait_timeout(record, left);
            record = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Stops the writers and returns their record.
    ///
    /// # Panics
    ///
    /// When a writer panicked.
    pub fn finish(mut self) -> Record {
        self.shared.stopped.store(true, Ordering::Relaxed);
        for writer in self.writers.drain(..) {
            writer.join().expect("writers do not panic");
        }
        std::mem::take(&mut self.shared.lock())
    }
}

impl Drop for History {
    fn drop(&mut self) {
        self.shared.stopped.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn lock(&self) -> std::sync::MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The loop of one writer.
    fn write(&self, clients: &[Client], number: usize, prefix: &str) {
        let mut member_index = number;
        for sequence in 0_u64.. {
            if self.stopped.load(Ordering::Relaxed) {
                return;
            }
            let key = format!("{prefix}{sequence:08}");
            // The key is recorded first, because a failed put may still be applied.
            self.lock().tried.insert(key.clone(), None);
            let started = Instant::now();
            match clients[member_index % clients.len()].put(&key, &value_of(&key)) {
                Ok(revision) => {
                    let mut record = self.lock();
                    record.tried.insert(key, Some(revision));
                    record.acknowledged += 1;
                    drop(record);
                    self.acknowledged_more.notify_all();
                }
                Err(failure) => {
                    self.lock().failures.push((failure, started.elapsed()));
                    member_index += 1;
                    std::thread::sleep(RETRY_DELAY);
                }
            }
        }
    }
}

impl Record {
    /// Checks a member's keys against the record: every acknowledged put was applied exactly once,
    /// at the revision of its response, and no key exists that was never attempted.
    ///
    /// # Panics
    ///
    /// When the check fails.
    #[track_caller]
    pub fn check(&self, member: &str, stored: &[KeyValue]) {
        let mut found: BTreeMap<String, &KeyValue> = BTreeMap::new();
        for kv in stored {
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            assert!(self.tried.contains_key(&key), "{member} has {key}, never written");
            assert_eq!(kv.value, value_of(&key), "{member}: the value of {key}");
            assert_eq!(kv.version, 1, "{member} applied {key} more than once");
            found.insert(key, kv);
        }
        for (key, revision) in &self.tried {
            let Some(revision) = revision else { continue };
            let Some(kv) = found.get(key) else {
                panic!("{member} lost {key}, acknowledged at revision {revision}");
            };
            assert_eq!(kv.mod_revision, *revision, "{member}: the revision of {key}");
        }
    }
}

/// The one value that a key may have.
fn value_of(key: &str) -> String {
    format!("the value of {key}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        let tried = [("k/1", Some(2)), ("k/2", None)];
        let tried = tried.map(|(key, revision)| (key.to_owned(), revision)).into();
        Record { tried, acknowledged: 1, ..Record::default() }
    }

    fn kv(key: &str, revision: i64) -> KeyValue {
        KeyValue {
            key: key.to_owned().into(),
            value: value_of(key).into(),
            mod_revision: revision,
            version: 1,
            ..Default::default()
        }
    }

    #[test]
    fn unacknowledged_puts_are_optional() {
        record().check("m", &[kv("k/1", 2)]);
        record().check("m", &[kv("k/1", 2), kv("k/2", 3)]);
    }

    #[test]
    #[should_panic(expected = "m lost k/1, acknowledged at revision 2")]
    fn a_lost_put_is_noticed() {
        record().check("m", &[kv("k/2", 3)]);
    }

    #[test]
    #[should_panic(expected = "m has k/3, never written")]
    fn a_key_that_was_never_written_is_noticed() {
        record().check("m", &[kv("k/1", 2), kv("k/3", 3)]);
    }

    #[test]
    #[should_panic(expected = "m applied k/1 more than once")]
    fn a_put_that_happened_twice_is_noticed() {
        record().check("m", &[KeyValue { version: 2, ..kv("k/1", 2) }]);
    }

    #[test]
    #[should_panic(expected = "the revision of k/1")]
    fn a_put_at_the_wrong_revision_is_noticed() {
        record().check("m", &[kv("k/1", 3)]);
    }

    #[test]
    #[should_panic(expected = "the value of k/1")]
    fn another_value_is_noticed() {
        record().check("m", &[KeyValue { value: "x".into(), ..kv("k/1", 2) }]);
    }
}
