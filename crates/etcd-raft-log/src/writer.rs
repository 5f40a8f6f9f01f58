//! The writer thread of the log.

use std::collections::VecDeque;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use etcd_disk::Error;
use etcd_metrics::Stopwatch;
use parking_lot::RwLock;

use crate::directory::{Directory, SEGMENT_BYTES};
use crate::frame::{END_BYTES, FrameHeader, FrameWriter};
use crate::index::{LogIndex, Segment};
use crate::metrics::LogMetrics;
use crate::queue::{LogOperation, LogQueue, Submission};
use crate::recovery::{LogEnd, recover};
use crate::zero_fill::{PAGE_BYTES, ZeroFill};

/// Bytes of operations after which a group takes no more submissions, so that the first one need
/// not wait for a write of any length.
const GROUP_BYTES: usize = 4 << 20;
/// How many purged segments are removed between two groups. After a large snapshot there are hundreds.
const REMOVED_SEGMENTS_MAX: usize = 2;

pub(crate) struct LogWriter {
    directory: Directory,
    index: Arc<RwLock<LogIndex>>,
    /// Whether writes are synced.
    sync: bool,
    end: LogEnd,
    /// The number of the last frame that is known to be synced; zero if there is none.
    synced: u64,
    zero_fill: ZeroFill,
    group: FrameWriter,
    /// Purged segments that are still on disk, the oldest first.
    obsolete: VecDeque<Segment>,
    /// Invariant: nothing is written after a failed write, because the log could get a gap.
    failure: Option<Error>,
    metrics: Arc<LogMetrics>,
}

impl LogWriter {
    /// Recovers the log, and returns a writer that continues it.
    pub(crate) fn open(
        mut directory: Directory,
        sync: bool,
        metrics: Arc<LogMetrics>,
    ) -> Result<(LogWriter, Arc<RwLock<LogIndex>>), Error> {
        let recovered = recover(&directory)?;
        directory.set_newest(recovered.end.segment_number, recovered.end.frame);
        let index = Arc::new(RwLock::new(recovered.index));
        let mut end = recovered.end;
        // Without syncs, recovery has not synced the last frames either.
        let synced = if sync { end.frame } else { 0 };
        if end.frame == 0 {
            end.frame = FrameHeader::random_number();
        }
        let writer = LogWriter {
            directory,
            index: index.clone(),
            sync,
            end,
            synced,
            zero_fill: ZeroFill::default(),
            group: FrameWriter::default(),
            obsolete: VecDeque::new(),
            failure: None,
            metrics,
        };
        Ok((writer, index))
    }

    /// Writes submissions in groups until the queue is closed.
    pub(crate) fn run(mut self, queue: &LogQueue) {
        let mut callbacks = Vec::new();
        while let Some(first) = self.next_submission(queue) {
            let mut stopwatch = Stopwatch::start();
            self.group.clear();
            let mut next = Some(first);
            let (mut purges, mut truncates) = (false, false);
            while let Some(submission) = next {
                for operation in submission.operations {
                    purges |= matches!(operation, LogOperation::PurgeThrough(_));
                    truncates |= matches!(operation, LogOperation::TruncateFrom(_));
                    self.group.add(operation);
                }
                callbacks.extend(submission.done);
                next = (self.group.len() < GROUP_BYTES).then(|| queue.next()).flatten();
            }
            // A purge must be durable before its segments are removed, and a truncation before the
            // state has applied the entries that replace the truncated ones.
            let syncs = purges || truncates || !callbacks.is_empty();
            let result = self.unless_failed(|writer| writer.write_group(syncs, &mut stopwatch));
            for callback in callbacks.drain(..) {
                callback(result.clone());
            }
            if syncs && result.is_ok() {
                self.directory.set_newest(self.end.segment_number, self.synced);
            }
            // The next submission returns the error to its callback.
            if purges
                && result.is_ok()
                && let Err(error) = self.unless_failed(LogWriter::mark_obsolete_segments)
            {
                tracing::warn!(%error, "could not mark purged segments of the raft log");
            }
        }
    }

    /// Waits for a submission, and removes obsolete segments meanwhile.
    fn next_submission(&mut self, queue: &LogQueue) -> Option<Submission> {
        while !self.obsolete.is_empty() {
            let removed = self.unless_failed(|LogWriter { obsolete, directory, .. }| {
                let mut oldest = obsolete.drain(..obsolete.len().min(REMOVED_SEGMENTS_MAX));
                oldest.try_for_each(|segment| directory.recycle(segment))
            });
            if let Err(error) = removed {
                tracing::warn!(%error, "could not remove purged segments of the raft log");
                self.obsolete.clear();
            }
            queue.note_progress();
            if queue.len() > 0 {
                break;
            }
        }
        queue.wait()
    }

    /// Writes operations as one group.
    pub(crate) fn write(&mut self, operations: Vec<LogOperation>) -> Result<(), Error> {
        self.group.clear();
        operations.into_iter().for_each(|operation| self.group.add(operation));
        self.unless_failed(|writer| writer.append_group().map(drop))
    }

    fn unless_failed(
        &mut self,
        work: impl FnOnce(&mut LogWriter) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if let Some(error) = &self.failure {
            return Err(error.clone());
        }
        let done = work(self);
        self.failure = done.clone().err();
        done
    }

    fn write_group(&mut self, syncs: bool, stopwatch: &mut Stopwatch) -> Result<(), Error> {
        self.metrics.bytes.add(self.group.len() as u64);
        let segment = self.append_group()?;
        self.metrics.groups.record_duration(stopwatch.lap());
        if syncs {
            self.sync_segment(&segment)?;
            self.metrics.syncs.record_duration(stopwatch.lap());
        }
        Ok(())
    }

    /// Queues the segments that hold no entry for removal. A synced mark must say so first, or the
    /// next start would take them for lost.
    fn mark_obsolete_segments(&mut self) -> Result<(), Error> {
        let obsolete = self.index.write().take_obsolete();
        let Some((segments, (name, value))) = obsolete else { return Ok(()) };
        self.group.clear();
        self.group.add_mark(name, value);
        let segment = self.append_group()?;
        self.sync_segment(&segment)?;
        self.obsolete.extend(segments);
        Ok(())
    }

    /// Writes the group as a frame. Returns the segment that it is in.
    fn append_group(&mut self) -> Result<Segment, Error> {
        let segment = self.segment_for_group()?;
        self.write_frame(&segment)?;
        Ok(segment)
    }

    /// The last segment if the group fits into it, or else a new one.
    fn segment_for_group(&mut self) -> Result<Segment, Error> {
        let group_end = self.end.offset + (self.group.padded_len() + END_BYTES) as u64;
        match self.end.segment.take() {
            Some(segment) if group_end <= SEGMENT_BYTES => {
                self.end.segment = Some(segment.clone());
                Ok(segment)
            }
            full => self.start_segment(full),
        }
    }

    /// Ends the full segment, if there is one, and starts the next with a copy of all marks. The
    /// end of a segment is synced before the next one is created.
    fn start_segment(&mut self, full: Option<Segment>) -> Result<Segment, Error> {
        let group = std::mem::take(&mut self.group);
        if let Some(full) = full {
            self.group.clear();
            self.group.add_end();
            self.write_frame(&full)?;
            self.sync_segment(&full)?;
        }
        let number = self.end.segment_number + 1;
        let (segment, is_recycled) = self.directory.create_segment(number)?;
        self.zero_fill =
            if self.sync && !is_recycled { ZeroFill::new_segment() } else { ZeroFill::default() };
        (self.end.segment_number, self.end.offset) = (segment.number, 0);
        self.end.segment = Some(segment.clone());
        self.group.clear();
        let mut index = self.index.write();
        index.push_segment(segment.clone());
        index.marks().for_each(|(name, value)| self.group.add_mark(name, value.clone()));
        drop(index);
        self.write_frame(&segment)?;
        self.group = group;
        Ok(segment)
    }

    /// Writes the group at the end of the log, and adds it to the index.
    fn write_frame(&mut self, segment: &Segment) -> Result<(), Error> {
        let (number, offset) = (self.end.frame + 1, self.end.offset);
        let header = FrameHeader { segment: segment.number, number, synced: self.synced };
        let bytes = self.group.finish(header);
        let written = segment.file.write_all_at(bytes, offset);
        let len = bytes.len() as u64;
        written.map_err(|error| self.error(segment, &error))?;
        (self.end.frame, self.end.offset) = (number, offset + len);
        for page in self.zero_fill.pages_after(offset..offset + len) {
            self.directory.zero(segment, page, PAGE_BYTES as usize)?;
        }
        self.index.write().apply(segment.number, offset, self.group.changes());
        Ok(())
    }

    fn sync_segment(&mut self, segment: &Segment) -> Result<(), Error> {
        if self.sync {
            segment.file.sync_data().map_err(|error| self.error(segment, &error))?;
            self.synced = self.end.frame;
        }
        Ok(())
    }

    fn error(&self, segment: &Segment, error: &std::io::Error) -> Error {
        Error::from_io(&self.directory.segment_path(segment.number), error)
    }
}
