//! Splits a file into JSON objects, with any white space in and between them.

use std::io::{self, BufRead, Read};

use etcd_cli::{Failure, quote};
use serde::de::DeserializeOwned;

use crate::Result;

/// The longest object. It may have many keys, but by default a member takes values of up to 1.5 MiB.
const MAX_OBJECT_BYTES: u64 = 256 << 20;

pub(super) struct Objects<R> {
    text: R,
    /// The number of the line that has the next byte.
    line: u64,
}

impl<R: BufRead> Objects<R> {
    pub(super) fn new(text: R) -> Objects<R> {
        Objects { text, line: 1 }
    }

    /// The next object, with the number of the line in which it begins.
    pub(super) fn next<T: DeserializeOwned>(&mut self) -> Result<Option<(u64, T)>> {
        let Some(first) = self.skip_white_space()? else { return Ok(None) };
        let number = self.line;
        if first != b'{' {
            return Err(bad_line(number, "it is no JSON object, as each line of an export is"));
        }
        // The parser reads no byte beyond the closing brace.
        let mut bounded = self.take(MAX_OBJECT_BYTES);
        match T::deserialize(&mut serde_json::Deserializer::from_reader(&mut bounded)) {
            Ok(object) => Ok(Some((number, object))),
            Err(_) if bounded.limit() == 0 => {
                let reason = format!("it has over {} MiB: use export", MAX_OBJECT_BYTES >> 20);
                Err(bad_line(number, &reason))
            }
            Err(error) if error.is_io() => Err(error.into()),
            Err(error) => Err(bad_line(number, &describe(&error, number))),
        }
    }

    /// Returns the next other byte, which stays unread.
    fn skip_white_space(&mut self) -> io::Result<Option<u8>> {
        loop {
            match self.text.fill_buf()?.first().copied() {
                Some(byte) if byte.is_ascii_whitespace() => self.read_exact(&mut [0])?,
                other => return Ok(other),
            }
        }
    }
}

impl<R: Read> Read for Objects<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.text.read(buffer)?;
        for byte in &buffer[..length] {
            self.line += u64::from(*byte == b'\n');
        }
        Ok(length)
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
