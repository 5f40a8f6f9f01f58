//! A watch stream with more watchers than its queue has room for responses.

use etcd_tests::{GoWorkload, Scene};

#[test]
fn each_watcher_of_a_stream_gets_progress_notifications() {
    let scene = Scene::new();
    let member = scene.start(&["--watch-progress-notify-interval=200ms"]);
    GoWorkload::start(&member.client_url, &["progress", "--clients=500"]).finish();
}
