//! Makes the pages of a large bucket `key` on several threads.
//!
//! Measuring splits the rows into runs. Workers take the runs in turn, read them and build their leaves. The calling
//! thread writes them in order, so the file does not depend on the number of workers.

use std::num::NonZero;
use std::ops::ControlFlow;
use std::sync::{Mutex, mpsc};
use std::thread;

use etcd_bolt::{BoltWriter, LeafRun, RunLayout};
use etcd_storage::{Table, View};

use crate::Error;

/// A run ends with the row that gives it this size.
const RUN_BYTES: usize = 512 << 10;
/// The most workers. More would wait for the one thread that computes the digest of a snapshot.
const WORKERS_MAX: usize = 4;
/// Finished runs of a worker that wait for their turn.
const RUNS_QUEUED: usize = 1;

/// Held by the export that has workers. Concurrent ones have none, and hold one run each.
static WORKERS: Mutex<()> = Mutex::new(());

/// The runs of one view's rows.
#[derive(Debug)]
pub(crate) struct KeyPages {
    runs: Vec<Run>,
}

#[derive(Debug)]
struct Run {
    /// The first key of the next run; empty for the last.
    end: Box<[u8]>,
    /// The size of its pages.
    bytes: usize,
}

impl KeyPages {
    /// Splits the rows, and passes the layout of each run to `visit`. Returns `None`, without any call, if the rows
    /// fit into one run.
    pub(crate) fn measure(
        view: &View<'_>,
        mut visit: impl FnMut(&RunLayout) -> Result<(), etcd_bolt::Error>,
    ) -> Result<Option<KeyPages>, Error> {
        let (mut runs, mut layout) = (Vec::new(), RunLayout::default());
        let mut add = |key: &[u8], value_bytes| {
            if layout.byte_size() >= RUN_BYTES {
                runs.push(Run { end: key.into(), bytes: layout.byte_size() });
                visit(&std::mem::take(&mut layout))?;
            }
            layout.pair(key, value_bytes)
        };
        let mut result = Ok(());
        view.scan_lengths(|key, length| until_error(&mut result, add(key, length)))?;
        result?;
        if runs.is_empty() {
            return Ok(None);
        }
        runs.push(Run { end: Box::default(), bytes: layout.byte_size() });
        visit(&layout)?;
        Ok(Some(KeyPages { runs }))
    }

    /// Writes the rows of the view that was measured.
    pub(crate) fn write(&self, view: &View<'_>, writer: &mut BoltWriter<'_>) -> Result<(), Error> {
        let Ok(_workers) = WORKERS.try_lock() else {
            return (0..self.runs.len())
                .try_for_each(|at| Ok(writer.leaves(self.build(view, at)?)?));
        };
        // Even with one processor, one worker reads while the other builds.
        let workers = thread::available_parallelism().map_or(1, NonZero::get).clamp(2, WORKERS_MAX);
        thread::scope(|scope| {
            let mut queues = Vec::new();
            for first in 0..workers {
                let (finished, queue) = mpsc::sync_channel(RUNS_QUEUED);
                let mut own = (first..self.runs.len()).step_by(workers);
                // After an error the queue is gone.
                let work = move || own.all(|at| finished.send(self.build(view, at)).is_ok());
                let worker = thread::Builder::new().name("snapshot-pages".to_owned());
                worker.spawn_scoped(scope, work).map_err(etcd_bolt::Error::from)?;
                queues.push(queue);
            }
            for queue in queues.iter().cycle().take(self.runs.len()) {
                writer.leaves(queue.recv().expect("a worker does not panic")?)?;
            }
            Ok(())
        })
    }

    fn build(&self, view: &View<'_>, at: usize) -> Result<LeafRun, Error> {
        let start = at.checked_sub(1).map_or(&[][..], |before| &self.runs[before].end);
        let Run { end, bytes } = &self.runs[at];
        let (mut run, mut result) = (LeafRun::with_capacity(*bytes), Ok(()));
        view.scan(Table::Key, start..&end[..], |key, value| {
            until_error(&mut result, run.pair(key, value))
        })?;
        result?;
        Ok(run)
    }
}

/// Ends a scan at the first error, and keeps that.
fn until_error<E>(kept: &mut Result<(), E>, result: Result<(), E>) -> ControlFlow<()> {
    *kept = result;
    if kept.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}
