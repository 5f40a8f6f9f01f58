//! Tests of pushed progress, on a paused clock.

use std::future::pending;
use std::time::Duration;

use tokio::time::{Instant, advance, sleep, timeout};

use crate::WatchStream;
use crate::harness::{Harness, interest, next};
use crate::progress_push::{HELD_BACK, MAX_WINDOW, STREAM_INTERVAL, WATCHER_INTERVAL, WINDOW};
use crate::stream_queue::QUEUE_ITEMS;

/// The least time between two requests of kube-apiserver.
const PERIOD: Duration = Duration::from_millis(100);
const TICK: Duration = Duration::from_millis(1);

fn pushing() -> Harness {
    let harness = Harness::new();
    harness.hub.enable_progress_push();
    harness
}

/// A stream with watchers of "quiet", whose second request for progress was held back.
async fn asking(harness: &Harness, watchers: usize) -> WatchStream {
    let mut stream = harness.hub.stream();
    for _ in 0..watchers {
        stream.watch(0, interest("quiet", "", 0)).expect("a watcher");
    }
    ask_twice(harness, &mut stream).await;
    stream
}

async fn ask(harness: &Harness, stream: &mut WatchStream) {
    stream.follow_progress(pending());
    assert_eq!(next(stream).await, format!("all progress {}", harness.mvcc.revision()));
}

async fn ask_twice(harness: &Harness, stream: &mut WatchStream) {
    ask(harness, stream).await;
    advance(PERIOD).await;
    ask(harness, stream).await;
}

/// Checks that pushes end `window` from now.
async fn check_window(harness: &mut Harness, stream: &mut WatchStream, window: Duration) {
    advance(window.saturating_sub(TICK)).await;
    harness.put("busy", "");
    assert!(!is_silent(stream).await, "shorter than {window:?}");
    advance(TICK).await;
    harness.put("busy", "");
    assert!(is_silent(stream).await, "longer than {window:?}");
}

async fn is_silent(stream: &mut WatchStream) -> bool {
    timeout(WINDOW / 4, stream.next()).await.is_err()
}

#[tokio::test(start_paused = true)]
async fn progress_is_pushed_while_the_revision_rises_and_the_request_is_recent() {
    let mut harness = pushing();
    let mut stream = asking(&harness, 1).await;
    assert!(is_silent(&mut stream).await);
    let started = Instant::now();
    let waiting = tokio::spawn(async move { (next(&mut stream).await, stream) });
    tokio::task::yield_now().await;
    harness.put("busy", "");
    let (pushed, mut stream) = timeout(WINDOW, waiting).await.expect("a push").expect("no panic");
    assert_eq!((&*pushed, Instant::now()), ("all progress 2", started));
    harness.put("busy", "");
    harness.put("quiet", "");
    assert_eq!(next(&mut stream).await, "0@4: 4:quiet+");
    harness.put("busy", "");
    assert_eq!(next(&mut stream).await, "all progress 5");
    assert_eq!(started.elapsed(), STREAM_INTERVAL);
    advance(WINDOW).await;
    harness.put("busy", "");
    assert!(is_silent(&mut stream).await);
}

#[tokio::test(start_paused = true)]
async fn one_push_follows_a_request_if_catching_up_brings_an_unreported_revision() {
    for (keys, expected) in [
        (&[][..], &[][..]),
        (&["busy", "busy"][..], &["all progress 3"][..]),
        (&["busy", "quiet"][..], &["0@3: 3:quiet+"][..]),
    ] {
        let mut harness = pushing();
        let mut stream = harness.hub.stream();
        stream.watch(0, interest("quiet", "", 0)).expect("a watcher");
        stream.follow_progress(sleep(TICK));
        assert_eq!(next(&mut stream).await, "all progress 1");
        keys.iter().for_each(|key| _ = harness.put(key, ""));
        for notification in expected {
            assert_eq!(next(&mut stream).await, *notification);
        }
        assert!(is_silent(&mut stream).await);
        harness.put("busy", "");
        assert!(is_silent(&mut stream).await);
    }
}

#[tokio::test(start_paused = true)]
async fn no_push_repeats_the_revision_of_an_event() {
    let mut harness = pushing();
    let mut stream = asking(&harness, 1).await;
    harness.put("quiet", "");
    assert_eq!(next(&mut stream).await, "0@2: 2:quiet+");
    assert!(is_silent(&mut stream).await);
    harness.put("busy", "");
    assert_eq!(next(&mut stream).await, "all progress 3");
}

#[tokio::test(start_paused = true)]
async fn requests_that_were_not_held_back_neither_begin_nor_prolong_pushes() {
    let mut harness = pushing();
    let mut stream = harness.hub.stream();
    stream.watch(0, interest("quiet", "", 0)).expect("a watcher");
    for _ in 0..3 {
        ask(&harness, &mut stream).await;
        harness.put("busy", "");
        assert!(timeout(HELD_BACK + TICK, stream.next()).await.is_err());
    }
    ask_twice(&harness, &mut stream).await;
    advance(HELD_BACK + TICK).await;
    ask(&harness, &mut stream).await;
    check_window(&mut harness, &mut stream, WINDOW.saturating_sub(HELD_BACK + TICK)).await;
}

#[tokio::test(start_paused = true)]
async fn the_window_doubles_while_it_is_needed_again_at_once() {
    let mut harness = pushing();
    let mut stream = asking(&harness, 1).await;
    for window in [1, 2, 4, 8, 16].map(|times| times * WINDOW).into_iter().chain([MAX_WINDOW; 2]) {
        check_window(&mut harness, &mut stream, window).await;
        ask_twice(&harness, &mut stream).await;
    }
    advance(MAX_WINDOW + HELD_BACK + TICK).await;
    ask_twice(&harness, &mut stream).await;
    check_window(&mut harness, &mut stream, WINDOW).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_pushed_unless_it_is_enabled_or_after_a_new_watcher() {
    let mut harness = Harness::new();
    let mut disabled = asking(&harness, 1).await;
    harness.hub.enable_progress_push();
    let mut grown = asking(&harness, 1).await;
    grown.watch(0, interest("other", "", 0)).expect("a watcher");
    harness.put("busy", "");
    assert!(is_silent(&mut disabled).await && is_silent(&mut grown).await);
}

#[tokio::test(start_paused = true)]
async fn no_push_overtakes_events_that_did_not_fit_into_the_queue() {
    let mut harness = pushing();
    let mut stream = asking(&harness, 1).await;
    (0..2 * QUEUE_ITEMS).for_each(|_| _ = harness.put("quiet", ""));
    let mut events = 0;
    while events < 2 * QUEUE_ITEMS {
        let notification = next(&mut stream).await;
        assert!(!notification.contains("progress"), "after {events} events");
        events += notification.matches('+').count();
    }
}

#[tokio::test(start_paused = true)]
async fn all_streams_share_one_rate() {
    let mut harness = pushing();
    let (mut large, mut small) = (asking(&harness, 499).await, asking(&harness, 1).await);
    let started = Instant::now();
    harness.put("busy", "");
    assert_eq!([next(&mut large).await, next(&mut small).await], ["all progress 2"; 2]);
    harness.put("busy", "");
    assert_eq!(next(&mut small).await, "all progress 3");
    assert_eq!(started.elapsed(), 500 * WATCHER_INTERVAL);
}
