//! The checksum of the live records.

use etcd_mvcc::{Error, LiveChecksum};

use crate::support::*;

fn finish(mut checksum: LiveChecksum) -> Result<u32, Error> {
    std::iter::repeat_with(|| checksum.step()).find_map(Result::transpose).unwrap()
}

fn checksum(store: &TestStore) -> u32 {
    finish(store.mvcc.live_checksum()).unwrap()
}

/// A store at revision 5, whose last txn has these puts. It is restarted, so that its file is closed.
fn store(past: &str, last: [(&str, &str); 2]) -> TestStore {
    let mut store = TestStore::new();
    store.put("a", past);
    store.put("gone", past);
    store.delete("gone", "");
    store.txn(|txn| last.iter().for_each(|(key, value)| drop(txn.put(put(key, value)).unwrap())));
    store.restarted()
}

#[test]
fn only_the_live_records_count() {
    let expected = checksum(&store("past", [("a", "1"), ("b", "2")]));
    assert_eq!(checksum(&store("other", [("b", "2"), ("a", "1")])), expected);
    for last in [[("a", "1"), ("b", "3")], [("a", "2"), ("b", "1")], [("a", "1"), ("c", "2")]] {
        assert_ne!(checksum(&store("past", last)), expected, "{last:?}");
    }
}

#[test]
fn the_same_change_to_several_keys_changes_it() {
    let mut stores = [(); 2].map(|()| TestStore::new());
    for keys in 1..=64 {
        let checksums = [0, 1].map(|side| {
            stores[side].put(&format!("/shard/{keys:02}"), ["node-a", "node-b"][side]);
            checksum(&stores[side])
        });
        assert_ne!(checksums[0], checksums[1], "{keys} keys");
    }
}

#[test]
fn index_files_and_compactions_do_not_change_it() {
    let value = "v".repeat(70_000);
    let mut store = store("past", [("a", &value), ("b", "")]);
    let expected = checksum(&store);
    etcd_mvcc::write_indexes(&store.storage).unwrap();
    store = store.restarted();
    let scanned = store.storage.internals().summaries().scan(0, |row| {
        assert!(row.summary.len() < 40, "the value was read");
        std::ops::ControlFlow::Continue(())
    });
    scanned.unwrap();
    assert_eq!(checksum(&store), expected);
    store.compact(5).unwrap();
    store.run_compactions();
    assert_eq!(checksum(&store), expected);
}

#[test]
fn it_stays_at_its_revision_until_that_is_compacted() {
    let mut store = store("past", [("a", "1"), ("b", "2")]);
    let expected = checksum(&store);
    let [early, late] = [(); 2].map(|()| store.mvcc.live_checksum());
    store.put("a", "later");
    store.delete("b", "");
    store.compact(5).unwrap();
    store.run_compactions();
    assert_eq!(finish(early).unwrap(), expected);
    store.compact(6).unwrap();
    assert!(matches!(finish(late), Err(Error::Compacted)));
}

#[test]
fn a_damaged_value_gives_no_checksum() {
    let mut store = TestStore::new();
    store.put("a", &"v".repeat(20_000));
    store.storage.flush().unwrap();
    // A lone member keeps the rows of a damaged block.
    store.storage.internals().set_only_copy(true);
    let generation = std::fs::read_dir(store.directory.path()).unwrap().flatten();
    let files = generation.flat_map(|it| std::fs::read_dir(it.path())).flatten().flatten();
    let files = files.filter(|it| it.file_name().to_str().unwrap().starts_with("revisions-0"));
    let file = files.max_by_key(|it| it.metadata().unwrap().len()).unwrap().path();
    let file = std::fs::File::options().write(true).open(file).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"damage", 10_000).unwrap();
    assert!(matches!(finish(store.mvcc.live_checksum()), Err(Error::Damaged { .. })));
}
