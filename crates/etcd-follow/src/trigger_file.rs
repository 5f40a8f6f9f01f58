//! The file whose creation asks for the cut-over.

use std::path::Path;
use std::time::Duration;

use crate::Error;

/// The interval for looking for the file.
const INTERVAL: Duration = Duration::from_millis(100);

/// Fails if the file exists, as after a rehearsal, or could never be created.
pub(crate) fn check(file: &Path) -> Result<(), Error> {
    let directory = file.parent().filter(|it| !it.as_os_str().is_empty());
    let reason = if file.try_exists().map_err(Error::io(file))? {
        "the trigger file exists already, and would start the cut-over at once: remove it, and run this \
         command again, which also lifts the fence of an interrupted run"
    } else if directory.is_some_and(|it| !it.is_dir()) {
        "the directory of the trigger file does not exist"
    } else {
        return Ok(());
    };
    Err(Error::Options(format!("{}: {reason}", file.display())))
}

/// Completes once the file exists; never with `None`.
pub(crate) async fn created(file: Option<&Path>) {
    let Some(file) = file else { return std::future::pending().await };
    while !file.exists() {
        tokio::time::sleep(INTERVAL).await;
    }
}
