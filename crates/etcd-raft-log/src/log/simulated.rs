//! A log without a writer thread, for simulations. They decide when each operation reaches the files.

use std::path::Path;
use std::sync::Arc;

use etcd_disk::Error;

use super::Log;
use crate::directory::Directory;
use crate::metrics::LogMetrics;
use crate::queue::{LogOperation, OnWritten};
use crate::writer::LogWriter;

/// Writes the files of a log from [`Log::open_simulated`].
pub struct SimulatedLogWriter(LogWriter);

impl SimulatedLogWriter {
    /// Writes operations atomically, on this thread and without a sync.
    ///
    /// # Errors
    /// `NoSpace` or `Io` if this write or an earlier one failed.
    pub fn write(&mut self, operations: Vec<LogOperation>) -> Result<(), Error> {
        self.0.write(operations)
    }
}

impl Log {
    /// Opens a log that passes the arguments of [`Log::submit`] to `on_submit`, and writes nothing
    /// itself. Reads return what the returned writer has written.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn open_simulated(
        directory: &Path,
        on_submit: impl Fn(Vec<LogOperation>, Option<OnWritten>) + Send + Sync + 'static,
    ) -> Result<(Log, SimulatedLogWriter), Error> {
        let (sync, metrics) = (false, Arc::new(LogMetrics::default()));
        let files = Directory::open(directory, sync)?;
        let (writer, log_index) = LogWriter::open(files, sync, metrics.clone())?;
        let log = Log {
            path: directory.to_owned(),
            log_index,
            queue: Arc::default(),
            metrics,
            reserve: Arc::default(),
            writer: None,
            on_submit: Some(Box::new(on_submit)),
        };
        Ok((log, SimulatedLogWriter(writer)))
    }
}
