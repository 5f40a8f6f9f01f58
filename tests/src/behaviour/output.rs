//! The indented text output of a script step. The middle of a long list is replaced by a digest.

use tonic::Status;

/// Lists with more lines are shortened.
const MAX_LIST_LINES: usize = 12;

/// The number of lines that are kept at each end of a shortened list.
const KEPT_LINES: usize = 2;

/// A builder for indented lines.
#[derive(Debug, Default)]
pub struct Output {
    lines: Vec<String>,
    indent: usize,
}

/// A message that can be printed in script format.
pub trait Show {
    /// Appends the message to `output`.
    fn show(&self, output: &mut Output);
}

/// Formats a status, like `InvalidArgument: etcdserver: key is not provided`.
pub fn show_status(status: &Status) -> String {
    // Some Go builds put a no-break space after `proto:`, so that nobody relies on the text.
    let message = status.message().replace('\u{a0}', " ");
    format!("{:?}: {message}", status.code()).trim_end().to_owned()
}

impl Output {
    /// Returns the lines, each with a trailing newline.
    pub fn text(&self) -> String {
        self.lines.iter().map(|line| format!("{line}\n")).collect()
    }

    /// Adds a line.
    pub fn line(&mut self, line: impl AsRef<str>) {
        let line = format!("{}{}", "  ".repeat(self.indent), line.as_ref());
        self.lines.push(line.trim_end().to_owned());
    }

    /// The number of lines.
    pub fn len(&self) -> usize {
        self.lines.len()
    }

    /// Whether there are no lines.
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Inserts a word at the start of a line, which must have the current indentation.
    ///
    /// # Panics
    ///
    /// When the line does not exist.
    pub fn prefix_line(&mut self, number: usize, word: &str) {
        self.lines[number].insert_str(2 * self.indent, &format!("{word} "));
    }

    /// Indents the lines that `write` adds by one level.
    pub fn indented(&mut self, write: impl FnOnce(&mut Output)) {
        self.indent += 1;
        write(self);
        self.indent -= 1;
    }

    /// Adds an indented list. The middle of a long list is replaced by a digest.
    pub fn list<T>(&mut self, items: &[T], mut write: impl FnMut(&T, &mut Output)) {
        let start = self.lines.len();
        self.indented(|output| items.iter().for_each(|item| write(item, output)));
        let count = self.lines.len() - start;
        if count > MAX_LIST_LINES {
            let middle = start + KEPT_LINES..self.lines.len() - KEPT_LINES;
            let digest = digest(&self.lines[middle.clone()]);
            let indent = "  ".repeat(self.indent + 1);
            let line = format!("{indent}... {} more, digest {digest:08x}", count - 2 * KEPT_LINES);
            self.lines.splice(middle, [line]);
        }
    }
}

/// The 32-bit FNV-1a hash of the lines.
fn digest(lines: &[String]) -> u32 {
    let bytes = lines.iter().flat_map(|line| line.bytes().chain(*b"\n"));
    bytes.fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
