//! Tests of pushed progress, on a paused clock.

use tokio::time::{Instant, advance, timeout};

use crate::WatchStream;
use crate::harness::{Harness, interest, next};
use crate::progress_push::{STREAM_INTERVAL, WATCHER_INTERVAL, WINDOW};
use crate::stream_queue::QUEUE_ITEMS;

fn pushing() -> Harness {
    let harness = Harness::new();
    harness.hub.enable_progress_push();
    harness
}

/// A stream with watchers of "quiet", whose request for progress was answered.
async fn asking(harness: &Harness, watchers: usize) -> WatchStream {
    let mut stream = harness.hub.stream();
    for _ in 0..watchers {
        stream.watch(0, interest("quiet", "", 0)).expect("a watcher");
    }
    stream.follow_progress();
    assert_eq!(next(&mut stream).await, format!("all progress {}", harness.mvcc.revision()));
    stream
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
    assert_eq!(next(&mut stream).await, "all progress 4");
    assert_eq!(started.elapsed(), STREAM_INTERVAL);
    advance(WINDOW).await;
    harness.put("busy", "");
    assert!(is_silent(&mut stream).await);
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
