//! Splits a file into JSON objects, with any white space in and between them.

use std::io::{BufRead, Read as _};

use etcd_cli::{Failure, quote};
use etcd_console::Result;
use serde::de::DeserializeOwned;

/// The longest object. It may have many keys, but by default a member takes values of up to 1.5 MiB.
const MAX_OBJECT_BYTES: u64 = 256 << 20;
/// The least text that is read at a time. It is still in the processor's cache when it is parsed.
const CHUNK_BYTES: u64 = 64 << 10;

pub(super) struct Objects<R> {
    text: R,
    /// Whole lines, so that no number is cut in two. Parsing a slice is several times faster than parsing a reader.
    buffer: Vec<u8>,
    /// How much of the buffer is parsed.
    parsed: usize,
    /// The number of the line that has the next byte.
    line: u64,
}

impl<R: BufRead> Objects<R> {
    pub(super) fn new(text: R) -> Objects<R> {
        Objects { text, buffer: Vec::new(), parsed: 0, line: 1 }
    }

    /// The next object, with the number of the line in which it begins.
    pub(super) fn next<T: DeserializeOwned>(&mut self) -> Result<Option<(u64, T)>> {
        loop {
            self.advance(self.rest().len() - self.rest().trim_ascii_start().len());
            let number = self.line;
            if self.rest().first().is_some_and(|first| *first != b'{') {
                return Err(bad_line(number, "it is no JSON object, as each line of an export is"));
            }
            let mut values = serde_json::Deserializer::from_slice(self.rest()).into_iter();
            let outcome = values.next().transpose();
            self.advance(values.byte_offset());
            let needs_more =
                outcome.as_ref().map_or_else(serde_json::Error::is_eof, Option::is_none);
            if !(needs_more && self.read_more()?) {
                let object =
                    outcome.map_err(|error| bad_line(number, &describe(&error, number)))?;
                return Ok(object.map(|object| (number, object)));
            }
        }
    }

    fn rest(&self) -> &[u8] {
        &self.buffer[self.parsed..]
    }

    fn advance(&mut self, length: usize) {
        self.line += memchr::memchr_iter(b'\n', &self.rest()[..length]).count() as u64;
        self.parsed += length;
    }

    /// At least doubles the unparsed text, so that a long object is parsed only a few times. False at the file's end.
    fn read_more(&mut self) -> Result<bool> {
        self.buffer.drain(..self.parsed);
        self.parsed = 0;
        let held = self.buffer.len() as u64;
        if held >= MAX_OBJECT_BYTES {
            let reason = format!("it has over {} MiB: use export", MAX_OBJECT_BYTES >> 20);
            return Err(bad_line(self.line, &reason));
        }
        let mut text = self.text.by_ref().take(MAX_OBJECT_BYTES - held);
        let length = text.by_ref().take(held.max(CHUNK_BYTES)).read_to_end(&mut self.buffer)?;
        text.read_until(b'\n', &mut self.buffer)?;
        Ok(length > 0)
    }
}

pub(super) fn bad_line(number: u64, reason: &str) -> Failure {
    Failure::invalid_input(format!("line {number}: {reason}"))
}

/// serde's message for the object that begins in `first_line`. It may repeat a part of the file.
fn describe(error: &serde_json::Error, first_line: u64) -> String {
    let message = error.to_string();
    let cause = message.rsplit_once(" at line ").map_or(&*message, |(cause, _)| cause);
    let cause = match cause {
        _ if error.is_eof() => return "the file ends too early, inside this object".to_owned(),
        "invalid unicode code point" => "it is not UTF-8: save the file as UTF-8".to_owned(),
        _ if cause.contains(char::is_control) => quote(cause),
        _ => cause.to_owned(),
    };
    match error.line() as u64 {
        ..=1 => format!("{cause} at column {}", error.column()),
        line => format!("{cause} in line {}", first_line + line - 1),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn objects_and_their_lines_are_found_across_chunks() {
        let numbers = CHUNK_BYTES as usize / 2;
        let long = format!("{{\"a\": [\n{}0]}}\n", "-1.5,\n".repeat(numbers));
        let text = format!("\n{long}{{}} {{}}");
        let mut objects = Objects::new(text.as_bytes());
        let lines = std::iter::from_fn(|| Some(objects.next::<Value>().unwrap()?.0));
        let last = numbers as u64 + 4;
        assert_eq!(Vec::from_iter(lines), [2, last, last]);
    }
}
