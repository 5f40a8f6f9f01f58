//! A snapshot replaces the whole state while there are readers.

use std::sync::atomic::{AtomicBool, Ordering};

use etcd_mvcc::{Error, HistoryLimits, Mvcc};

use crate::support::*;

/// The changes from a revision on, in one line.
fn events_from(mvcc: &Mvcc, from: i64) -> Result<String, Error> {
    let history = mvcc.history(from, &|_| true, HistoryLimits::default())?;
    Ok(show_events(&history.events))
}

/// A store with revisions 2 to `last` of one key, and a finished compaction at `compacted`.
fn source(last: i64, compacted: i64) -> TestStore {
    let mut source = TestStore::new();
    (2..=last).for_each(|revision| assert_eq!(source.put("k", &revision.to_string()), revision));
    source.compact(compacted).unwrap();
    source.run_compactions();
    source
}

fn install(store: &TestStore, source: &TestStore) {
    let copy = store.storage.scratch_directory("received");
    source.storage.checkpoint(&copy).unwrap();
    store.writer.pin_storage();
    store.storage.install(&copy).unwrap();
}

#[test]
fn readers_see_the_old_state_until_the_new_one_is_loaded() {
    let mut store = TestStore::new();
    store.put("k", "2");
    store.put("old", "3");
    install(&store, &source(5, 4));
    assert_eq!((store.mvcc.revision(), store.mvcc.compact_revision()), (3, -1));
    assert_eq!(store.show("\0", "\0", 0), "k=2 old=3 of 2");
    assert_eq!(events_from(&store.mvcc, 2).unwrap(), "2.0:k=2 3.0:old=3");
    let hash = store.mvcc.hash_kv(0).unwrap();
    assert_eq!((hash.hash_revision, hash.compact_revision), (3, -1));

    store.writer.reload_from(&store.storage).unwrap();
    assert_eq!((store.mvcc.revision(), store.mvcc.compact_revision()), (5, 4));
    assert_eq!(store.show("\0", "\0", 0), "k=5 of 1");
    assert!(matches!(events_from(&store.mvcc, 2), Err(Error::Compacted)));
    assert_eq!(events_from(&store.mvcc, 4).unwrap(), "4.0:k=4 5.0:k=5");
    assert_eq!(store.put("k", "6"), 6);
    assert_eq!(store.show("\0", "\0", 0), "k=6 of 1");
}

#[test]
fn a_read_during_a_replacement_is_complete_or_fails_with_compacted() {
    const INSTALLS: i64 = 40;
    let mut store = source(10, 2);
    let (mvcc, is_done) = (store.mvcc.clone(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| {
            let (mut complete, mut compacted) = (0, 0);
            while !is_done.load(Ordering::Acquire) {
                let (from, newest) = (mvcc.compact_revision(), mvcc.revision());
                match events_from(&mvcc, from) {
                    Ok(events) => {
                        complete += 1;
                        let wanted: Vec<_> =
                            (from..=newest).map(|at| format!("{at}.0:k={at}")).collect();
                        assert!(events.starts_with(&wanted.join(" ")), "from {from}: {events}");
                    }
                    Err(Error::Compacted) => compacted += 1,
                    Err(error) => panic!("from {from}: {error}"),
                }
                let found = mvcc.range(&all()).unwrap();
                assert_eq!(found.kvs.len(), 1, "at {}", found.revision);
                assert_eq!(decode(&found.kvs[0]).mod_revision, found.revision);
            }
            (complete, compacted)
        });
        for round in 1..=INSTALLS {
            install(&store, &source(10 + round * 5, round * 5));
            store.writer.reload_from(&store.storage).unwrap();
        }
        is_done.store(true, Ordering::Release);
        let (complete, _) = reading.join().unwrap();
        assert!(complete > 0, "nothing was read");
    });
}
