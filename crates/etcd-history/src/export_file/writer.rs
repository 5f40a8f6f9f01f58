//! Writes an export to standard output.

use etcd_console::Result;
use etcd_console::terminal::print;
use etcd_proto::mvccpb::KeyValue;

use super::line::Line;

/// Lines are printed once they have this size together.
const BUFFER_BYTES: usize = 64 << 10;
/// These reorder the text around them, so a reviewer would see another value. They are written as escapes.
const BIDI_CONTROLS: &str = "\u{61c}\u{200e}\u{200f}\u{202a}\u{202b}\u{202c}\u{202d}\u{202e}\
                             \u{2066}\u{2067}\u{2068}\u{2069}";

/// Prints only whole lines, so that an export that fails ends with one.
pub(crate) struct Writer {
    buffer: String,
}

impl Writer {
    /// Begins with the opening line, which says that a closing one must follow.
    pub(crate) fn open(with_leases: bool) -> Result<Writer> {
        let mut writer = Writer { buffer: String::new() };
        writer.push(&Line::opening(with_leases))?;
        Ok(writer)
    }

    pub(crate) fn add(&mut self, kv: &KeyValue) -> Result {
        self.push(&Line::of_key(kv))?;
        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    /// Prints the closing line, which says that no key is missing.
    pub(crate) fn close(mut self, prefix: &[u8]) -> Result {
        self.push(&Line::closing(prefix))?;
        self.flush()
    }

    pub(crate) fn flush(&mut self) -> Result {
        print(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }

    fn push(&mut self, line: &Line) -> Result {
        let mut json = serde_json::to_string(line)?;
        if !json.is_ascii() {
            for control in BIDI_CONTROLS.chars() {
                if json.contains(control) {
                    json = json.replace(control, &format!("\\u{:04x}", u32::from(control)));
                }
            }
        }
        self.buffer.extend([&json, "\n"]);
        Ok(())
    }
}
