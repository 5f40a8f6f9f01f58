//! The thread that writes the queue to the file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Weak;

use crate::line;
use crate::output::Output;
use crate::queue::Queue;

/// A write ends with the first line beyond this. The file is rotated only between writes.
const WRITE_BYTES: usize = 64 << 10;

pub(crate) struct AuditWriter {
    output: Output,
    /// Another thread syncs what this one has written.
    is_durable: bool,
    /// How many of the dropped lines the log has reported.
    reported: u64,
    has_failed: bool,
    /// A failed write may have left half a line.
    is_torn: bool,
}

impl AuditWriter {
    pub(crate) fn new(output: Output, is_durable: bool) -> AuditWriter {
        AuditWriter { output, is_durable, reported: 0, has_failed: false, is_torn: false }
    }

    /// Takes over the half line that an earlier process may have left, and counts it as dropped.
    pub(crate) fn check_last_line(&mut self, path: &Path, queue: &Queue) {
        self.is_torn = self.output.is_regular_file() && ends_in_half_line(path);
        queue.dropped.add(self.is_torn.into());
    }

    /// Writes until the queue is closed.
    pub(crate) fn run(mut self, queue: &Weak<Queue>) {
        let is_end = |byte: &u8| *byte == b'\n';
        while let Some(queue) = Queue::unless_closed(queue) {
            queue.push_repeats(false);
            let lines = queue.lines.take();
            let mut rest = lines.as_slice();
            while !rest.is_empty() {
                let end = rest.get(WRITE_BYTES..).and_then(|beyond| beyond.iter().position(is_end));
                let part;
                (part, rest) = rest.split_at(end.map_or(rest.len(), |end| WRITE_BYTES + end + 1));
                let count = part.iter().filter(|byte| is_end(byte)).count() as u64;
                if !self.write(part, count, &queue) {
                    queue.dropped.add(count);
                }
            }
            let dropped = queue.dropped.lines().get();
            if dropped > self.reported
                && self.write(line::of_dropped(dropped - self.reported).as_bytes(), 0, &queue)
            {
                self.reported = dropped;
            }
        }
    }

    /// Returns whether the lines were written. `count` of them are those of requests.
    fn write(&mut self, lines: &[u8], count: u64, queue: &Queue) -> bool {
        let written = self.try_write(lines);
        if self.is_durable
            && written.is_ok()
            && let Output::File(log) = &self.output
        {
            queue.push_unsynced(log.file(), count);
        }
        match (&written, self.has_failed) {
            (Err(error), false) => tracing::error!(%error, "cannot write the audit log"),
            (Ok(()), true) => tracing::info!("the audit log is written again"),
            _ => {}
        }
        self.has_failed = written.is_err();
        written.is_ok()
    }

    fn try_write(&mut self, lines: &[u8]) -> io::Result<()> {
        let file = self.output.current()?;
        if std::mem::replace(&mut self.is_torn, true) {
            file.write_all(b"\n")?;
        }
        file.write_all(lines)?;
        self.is_torn = false;
        Ok(())
    }
}

/// It is `false` for an empty file, and for one that this user may only write.
fn ends_in_half_line(path: &Path) -> bool {
    let last_byte = || {
        let file = File::open(path).ok()?;
        let mut byte = [0];
        file.read_exact_at(&mut byte, file.metadata().ok()?.len().checked_sub(1)?).ok()?;
        Some(byte[0])
    };
    last_byte().is_some_and(|byte| byte != b'\n')
}
