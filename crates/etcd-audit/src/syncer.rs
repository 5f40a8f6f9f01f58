//! The thread that syncs the file. The writer goes on meanwhile, so a slow disk leaves no line in the process's memory.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, Weak};

use crate::queue::Queue;

/// Syncs the files of the log at `path` until the queue is dropped.
pub(crate) fn run(queue: &Weak<Queue>, path: &Path) {
    let (mut last, mut has_failed) = (Weak::new(), false);
    while let Some(queue) = queue.upgrade() {
        for file in queue.unsynced.take() {
            if !std::mem::replace(&mut last, Arc::downgrade(&file)).ptr_eq(&last) {
                // The directory may be unreadable. Most file systems sync a new name with its file anyway.
                let _ = File::open(path.with_file_name(".")).and_then(|it| it.sync_all());
            }
            // A pipe or a device has nothing to sync.
            let error = file.sync_data().err().filter(|it| it.kind() != ErrorKind::InvalidInput);
            if let Some(error) = error.as_ref().filter(|_| !has_failed) {
                tracing::error!(%error, "cannot sync the audit log");
            }
            has_failed = error.is_some();
        }
    }
}
