//! Power failures: any sector that was written since the last sync may be lost. The log must hold
//! everything that was reported as written, and be in a state that a reader could have seen before.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_storage::{Log, LogOperation, LogOptions};

use crate::log::files;

/// The unit that a disk writes atomically.
const SECTOR: usize = 512;
const CRASHES: u64 = 40;
/// The mark that counts the submissions.
const COUNT: &str = "count";

/// A pseudo-random generator, which gives the same numbers in each run.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)) >> 7) % bound
    }
}

/// What the log must hold.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Model {
    entries: BTreeMap<u64, Bytes>,
    count: u64,
}

impl Model {
    /// Chooses the next submission, and applies it to the model.
    fn advance(&mut self, random: &mut Random) -> Vec<LogOperation> {
        self.count += 1;
        let value = Bytes::copy_from_slice(&self.count.to_le_bytes());
        let mut operations = vec![LogOperation::Mark { name: COUNT, value }];
        let end = self.entries.last_key_value().map_or(self.count, |(last, _)| last + 1);
        match random.below(12) {
            0 if !self.entries.is_empty() => {
                let from = end - random.below(3.min(self.entries.len() as u64));
                self.entries.split_off(&from);
                operations.push(LogOperation::TruncateFrom(from));
            }
            1 => {
                let upto = end - 1 - random.below(4).min(end - 1);
                self.entries = self.entries.split_off(&(upto + 1));
                operations.push(LogOperation::PurgeThrough(upto));
            }
            _ => {
                let records = (0..=random.below(3)).map(|_| record(random)).collect::<Vec<_>>();
                self.entries.extend((end..).zip(records.clone()));
                operations.push(LogOperation::Append { first_index: end, records });
            }
        }
        operations
    }

    /// The contents of a log.
    fn of(log: &Log) -> Model {
        let indexes = log.indexes();
        let entries = indexes.clone().zip(log.read(indexes).expect("readable")).collect();
        Model { entries, count: count(log) }
    }
}

fn count(log: &Log) -> u64 {
    log.mark(COUNT).map_or(0, |value| u64::from_le_bytes((&value[..]).try_into().expect("8 bytes")))
}

/// Mostly short records, and some that soon fill a segment.
fn record(random: &mut Random) -> Bytes {
    let len = match random.below(10) {
        0 => 2_000_000 + random.below(3_000_000),
        1 | 2 => random.below(20_000),
        _ => random.below(700),
    };
    let first = random.below(251);
    (first..first + len).map(|number| (number % 251) as u8).collect()
}

/// The files of a directory.
type Image = BTreeMap<String, Vec<u8>>;

fn image(directory: &Path) -> Image {
    let files = std::fs::read_dir(directory).expect("readable").map(|file| file.expect("readable"));
    let read = |path: &Path| std::fs::read(path).expect("readable");
    files.map(|file| (file.file_name().into_string().expect("text"), read(&file.path()))).collect()
}

/// The writer removes only a few purged segments between two writes.
fn wait_for_removals(log: &Log, directory: &Path) {
    let deadline = Instant::now() + Duration::from_secs(180);
    while files(directory, "segment").len() > log.segments() {
        assert!(Instant::now() < deadline, "purged segments stay on disk");
        std::thread::yield_now();
    }
}

/// The files after a power failure at some time between the two images.
fn crashed(before: &Image, after: &Image, random: &mut Random) -> Image {
    let mut surviving = Image::new();
    let has_new_segment = after.keys().any(|name| !before.contains_key(name));
    // A segment is created only after the one before it is synced.
    let keeps_new_segment = has_new_segment && random.below(2) == 0;
    let last = after.keys().rfind(|name| name.ends_with("segment")).cloned();
    for (name, bytes) in after {
        let is_synced = keeps_new_segment && Some(name) != last.as_ref();
        let old = match before.get(name) {
            Some(old) => &old[..],
            None if keeps_new_segment => &[],
            None => continue,
        };
        if is_synced {
            surviving.insert(name.clone(), bytes.clone());
            continue;
        }
        let mut torn = old.to_vec();
        torn.resize(bytes.len().max(old.len()), 0);
        let chance = random.below(5);
        for (index, sector) in bytes.chunks(SECTOR).enumerate() {
            let range = index * SECTOR..index * SECTOR + sector.len();
            if torn[range.clone()] != *sector && random.below(4) < chance {
                torn[range].copy_from_slice(sector);
            }
        }
        surviving.insert(name.clone(), torn);
    }
    surviving
}

#[test]
fn reported_writes_survive_power_failures_and_no_other_state_appears() {
    let mut random = Random(1);
    let mut model = Model::default();
    let mut image_before = Image::new();
    let mut dropped = 0;
    for crash in 0..CRASHES {
        let directory = tempfile::tempdir().expect("a directory");
        for (name, bytes) in &image_before {
            std::fs::write(directory.path().join(name), bytes).expect("written");
        }
        let log = Log::open(directory.path(), &LogOptions::default()).expect("a log");
        assert_eq!(Model::of(&log), model, "crash {crash}");
        let (done, written) = mpsc::channel();
        for _ in 0..random.below(40) {
            let done = done.clone();
            let callback = Box::new(move |result| done.send(result).expect("the test waits"));
            log.submit(model.advance(&mut random), Some(callback));
            written.recv().expect("the callback runs").expect("written");
        }
        // The writer chooses the purged segments after the callback. The next callback proves that
        // it has done so.
        let callback = Box::new(move |result| done.send(result).expect("the test waits"));
        log.submit(Vec::new(), Some(callback));
        written.recv().expect("the callback runs").expect("written");
        wait_for_removals(&log, directory.path());
        let synced = image(directory.path());
        let mut states = vec![model.clone()];
        for _ in 0..random.below(6) {
            let mut operations = model.advance(&mut random);
            // Purges and truncations are synced even without a callback.
            let removes = |one: &LogOperation| {
                matches!(one, LogOperation::PurgeThrough(_) | LogOperation::TruncateFrom(_))
            };
            while operations.iter().any(removes) {
                model = states.last().expect("the first").clone();
                operations = model.advance(&mut random);
            }
            log.submit(operations, None);
            while count(&log) < model.count {
                std::thread::yield_now();
            }
            states.push(model.clone());
        }
        image_before = crashed(&synced, &image(directory.path()), &mut random);
        drop(log);
        let after_crash = tempfile::tempdir().expect("a directory");
        for (name, bytes) in &image_before {
            std::fs::write(after_crash.path().join(name), bytes).expect("written");
        }
        let log = Log::open(after_crash.path(), &LogOptions::default())
            .unwrap_or_else(|error| panic!("crash {crash}: {error}"));
        model = Model::of(&log);
        drop(log);
        let state_index = states.iter().position(|state| *state == model);
        let state_index =
            state_index.unwrap_or_else(|| panic!("crash {crash}: the log never had this state"));
        dropped += states.len() - 1 - state_index;
        image_before = image(after_crash.path());
    }
    assert!(dropped > 0, "no crash lost an unsynced write");
}
