//! Tests the writer and the reader together.

use std::ops::ControlFlow;

use bytes::Bytes;
use etcd_proto::backuppb::Point;
use etcd_storage::{Batch, Storage, StorageOptions, Table};

use crate::rows::put_key;
use crate::writer::{MAX_BYTES, next_max_bytes};
use crate::{Cursor, Journal, JournalWriter, ReadEnd, Relation};

struct State {
    writer: JournalWriter,
    journal: Journal,
    point: Point,
    _directory: tempfile::TempDir,
}

impl State {
    fn new() -> State {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::open(directory.path(), StorageOptions::default()).unwrap();
        let mut writer = JournalWriter::new(storage);
        State { journal: writer.enable(), writer, point: Point::default(), _directory: directory }
    }

    fn restart(&mut self) {
        self.writer = JournalWriter::new(self.journal.storage.clone());
        self.journal = self.writer.enable();
    }

    /// Applies an entry that puts `keys` keys, and a lease unless its row is empty.
    fn apply(&mut self, keys: i64, lease: &[u8]) -> Point {
        let (mut batch, point) = (Batch::new(), &mut self.point);
        self.writer.begin_batch(&mut batch, || Point { tag: 0, ..*point });
        (point.index, point.tag) = (point.index + 1, point.tag + 7);
        point.revision += keys.signum();
        (0..keys).for_each(|sub| batch.put(Table::Key, &put_key(point.revision, sub), b"\n\x01k"));
        if !lease.is_empty() {
            batch.put(Table::Lease, b"lease", lease);
        }
        self.writer.end_command(&batch, point.revision, Bytes::new);
        self.writer.end_entry(&mut batch, *point);
        self.writer.end_batch(&mut batch);
        self.journal.storage.commit(batch).unwrap();
        *point
    }

    /// Reads one record in each call.
    fn read_after(&self, point: Point) -> String {
        let (mut cursor, mut text) = (Cursor::new(point, 0), String::new());
        loop {
            let end = self.journal.read(&mut cursor, |it, _| {
                let mark = if it.ends_command { ";" } else { "" };
                text += &format!("{}@{}{mark} ", it.key.escape_ascii(), it.revision);
                ControlFlow::Break(())
            });
            match end.unwrap() {
                ReadEnd::Full => {}
                end => return format!("{text}{end:?}"),
            }
        }
    }
}

#[test]
fn a_read_resumes_within_a_command_and_after_a_restart() {
    let mut state = State::new();
    state.apply(2, b"x");
    state.restart();
    state.apply(0, b"");
    state.restart();
    state.apply(1, b"");
    assert_eq!(state.read_after(Point::default()), "k@1 k@1 lease@1; k@2; CaughtUp");
}

#[test]
fn entries_that_an_earlier_release_has_applied_are_a_gap() {
    let mut state = State::new();
    let archived = state.apply(1, b"");
    state.point.index += 1;
    state.restart();
    state.apply(1, b"");
    assert_eq!(state.read_after(archived), "Gap");
    assert_eq!(state.journal.relate(archived).unwrap(), Relation::Before);
}

#[test]
fn compacted_revisions_are_read_until_they_are_released() {
    let mut state = State::new();
    state.apply(2, b"");
    state.writer.pin(0..=1);
    let mut compaction = Batch::new();
    compaction.delete(Table::Key, &put_key(1, 1));
    state.journal.storage.commit(compaction).unwrap();
    state.journal.storage.compact().unwrap();
    state.apply(1, b"");
    assert_eq!(state.read_after(Point::default()), "k@1 k@1; k@2; CaughtUp");
    state.journal.release(1);
    assert_eq!(state.read_after(Point::default()), "k@1 Gap");
}

#[test]
fn the_oldest_entries_are_trimmed() {
    let (mut state, row) = (State::new(), vec![0; MAX_BYTES as usize / 16]);
    let points: Vec<_> = (0..18).map(|_| state.apply(0, &row)).collect();
    assert_eq!(state.read_after(points[0]), "Gap");
    assert_eq!(state.read_after(points[4]), "lease@0; ".repeat(13) + "CaughtUp");
}

#[test]
fn the_limit_grows_with_the_state_at_once_and_falls_slowly() {
    assert_eq!(next_max_bytes(MAX_BYTES, 100 << 20), MAX_BYTES);
    assert_eq!(next_max_bytes(MAX_BYTES, 32 << 30), 1 << 30);
    assert_eq!(next_max_bytes(1 << 30, 0), (1 << 30) - (128 << 10));
}

#[test]
fn a_point_of_another_past_has_diverged() {
    let mut state = State::new();
    let [put, idle, last] = [1, 0, 1].map(|keys| state.apply(keys, b""));
    for (point, expected) in [
        (put, Relation::Within),
        (Point { tag: 0, ..idle }, Relation::Within),
        (idle, Relation::Diverged),
        (Point { tag: 1, ..put }, Relation::Diverged),
        (Point { revision: 9, ..put }, Relation::Diverged),
        (Point { index: 4, tag: 0, ..last }, Relation::Diverged),
    ] {
        assert_eq!(state.journal.relate(point).unwrap(), expected, "{point:?}");
    }
}
