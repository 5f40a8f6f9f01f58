//! Tests the table of revisions against a model: deletions, flushes, crashes, checkpoints, damage.

mod flushes;

use std::collections::BTreeMap;
use std::fs;
use std::ops::{Bound, ControlFlow};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use etcd_storage::{Batch, Error, Seek, Storage, StorageOptions, Table};

/// About the length of a full revision file.
const FILE: u64 = 32 << 20;

type Rows = BTreeMap<Vec<u8>, Bytes>;

/// A pseudo-random generator, which gives the same numbers in each run.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)) >> 7) % bound
    }
}

fn open(path: &Path) -> Result<Storage, Error> {
    Storage::open(path, StorageOptions::default()).inspect(Storage::skip_flush_at_drop)
}

fn key(number: u64) -> Vec<u8> {
    [&number.to_be_bytes()[..], b"_", &0_u64.to_be_bytes()].concat()
}

/// The value of a row, made of its number. Some are long, and some take about a whole block.
fn value(number: u64) -> Bytes {
    let len = match number % 97 {
        0 => 300_000,
        1..10 => 5000,
        some @ 10..25 => BLOCK - OVERHEAD + some - 20,
        rest => 8 + rest,
    };
    value_of(number, len)
}

/// The approximate length of a block.
const BLOCK: u64 = 4 << 10;
/// The length of a row without its value.
const OVERHEAD: u64 = 5 + 17;

fn value_of(number: u64, len: u64) -> Bytes {
    let len = usize::try_from(len).expect("fits usize");
    Bytes::from(number.to_le_bytes().repeat(len.div_ceil(8))).slice(..len)
}

/// A state, and the model of its contents.
struct TestStore {
    directory: tempfile::TempDir,
    storage: Option<Storage>,
    rows: Rows,
    next: u64,
    /// The model at the last flush.
    flushed: (Rows, u64),
}

impl TestStore {
    fn new() -> TestStore {
        let directory = tempfile::tempdir().expect("a directory");
        let storage = Some(open(&directory.path().join("state")).expect("a state"));
        TestStore { directory, storage, rows: Rows::new(), next: 2, flushed: (Rows::new(), 2) }
    }

    fn storage(&self) -> &Storage {
        self.storage.as_ref().expect("it is open")
    }

    fn put(&mut self, count: u64) {
        self.put_values(count, value);
    }

    fn put_values(&mut self, count: u64, value: impl Fn(u64) -> Bytes) {
        let mut batch = Batch::new();
        for number in self.next..self.next + count {
            batch.put(Table::Key, &key(number), &value(number));
            self.rows.insert(key(number), value(number));
        }
        self.next += count;
        batch.put(Table::Meta, b"next", &self.next.to_be_bytes());
        self.storage().commit(batch).expect("written");
    }

    /// Deletes each row for which `is_chosen` returns true.
    fn delete(&mut self, mut is_chosen: impl FnMut(&[u8]) -> bool) {
        let mut batch = Batch::new();
        self.rows.retain(|key, _| {
            let is_chosen = is_chosen(key);
            if is_chosen {
                batch.delete(Table::Key, key);
            }
            !is_chosen
        });
        self.storage().commit(batch).expect("written");
    }

    fn flush(&mut self) {
        self.storage().flush().expect("flushed");
        self.flushed = (self.rows.clone(), self.next);
    }

    fn state(&self) -> PathBuf {
        self.directory.path().join("state")
    }

    /// Stops without a flush, and starts again.
    fn crash(&mut self) {
        drop(self.storage.take());
        self.storage = Some(open(&self.state()).expect("the state is intact"));
        (self.rows, self.next) = self.flushed.clone();
    }

    /// Compares everything that can be read with the model.
    fn check(&self, random: &mut Random) {
        let storage = self.storage();
        let mut found = Vec::new();
        let everything = storage.scan(Table::Key, &[]..&[], |key, value| {
            found.push((key.to_vec(), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        });
        everything.expect("readable");
        assert!(found.iter().map(|(key, value)| (key, value)).eq(&self.rows), "the rows differ");
        let last = storage.last(Table::Key).expect("readable");
        let last = last.map(|(key, value)| (key.to_vec(), value));
        let expected = self.rows.last_key_value();
        assert!(last.as_ref().map(|(key, value)| (key, value)) == expected, "the last row");
        let next = storage.get(Table::Meta, b"next").expect("readable");
        let next =
            next.map_or(2, |next| u64::from_be_bytes(next[..].try_into().expect("a number")));
        assert_eq!(next, self.next);
        let wanted: Vec<_> = (0..50).map(|_| key(random.below(self.next + 2))).collect();
        let found = storage.internals().get_many(Table::Key, wanted.iter().map(|key| &key[..]));
        for (key, found) in wanted.iter().zip(found.expect("readable")) {
            assert!(found.as_ref() == self.rows.get(key), "row {key:?}");
            let found = storage.get(Table::Key, key).expect("readable");
            assert!(found.as_ref() == self.rows.get(key), "row {key:?}");
        }
        for _ in 0..5 {
            self.check_seeks(random);
        }
    }

    /// Scans a range, and seeks ahead now and then.
    fn check_seeks(&self, random: &mut Random) {
        let [start, end] = [0, 0].map(|_| key(random.below(self.next + 2)));
        let (start, end) = if start < end { (start, end) } else { (end, start) };
        let mut expected =
            self.rows.range((Bound::Included(start.clone()), Bound::Excluded(end.clone())));
        let mut rows = Vec::new();
        let scanned =
            self.storage().internals().scan_with_seeks(Table::Key, &start..&end, |key, value| {
                rows.push((key.to_vec(), value.to_vec()));
                let number = u64::from_be_bytes(*key.first_chunk().expect("a number"));
                match random.below(20) {
                    0 => Seek::End,
                    1 => {
                        let to = self::key(number + 1 + random.below(300));
                        Seek::To(to)
                    }
                    _ => Seek::Next,
                }
            });
        scanned.expect("readable");
        // Which rows were skipped depends on the seeks. But none may be repeated, wrong, or outside
        // the range.
        for (key, value) in &rows {
            let row = expected.find(|(expected, _)| *expected >= key);
            assert!(row.is_some_and(|row| (row.0, &row.1[..]) == (key, &value[..])), "row {key:?}");
        }
    }
}

#[test]
fn rows_match_the_model_after_any_sequence_of_operations() {
    let (mut store, mut random) = (TestStore::new(), Random(1));
    for step in 0..400 {
        match random.below(20) {
            0 => store.flush(),
            1 => store.crash(),
            2 => {
                let (part, of) = (random.below(9), 1 + random.below(9));
                store.delete(|key| u64::from(key[7]) % of == part);
            }
            3 => {
                let upto = key(random.below(store.next + 1));
                store.delete(|key| key < &upto[..]);
            }
            4 => {
                store.storage().compact().expect("compacted");
                store.flushed = (store.rows.clone(), store.next);
            }
            5 => {
                let copy = store.storage().scratch_directory("copy");
                store.storage().checkpoint(&copy).expect("copied");
                store.flushed = (store.rows.clone(), store.next);
                store.put(5);
                store.storage().install(&copy).expect("installed");
                (store.rows, store.next) = store.flushed.clone();
            }
            some => store.put(1 + random.below(1 << (some % 10))),
        }
        if step % 5 == 0 {
            store.check(&mut random);
        }
    }
    store.check(&mut random);
}

#[test]
fn rows_of_about_a_block_survive_a_rewrite() {
    for len in BLOCK - OVERHEAD - 12..BLOCK - OVERHEAD + 3 {
        let mut store = TestStore::new();
        for _ in 0..3 {
            store.put_values(300, |number| value_of(number, len));
            store.put_values(1, |number| value_of(number, len));
        }
        store.delete(|key| key[6..8] == [0, 7]);
        store.storage().compact().expect("compacted");
        store.check(&mut Random(len));
    }
}

/// A state with a nearly full revision file.
fn almost_full(value: impl Fn(u64) -> Bytes + Copy) -> TestStore {
    let mut store = TestStore::new();
    while store.storage().sizes().total < FILE - 40_000 {
        let len = value(store.next).len() as u64 + OVERHEAD;
        let room = FILE - store.storage().sizes().total;
        store.put_values((room / len * 9 / 10).max(1), value);
    }
    assert!(
        store.storage().sizes().total < FILE && store.storage().internals().revision_files() == 1
    );
    store
}

#[test]
fn every_row_is_found_at_once_when_a_file_is_closed() {
    for len in [BLOCK - OVERHEAD - 5, BLOCK - OVERHEAD - 1, 300, 5000] {
        let value = |number| value_of(number, len);
        let mut store = almost_full(value);
        while store.storage().internals().revision_files() < 2 {
            store.put_values(1, value);
            let last = store.storage().last(Table::Key).expect("readable");
            assert_eq!(last.map(|(key, _)| key).as_deref(), Some(&key(store.next - 1)[..]));
        }
        store.check(&mut Random(len));
        store.flush();
        store.crash();
        store.check(&mut Random(len));
    }
}

#[test]
fn buffered_rows_stay_deleted_when_a_flush_closes_the_file() {
    let small = |number| value_of(number, 500);
    let mut store = almost_full(small);
    let on_disk = |store: &TestStore| revision_files(&store.state()).into_values().sum::<u64>();
    while on_disk(&store) < FILE - 2000 {
        store.put_values(1, small);
        store.flush();
    }
    store.put_values(1, |number| value_of(number, 2500));
    store.flush();
    assert!(on_disk(&store) >= FILE && store.storage().internals().revision_files() == 1);
    let first = key(store.next);
    store.put_values(5, small);
    store.delete(|key| *key >= first[..]);
    store.put_values(20, small);
    store.check(&mut Random(1));
    store.flush();
    store.crash();
    store.check(&mut Random(2));
    store.delete(|key| *key >= first[..]);
    store.storage().compact().expect("compacted");
    store.check(&mut Random(3));
}

/// Copies the files as a power failure may leave them: unsynced bytes of revisions are lost or
/// wrong.
fn copy_synced(from: &Path, to: &Path, synced: &BTreeMap<String, u64>, random: &mut Random) {
    fs::create_dir(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().and_then(|name| name.to_str()).expect("a name").to_owned();
        let to = to.join(&name);
        if path.is_dir() {
            copy_synced(&path, &to, synced, random);
            continue;
        }
        let mut bytes = fs::read(&path).expect("readable");
        if name.starts_with("revisions-") {
            let kept =
                usize::try_from(synced.get(&name).copied().unwrap_or(0)).expect("fits usize");
            match random.below(3) {
                0 => bytes.truncate(kept),
                1 => bytes[kept..].fill(0),
                _ => bytes[kept..].iter_mut().for_each(|byte| *byte ^= 0x55),
            }
            if kept == 0 && random.below(2) == 0 {
                continue;
            }
        }
        fs::write(to, bytes).expect("written");
    }
}

fn revision_files(state: &Path) -> BTreeMap<String, u64> {
    let generations = fs::read_dir(state).expect("a directory").flatten();
    let generations = generations.filter(|entry| entry.path().is_dir());
    let files = generations.flat_map(|entry| fs::read_dir(entry.path()).expect("a directory"));
    let files = files.flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let len = entry.metadata().ok()?.len();
        name.starts_with("revisions-").then_some((name, len))
    });
    files.collect()
}

#[test]
fn a_power_failure_takes_all_tables_back_to_the_last_flush() {
    let (mut store, mut random) = (TestStore::new(), Random(7));
    for round in 0..30 {
        store.put(1 + random.below(900));
        if random.below(2) == 0 {
            store.delete(|key| key[7] % 3 == 0);
        }
        store.flush();
        let synced = revision_files(&store.state());
        store.put(1 + random.below(900));
        store.delete(|key| random.below(3) == 0 && key[7] % 2 == 0);
        let copy = store.directory.path().join(format!("copy-{round}"));
        copy_synced(&store.state(), &copy, &synced, &mut random);
        let (rows, next) = store.flushed.clone();
        let mut crashed = TestStore {
            directory: tempfile::tempdir().expect("a directory"),
            storage: Some(open(&copy).expect("the state is intact")),
            flushed: (rows.clone(), next),
            rows,
            next,
        };
        crashed.check(&mut random);
        crashed.put(100);
        crashed.check(&mut random);
        drop(crashed);
        fs::remove_dir_all(copy).expect("removed");
    }
}

#[test]
fn space_is_reclaimed_when_half_of_a_file_is_deleted_and_small_files_are_joined() {
    let mut store = TestStore::new();
    while store.storage().sizes().total < 3 * FILE {
        store.put(500);
    }
    store.flush();
    assert!(store.storage().internals().revision_files() >= 3);
    store.delete(|key| key[7] % 10 != 0);
    store.flush();
    let sizes = store.storage().sizes();
    // The active file is not rewritten.
    assert!(sizes.total < FILE + FILE / 2, "{sizes:?}");
    assert!(store.storage().internals().revision_files() <= 2);
    let disk: u64 = revision_files(&store.state()).values().sum();
    assert!(disk < FILE + FILE / 2, "{disk} bytes are on disk");
    store.storage().compact().expect("compacted");
    let sizes = store.storage().sizes();
    assert!(sizes.total < FILE / 2 && sizes.in_use <= sizes.total, "{sizes:?}");
    for _ in 0..20 {
        store.crash();
        store.put(1);
        store.flush();
    }
    store.delete(|key| key[7] == 10);
    assert!(store.storage().internals().revision_files() <= 2, "small neighbours are joined");
    store.check(&mut Random(3));
    store.delete(|_| true);
    assert_eq!(store.storage().internals().revision_files(), 0);
    // Without rows there is no greatest key that the next one must exceed.
    store.next = 2;
    store.put(3);
    store.check(&mut Random(4));
}

#[test]
fn readers_see_every_live_row_during_puts_deletions_and_rewrites() {
    const KEPT: u64 = 16;
    let mut store = TestStore::new();
    store.put(2000);
    let (storage, newest, is_done) =
        (store.storage().clone(), AtomicU64::new(store.next - 1), AtomicBool::new(false));
    std::thread::scope(|scope| {
        for seed in 0..2 {
            let (storage, newest, is_done) = (&storage, &newest, &is_done);
            scope.spawn(move || {
                let mut random = Random(seed);
                while !is_done.load(Ordering::Relaxed) {
                    let number =
                        random.below(newest.load(Ordering::Acquire) - KEPT) / KEPT * KEPT + KEPT;
                    let row = storage.get(Table::Key, &key(number)).expect("readable");
                    assert!(row == Some(value(number)), "row {number}");
                    let mut next = number;
                    let scanned = storage.scan(Table::Key, &key(number)..&[], |found, bytes| {
                        let found = u64::from_be_bytes(*found.first_chunk().expect("a number"));
                        assert!(found <= next, "row {next} is missing");
                        assert!(bytes == value(found), "row {found}");
                        next += if found == next { KEPT } else { 0 };
                        if next < number + 40 * KEPT {
                            ControlFlow::Continue(())
                        } else {
                            ControlFlow::Break(())
                        }
                    });
                    scanned.expect("readable");
                }
            });
        }
        for round in 0..60 {
            store.put(400);
            newest.store(store.next - 1, Ordering::Release);
            store.delete(|key| u64::from(key[7]) % KEPT != 0);
            if round % 10 == 9 {
                store.storage().compact().expect("compacted");
            }
        }
        is_done.store(true, Ordering::Relaxed);
    });
    store.check(&mut Random(5));
}

#[test]
fn a_key_that_is_not_the_greatest_is_rejected() {
    let mut store = TestStore::new();
    store.put(3);
    for number in [2, 4] {
        let mut batch = Batch::new();
        batch.put(Table::Key, &key(number), b"again");
        let refused = store.storage().commit(batch);
        assert!(matches!(refused, Err(Error::Io { .. })), "{refused:?}");
    }
    store.check(&mut Random(1));
}

#[test]
fn damage_is_reported_with_the_path_and_changes_nothing() {
    let mut store = TestStore::new();
    store.put(300);
    store.flush();
    drop(store.storage.take());
    let files = revision_files(&store.state());
    let (name, len) = files.first_key_value().expect("a file");
    let path = store.state().join("00000001").join(name);
    let original = fs::read(&path).expect("readable");
    let check_reported = |what: &str| {
        let opened = open(&store.state());
        let read = opened.and_then(|storage| {
            storage.scan(Table::Key, &[]..&[], |_, _| ControlFlow::Continue(()))
        });
        let Err(Error::Damaged { path: file, .. }) = read else { panic!("{what}: {read:?}") };
        assert_eq!(Path::new(&file), path, "{what}");
    };
    let mut random = Random(2);
    for _ in 0..40 {
        let at = random.below(*len);
        let mut flipped = original.clone();
        flipped[usize::try_from(at).expect("fits usize")] ^= 1 << random.below(8);
        fs::write(&path, &flipped).expect("written");
        check_reported(&format!("byte {at} is corrupted"));
        assert_eq!(fs::read(&path).expect("readable"), flipped, "nothing was changed");
    }
    fs::write(&path, &original[..original.len() - 1]).expect("written");
    check_reported("the last byte is missing");
    fs::remove_file(&path).expect("removed");
    check_reported("the file is missing");
    fs::write(&path, &original).expect("written");
    store.storage = Some(open(&store.state()).expect("the state is intact again"));
    store.check(&mut random);
}

#[test]
fn lookups_in_two_states_do_not_share_blocks() {
    let mut stores = [TestStore::new(), TestStore::new()];
    for (offset, store) in stores.iter_mut().enumerate() {
        store.next += 5 * offset as u64;
        store.put(300);
        store.flush();
    }
    let [one, other] = &stores;
    for rows in one.rows.iter().zip(&other.rows) {
        for (store, (key, value)) in [(one, rows.0), (other, rows.1)] {
            let found = store.storage().get(Table::Key, key).expect("readable");
            assert!(found.as_ref() == Some(value), "row {key:?}");
        }
    }
}

#[test]
fn checkpoints_made_during_puts_and_deletions_are_consistent() {
    const COPIES: u32 = 40;
    let mut store = TestStore::new();
    store.put(2000);
    let (storage, is_done) = (store.storage().clone(), AtomicBool::new(false));
    let copies = tempfile::tempdir_in(store.directory.path()).expect("a directory");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in 0..COPIES {
                let copy = copies.path().join(format!("{round}"));
                fs::create_dir(&copy).expect("a directory");
                fs::write(copy.join("generation"), "1\n").expect("written");
                storage.checkpoint(&copy.join("00000001")).expect("copied");
            }
            is_done.store(true, Ordering::Relaxed);
        });
        while !is_done.load(Ordering::Relaxed) {
            store.put(20);
            // One batch deletes all but the newest thousand rows, and records which are left.
            let from = store.next.saturating_sub(1000).max(2);
            let mut batch = Batch::new();
            batch.delete_range(Table::Key, &[]..&key(from));
            batch.put(Table::Meta, b"from", &from.to_be_bytes());
            store.storage().commit(batch).expect("written");
        }
    });
    for round in 0..COPIES {
        let copy = open(&copies.path().join(format!("{round}"))).expect("the state is intact");
        let number = |name: &[u8]| {
            let value = copy.get(Table::Meta, name).expect("readable");
            value.map_or(2, |value| u64::from_be_bytes(value[..].try_into().expect("a number")))
        };
        let (from, next) = (number(b"from"), number(b"next"));
        let mut expected = from..next;
        let scanned = copy.scan(Table::Key, &[]..&[], |row, bytes| {
            let wanted = expected.next().expect("no extra row");
            assert!(row == key(wanted) && bytes == value(wanted), "row {wanted} of copy {round}");
            ControlFlow::Continue(())
        });
        scanned.expect("readable");
        assert!(expected.is_empty(), "{expected:?} are missing in copy {round}");
    }
}
