//! A watch stream with more watchers than its queue has room for responses.

use etcd_tests::{Fixture, GoWorkload};

#[test]
fn each_watcher_of_a_stream_gets_progress_notifications() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--watch-progress-notify-interval=200ms"]);
    GoWorkload::start(&member.client_url, &["progress", "--clients=500"]).finish();
}
