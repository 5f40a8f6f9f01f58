//! Drives the background work on the files of revisions.

use std::time::{Duration, Instant};

use etcd_storage::{Maintainer, Storage};
use tokio_util::task::TaskTracker;

/// How often a member checks whether its state has grown enough to need any work.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped. `tasks` tracks the step that is in progress then.
pub async fn run(storage: Storage, tasks: TaskTracker) {
    let mut maintainer = Maintainer::new(storage);
    let mut pause = POLL_INTERVAL;
    loop {
        tokio::time::sleep(pause).await;
        if !maintainer.has_files() {
            pause = POLL_INTERVAL;
            continue;
        }
        let step = tasks.spawn_blocking(move || (maintainer.step(Instant::now()), maintainer));
        (pause, maintainer) = match step.await {
            Ok(done) => done,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime shuts down.
            Err(_) => return,
        };
    }
}
