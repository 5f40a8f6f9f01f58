//! The thread that syncs the file. The writer goes on meanwhile, so a slow disk leaves no line in the process's memory.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use crate::queue::Queue;

/// The longest time that a response waits for its line to reach the disk.
pub(crate) const SYNC_TIMEOUT: Duration = Duration::from_secs(2);

/// Syncs the files of the log at `path` until the queue is closed.
pub(crate) fn run(queue: &Weak<Queue>, path: &Path) {
    let (mut last, mut has_failed) = (Weak::new(), false);
    while let Some(queue) = Queue::unless_closed(queue) {
        for (file, lines) in queue.unsynced.take() {
            let started = Instant::now();
            if !std::mem::replace(&mut last, Arc::downgrade(&file)).ptr_eq(&last) {
                // The directory may be unreadable. Most file systems sync a new name with its file anyway.
                let _ = File::open(path.with_file_name(".")).and_then(|it| it.sync_all());
            }
            // A pipe or a device has nothing to sync.
            let error = file.sync_data().err().filter(|it| it.kind() != ErrorKind::InvalidInput);
            let took = started.elapsed();
            if took > SYNC_TIMEOUT {
                tracing::warn!(?took, "slow sync of the audit log; responses did not wait for it");
            }
            if let Some(error) = error.as_ref().filter(|_| !has_failed) {
                tracing::error!(%error, "cannot sync the audit log");
            }
            has_failed = error.is_some();
            if has_failed {
                // The kernel gives up the pages that it could not write.
                queue.dropped.add(lines);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::OpenOptionsExt as _;

    use super::*;

    #[test]
    fn the_lines_of_a_failed_sync_count_as_dropped() {
        /// Such a descriptor only names its file, and cannot be synced.
        const O_PATH: i32 = 0o10_000_000;
        let path = std::env::current_exe().unwrap();
        let good = Arc::new(File::open(&path).unwrap());
        let bad = Arc::new(File::options().read(true).custom_flags(O_PATH).open(&path).unwrap());
        let queue = Arc::<Queue>::default();
        for (file, lines) in [(&good, 1), (&bad, 2), (&bad, 4), (&good, 8)] {
            queue.push_unsynced(file, lines);
        }
        let weak = Arc::downgrade(&queue);
        std::thread::spawn(move || run(&weak, &path));
        assert!(queue.unsynced.drain(Instant::now() + Duration::from_secs(180)));
        assert_eq!(queue.dropped.lines().get(), 6);
    }
}
