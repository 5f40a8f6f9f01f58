//! Tests of the notifications of a watch stream.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_budget::{Budget, Pool};
use etcd_mvcc::{CompactorOptions, KeyRange};
use futures_util::FutureExt as _;

use crate::harness::{Harness, interest, next};
use crate::stream_queue::{QUEUE_BYTES, QUEUE_ITEMS};
use crate::{Error, Filter, Interest, Notification, WatchStream};

/// Asserts that no notification is ready.
fn assert_pending(stream: &mut WatchStream) {
    if let Some(received) = stream.next().now_or_never() {
        panic!("{received:?}");
    }
}

/// The previous values of the changes in the stream's next notification.
async fn previous(stream: &mut WatchStream, harness: &Harness) -> Vec<Option<Bytes>> {
    let crate::Notification::Changed(changed) = stream.next().await.expect("a readable store")
    else {
        panic!("there are changes");
    };
    let previous = changed.iter().map(|change| change.previous(&harness.mvcc));
    previous.map(|kv| kv.map(|kv| kv.value)).collect()
}

#[tokio::test]
async fn changes_come_one_revision_at_a_time_as_they_happen() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("b", "", 0)).expect("a watcher");
    stream.watch(0, interest("a", "c", 0)).expect("a watcher");
    assert_pending(&mut stream);
    harness.put("b", "1");
    harness.put("c", "1");
    harness.delete("a");
    let steps = vec![("a".into(), Some("1".into())), ("b".into(), None), ("z".into(), None)];
    harness.batch(vec![steps, vec![("a".into(), None)]], |_| {});
    let mut received = [next(&mut stream).await, next(&mut stream).await];
    received.sort();
    assert_eq!(received, ["0@2: 2:b+", "1@2: 2:b+"]);
    let mut received = [next(&mut stream).await, next(&mut stream).await];
    received.sort();
    assert_eq!(received, ["0@4: 4:b-", "1@4: 4:a+ 4:b-"]);
    assert_eq!(next(&mut stream).await, "1@5: 5:a-");
    assert_pending(&mut stream);
}

/// A stream whose client does not read must not hold a permit for reading history.
#[tokio::test]
async fn unpolled_streams_do_not_block_history_reads_of_others() {
    let mut harness = Harness::new();
    harness.put("a", "1");
    let mut unpolled: Vec<WatchStream> = (0..12).map(|_| harness.hub.stream()).collect();
    for stream in &mut unpolled {
        stream.watch(0, interest("a", "", 1)).expect("a watcher");
        assert_pending(stream);
    }
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 1)).expect("a watcher");
    let received = tokio::time::timeout(Duration::from_secs(10), next(&mut stream)).await;
    assert_eq!(received.expect("the read gets a permit"), "0@2: 2:a+");
}

#[tokio::test]
async fn history_comes_in_one_notification_before_new_events() {
    let mut harness = Harness::new();
    for value in ["1", "2", "3"] {
        harness.put("a", value);
    }
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 3)).expect("a watcher");
    assert_eq!(next(&mut stream).await, "0@4: 3:a+ 4:a+");
    harness.put("a", "4");
    assert_eq!(next(&mut stream).await, "0@5: 5:a+");
    // Revisions that the hub still caches are delivered without reading storage.
    harness.put("a", "5");
    harness.put("b", "5");
    stream.watch(0, interest("a", "c", 5)).expect("a watcher");
    assert_eq!(
        stream
            .next()
            .now_or_never()
            .map(|received| crate::harness::describe(received.expect("a notification"))),
        Some("1@7: 5:a+ 6:a+ 7:b+".to_owned())
    );
    assert_eq!(next(&mut stream).await, "0@6: 6:a+");
    assert_pending(&mut stream);
}

/// The revision of each notification, and that of its last change, up to the store's revision.
async fn batches(stream: &mut WatchStream, harness: &Harness) -> Vec<(i64, i64)> {
    let mut batches: Vec<(i64, i64)> = Vec::new();
    while batches.last().is_none_or(|(_, last)| *last < harness.mvcc.revision()) {
        let Ok(Notification::Changed(changed)) = stream.next().await else { panic!("changes") };
        batches.push((changed.revision, changed.iter().last().expect("a change").kv.mod_revision));
    }
    batches
}

#[tokio::test]
async fn history_is_split_by_size_and_each_part_has_the_last_revision_that_it_covers() {
    for (puts, bytes, count) in [(2500, 0, 1), (10_000, 0, 3), (300, 10_000, 3)] {
        for is_cached in [false, true] {
            let mut harness = Harness::new();
            let _keeps_changes = is_cached.then(|| harness.hub.stream());
            let value = Bytes::from(vec![7; bytes]);
            let put = |number| vec![(Bytes::from(format!("k{number}")), Some(value.clone()))];
            harness.batch((0..puts).map(put).collect(), |_| {});
            let mut stream = harness.hub.stream();
            stream.watch(0, interest("k", "l", 2)).expect("a watcher");
            let batches = batches(&mut stream, &harness).await;
            assert_eq!(batches.len(), count, "{batches:?}");
            assert!(batches.iter().all(|(covered, last)| covered == last), "{batches:?}");
            assert_pending(&mut stream);
        }
    }
}

#[tokio::test]
async fn a_notification_does_not_cover_what_was_written_after_its_read() {
    let mut harness = Harness::new();
    harness.put("a", "1");
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 1)).expect("a watcher");
    assert!(stream.next_ready().is_none());
    let read = stream.reading.as_mut().expect("a read of the storage").await;
    harness.put("a", "2");
    stream.finish_read(read).expect("a readable store");
    assert_eq!(next(&mut stream).await, "0@2: 2:a+");
    assert_eq!(next(&mut stream).await, "0@3: 3:a+");
}

#[tokio::test]
async fn a_watcher_waits_for_a_future_start_revision() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 4)).expect("a watcher");
    stream.request_progress();
    for value in ["2", "3", "4"] {
        harness.put("a", value);
    }
    assert_eq!(next(&mut stream).await, "0@4: 4:a+");
    stream.request_progress();
    assert_eq!(next(&mut stream).await, "all progress 4");
    assert_pending(&mut stream);
}

#[tokio::test]
async fn a_slow_watcher_becomes_unsynced_and_misses_nothing() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 0)).expect("a watcher");
    let last = (0..10 * QUEUE_ITEMS).map(|_| harness.put("a", "1")).last().expect("a put");
    assert!(harness.hub.shared.lock().index.drain().is_empty(), "the watcher is unsynced");
    stream.request_progress();
    for revision in 2..2 + QUEUE_ITEMS {
        assert_eq!(next(&mut stream).await, format!("0@{revision}: {revision}:a+"));
    }
    let rest: String = (2 + QUEUE_ITEMS as i64..=last).map(|r| format!(" {r}:a+")).collect();
    assert_eq!(next(&mut stream).await, format!("0@{last}:{rest}"));
    assert_pending(&mut stream);
    harness.put("a", "2");
    assert_eq!(next(&mut stream).await, format!("0@{0}: {0}:a+", last + 1));
}

/// Puts this many values of 1 MiB, and returns how many of them the stream has without a read of
/// storage.
fn cached_of_burst(harness: &mut Harness, stream: &mut WatchStream, puts: usize) -> usize {
    let value = Bytes::from(vec![7; 1 << 20]);
    for _ in 0..puts {
        harness.put("a", value.clone());
    }
    let counts = std::iter::from_fn(|| match stream.next_ready()? {
        Notification::Changed(changed) => Some(changed.count()),
        other => panic!("{other:?}"),
    });
    counts.sum()
}

#[tokio::test(start_paused = true)]
async fn the_hub_keeps_what_a_lagging_watcher_needs_until_that_stalls() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 0)).expect("a watcher");
    assert_eq!(cached_of_burst(&mut harness, &mut stream, 12), 12);

    let mut unread = harness.hub.stream();
    unread.watch(0, interest("a", "", 0)).expect("a watcher");
    assert_eq!(cached_of_burst(&mut harness, &mut stream, 12), 12);
    tokio::time::advance(Duration::from_secs(2)).await;
    let newest = harness.put("b", "");
    assert_eq!(harness.hub.shared.lock().recent.first(), Some(newest - 3));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_short_of_memory_keeps_no_more_for_a_lagging_watcher() {
    let mut harness = Harness::new();
    let budget = Budget::default();
    harness.hub = crate::Hub::with_budget(harness.mvcc.clone(), budget.clone());
    let _others = budget.charge(Pool::Streams, budget.options().memory_bytes);
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 0)).expect("a watcher");
    assert_eq!(cached_of_burst(&mut harness, &mut stream, 12), 1);
}

#[tokio::test]
async fn a_queue_is_bounded_in_bytes_too() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 0)).expect("a watcher");
    let value = Bytes::from(vec![7; QUEUE_BYTES / 2]);
    for _ in 0..6 {
        harness.put("a", value.clone());
    }
    for expected in ["0@2: 2:a+", "0@3: 3:a+"] {
        assert_eq!(next(&mut stream).await, expected);
    }
    for expected in ["0@5: 4:a+ 5:a+", "0@7: 6:a+ 7:a+"] {
        assert_eq!(next(&mut stream).await, expected);
    }
    assert_pending(&mut stream);
}

#[tokio::test]
async fn a_compacted_watcher_ends_but_keeps_its_id() {
    let mut harness = Harness::new();
    for value in ["1", "2", "3"] {
        harness.put("a", value);
    }
    harness.compact(4);
    let mut stream = harness.hub.stream();
    stream.watch(5, interest("a", "", 3)).expect("a watcher");
    stream.watch(0, interest("a", "", 4)).expect("a watcher");
    assert_eq!(next(&mut stream).await, "5 compacted 4");
    assert_eq!(next(&mut stream).await, "0@4: 4:a+");
    harness.put("a", "4");
    assert_eq!(next(&mut stream).await, "0@5: 5:a+");
    let again = stream.watch(5, interest("a", "", 0));
    assert!(matches!(again, Err(Error::DuplicateId)));
    stream.request_progress();
    assert_pending(&mut stream);
    assert_eq!(stream.cancel(5), Some(5));
    stream.request_progress();
    assert_eq!(next(&mut stream).await, "all progress 5");
}

#[tokio::test]
async fn a_watcher_that_waits_too_long_is_compacted_too() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 0)).expect("a watcher");
    let last = (0..2 * QUEUE_ITEMS).map(|_| harness.put("a", "1")).last().expect("a put");
    harness.compact(last);
    for _ in 0..QUEUE_ITEMS {
        assert!(next(&mut stream).await.starts_with("0@"));
    }
    assert_eq!(next(&mut stream).await, format!("0 compacted {last}"));
    assert_pending(&mut stream);
}

#[tokio::test]
async fn ids_are_chosen_from_zero_on_around_those_in_use() {
    let harness = Harness::new();
    let mut stream = harness.hub.stream();
    let mut watch = |id| stream.watch(id, interest("a", "", 0)).map(|created| created.id);
    assert_eq!(watch(0).expect("free"), 0);
    assert_eq!(watch(2).expect("free"), 2);
    assert_eq!(watch(-7).expect("free"), -7);
    assert_eq!(watch(0).expect("free"), 1);
    assert_eq!(watch(0).expect("free"), 3);
    assert!(matches!(watch(2), Err(Error::DuplicateId)));
    assert_eq!(stream.cancel(1), Some(1));
    assert_eq!(stream.cancel(1), None);
    assert_eq!(stream.watch(0, interest("a", "", 0)).expect("free").id, 4);
    for end in ["a", "A"] {
        let empty = stream.watch(9, interest("a", end, 0));
        assert!(matches!(empty, Err(Error::EmptyRange)));
    }
    assert!(stream.watch(9, interest("a", "\0", 0)).is_ok());
}

#[tokio::test]
async fn a_cancelled_watcher_gets_no_more_notifications() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.watch(7, interest("a", "", 0)).expect("a watcher");
    stream.watch(8, interest("a", "", 1)).expect("a watcher");
    harness.put("a", "1");
    assert_eq!(stream.cancel(7), Some(2));
    stream.watch(7, interest("a", "", 0)).expect("the id is free again");
    assert_eq!(next(&mut stream).await, "8@2: 2:a+");
    assert_pending(&mut stream);
    assert_eq!(stream.cancel(8), Some(2));
    harness.put("a", "2");
    assert_eq!(next(&mut stream).await, "7@3: 3:a+");
    assert_pending(&mut stream);
}

#[tokio::test]
async fn filters_leave_out_kinds_of_changes() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    for (no_puts, no_deletes) in [(true, false), (false, true), (true, true)] {
        let filter = Filter { no_puts, no_deletes };
        stream.watch(0, Interest { filter, ..interest("a", "", 0) }).expect("a watcher");
    }
    harness.put("a", "1");
    assert_eq!(next(&mut stream).await, "1@2: 2:a+");
    harness.delete("a");
    assert_eq!(next(&mut stream).await, "0@3: 3:a-");
    stream.request_progress();
    assert_eq!(next(&mut stream).await, "all progress 3");
}

#[tokio::test]
async fn progress_never_names_a_revision_before_an_event_that_was_sent() {
    let mut harness = Harness::new();
    // Without a stream the hub keeps no events, so the watcher reads storage.
    harness.put("a", "1");
    let mut stream = harness.hub.stream();
    let unpublished = harness.store(vec![vec![("a".into(), Some("2".into()))]], |_| {});
    stream.watch(0, interest("a", "", 1)).expect("a watcher");
    assert_eq!(next(&mut stream).await, "0@3: 2:a+ 3:a+");
    assert_pending(&mut stream);
    stream.request_progress();
    stream.request_progress_of(0);
    assert_pending(&mut stream);
    harness.hub.publish(unpublished, 3);
    stream.request_progress();
    assert_eq!(next(&mut stream).await, "all progress 3");

    // The history of a later watcher overtakes a notice in the queue.
    stream.request_progress();
    harness.put("b", "1");
    stream.watch(0, interest("b", "", 4)).expect("a watcher");
    assert_eq!(next(&mut stream).await, "1@4: 4:b+");
    assert_pending(&mut stream);
}

#[tokio::test]
async fn progress_is_reported_only_for_synced_watchers() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.request_progress();
    assert_pending(&mut stream);
    harness.put("a", "1");
    stream.watch(0, interest("a", "", 0)).expect("a watcher");
    stream.watch(0, interest("a", "", 1)).expect("a watcher");
    stream.request_progress();
    stream.request_progress_of(1);
    stream.request_progress_of(0);
    stream.request_progress_of(9);
    let mut received = [next(&mut stream).await, next(&mut stream).await];
    received.sort();
    assert_eq!(received, ["0 progress 2", "1@2: 2:a+"]);
    assert_pending(&mut stream);
    // A progress notice follows the queued events. It is dropped if a watcher that starts in the
    // past is created meanwhile.
    harness.put("a", "2");
    stream.request_progress();
    assert_eq!(stream.cancel(1), Some(3));
    assert_eq!(next(&mut stream).await, "0@3: 3:a+");
    stream.watch(0, interest("a", "", 2)).expect("a watcher");
    assert_eq!(next(&mut stream).await, "2@3: 2:a+ 3:a+");
    assert_pending(&mut stream);
    stream.request_progress();
    assert_eq!(next(&mut stream).await, "all progress 3");
}

#[tokio::test]
async fn uncollected_events_are_read_from_history() {
    let mut harness = Harness::new();
    let events = harness.hub.event_batch();
    assert!(!events.is_wanted());
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 0)).expect("a watcher");
    stream.watch(0, interest("a", "", 4)).expect("a watcher");
    // Simulates a batch that began before the stream was opened.
    let hub = std::mem::replace(&mut harness.hub, crate::Hub::new(harness.mvcc.clone()));
    harness.put("a", "1");
    harness.put("a", "2");
    hub.publish(events, 3);
    harness.hub = hub;
    assert_eq!(next(&mut stream).await, "0@3: 2:a+ 3:a+");
    harness.put("a", "3");
    let mut received = [next(&mut stream).await, next(&mut stream).await];
    received.sort();
    assert_eq!(received, ["0@4: 4:a+", "1@4: 4:a+"]);
}

#[tokio::test]
async fn after_a_snapshot_watchers_go_on_where_they_were() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "", 0)).expect("a watcher");
    harness.put("a", "1");
    let hub = std::mem::replace(&mut harness.hub, crate::Hub::new(harness.mvcc.clone()));
    harness.put("a", "2");
    harness.put("b", "2");
    hub.reload(4);
    harness.hub = hub;
    assert_eq!(next(&mut stream).await, "0@2: 2:a+");
    assert_eq!(next(&mut stream).await, "0@4: 3:a+");
    harness.put("a", "3");
    assert_eq!(next(&mut stream).await, "0@5: 5:a+");
}

#[tokio::test]
async fn previous_values_are_those_before_the_revision() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("a", "c", 0)).expect("a watcher");
    harness.put("a", "1");
    harness.put("a", vec![7; 100_000]);
    harness.put("a", "3");
    harness.delete("a");
    harness.put("a", "4");
    assert_eq!(previous(&mut stream, &harness).await, [None]);
    assert_eq!(previous(&mut stream, &harness).await, [Some("1".into())]);
    assert_eq!(previous(&mut stream, &harness).await, [Some(vec![7; 100_000].into())]);
    assert_eq!(previous(&mut stream, &harness).await, [Some("3".into())]);
    assert_eq!(previous(&mut stream, &harness).await, [None]);
    harness.put("a", "5");
    harness.compact(7);
    assert_eq!(previous(&mut stream, &harness).await, [None]);
    harness.put("a", "6");
    assert_eq!(previous(&mut stream, &harness).await, [Some("5".into())]);
    harness.compact(8);
    let mut later = harness.hub.stream();
    later.watch(0, interest("a", "", 8)).expect("a watcher");
    assert_eq!(previous(&mut later, &harness).await, [None]);
}

#[tokio::test]
async fn only_the_remaining_events_of_the_compact_revision_are_delivered() {
    let mut harness = Harness::new();
    let mut present = harness.hub.stream();
    present.watch(0, interest("a", "", 0)).expect("a watcher");
    harness.batch(vec![vec![("a".into(), Some("1".into())), ("a".into(), None)]], |_| {});
    harness.put("a", "2");
    assert_eq!(next(&mut present).await, "0@2: 2:a+ 2:a-");
    let compactor = harness.mvcc.compactor(CompactorOptions::default());
    std::thread::spawn(move || compactor.run());
    harness.compact(2);
    let (done, is_done) = tokio::sync::oneshot::channel();
    harness.mvcc.on_compacted(2, Box::new(|| done.send(()).expect("the receiver exists")));
    is_done.await.expect("the compaction ends");
    let mut past = harness.hub.stream();
    past.watch(0, interest("a", "", 2)).expect("a watcher");
    assert_eq!(next(&mut past).await, "0@3: 2:a- 3:a+");
    harness.put("a", "3");
    assert_eq!(next(&mut past).await, "0@4: 4:a+");
}

#[tokio::test]
async fn a_dropped_stream_leaves_nothing_behind() {
    let mut harness = Harness::new();
    let mut stream = harness.hub.stream();
    let range = KeyRange::One("a".into());
    stream.watch(0, Interest { range, ..interest("a", "", 0) }).expect("a watcher");
    harness.put("a", "1");
    let queue = Arc::downgrade(&stream.queue);
    drop(stream);
    assert!(queue.upgrade().is_none());
    assert!(harness.hub.shared.lock().index.drain().is_empty());
    assert!(!harness.hub.event_batch().is_wanted());
    harness.put("a", "2");
    assert!(
        harness.hub.shared.lock().recent.first().is_none(),
        "nothing is cached without streams"
    );
}
