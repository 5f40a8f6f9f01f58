//! Tells when the operator asks for the cut-over, and when for an abort.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::Error;
use crate::signals::Signals;

/// The interval for looking for the trigger file.
const FILE_INTERVAL: Duration = Duration::from_millis(100);

/// | mode | cuts over | aborts |
/// |---|---|---|
/// | a trigger file | its creation | any signal |
/// | a fence | SIGTERM | SIGINT, or a second signal |
/// | neither | a signal | a second signal |
pub(crate) struct Trigger {
    signals: Signals,
    file: Option<PathBuf>,
    has_fence: bool,
}

impl Trigger {
    /// Fails if the file exists, as after a rehearsal, or could never be created.
    pub(crate) fn check_file(file: &Path) -> Result<(), Error> {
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

    pub(crate) fn listen(file: Option<PathBuf>, has_fence: bool) -> io::Result<Trigger> {
        Ok(Trigger { signals: Signals::listen()?, file, has_fence })
    }

    /// Completes once the cut-over is requested. It is cancel safe.
    pub(crate) async fn requested(&self) {
        let Some(file) = &self.file else {
            return self
                .signals
                .until(|it| it.count > 0 && !(self.has_fence && it.has_interrupt))
                .await;
        };
        while !file.exists() {
            tokio::time::sleep(FILE_INTERVAL).await;
        }
    }

    /// Completes once an abort is requested.
    pub(crate) async fn aborted(&self) {
        let needed = if self.file.is_some() { 1 } else { 2 };
        self.signals.until(|it| it.count >= needed || self.has_fence && it.has_interrupt).await;
    }
}
