//! Writes an export to standard output.

use etcd_proto::mvccpb::KeyValue;

use super::line::Line;
use crate::Result;
use crate::terminal::print;

/// Lines are printed once they have this size together.
const BUFFER_BYTES: usize = 64 << 10;

/// Prints only whole lines, so that an export that fails ends with one.
#[derive(Default)]
pub(crate) struct Writer {
    buffer: Vec<u8>,
}

impl Writer {
    pub(crate) fn add(&mut self, kv: &KeyValue) -> Result {
        self.push(&Line::of_key(kv))?;
        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// Prints the closing line, which says that no key is missing.
    pub(crate) fn close(
        mut self,
        prefix: &[u8],
        revision: i64,
        leased_keys_left_out: u64,
    ) -> Result {
        self.push(&Line::closing(prefix, revision, leased_keys_left_out))?;
        self.flush()
    }

    pub(crate) fn flush(&mut self) -> Result {
        print(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }

    fn push(&mut self, line: &Line) -> Result {
        serde_json::to_writer(&mut self.buffer, line)?;
        self.buffer.push(b'\n');
        Ok(())
    }
}
