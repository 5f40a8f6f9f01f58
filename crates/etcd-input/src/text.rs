//! Turns the bytes of a user's file into text.

use std::io::{self, ErrorKind, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::bounded::read_file;

/// The bytes are neither UTF-8, nor UTF-16 with a byte order mark.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {} is not UTF-8 text: save it as UTF-8", self.before.split('\n').count())]
pub struct NotText {
    /// The text before the first invalid byte.
    pub before: String,
}

impl From<NotText> for io::Error {
    fn from(error: NotText) -> io::Error {
        io::Error::new(ErrorKind::InvalidData, error)
    }
}

/// Reads UTF-8, or UTF-16 with a byte order mark, as UTF-8 without the mark. It checks nothing: invalid UTF-8
/// passes as it is, and invalid UTF-16 becomes U+FFFD.
pub fn decoder(input: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input)
}

/// Like [`decoder`], for a whole text.
///
/// # Errors
/// The bytes are invalid, or have a NUL, as UTF-16 without its mark has.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let mut decoded = Vec::new();
    decoder(bytes).read_to_end(&mut decoded).expect("a slice can be read");
    let text = String::from_utf8_lossy(&decoded);
    // In valid UTF-8, a U+FFFD is the author's own.
    let is_utf8 = str::from_utf8(bytes).is_ok();
    let is_invalid = |char| char == '\0' || char == char::REPLACEMENT_CHARACTER && !is_utf8;
    match text.find(is_invalid) {
        Some(at) => Err(NotText { before: text[..at].to_owned() }),
        None => Ok(text.into_owned()),
    }
}

/// Reads and decodes a whole file.
///
/// # Errors
/// As [`read_file`] and [`decode`].
pub fn read_text(path: impl AsRef<Path>, max_bytes: u64) -> io::Result<String> {
    Ok(decode(&read_file(path, max_bytes)?)?)
}

/// The text as editors and shells save it.
#[cfg(test)]
pub(crate) fn encodings(text: &str) -> [Vec<u8>; 4] {
    let marked = format!("\u{feff}{text}");
    let utf16 = |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect();
    [text.into(), marked.as_bytes().into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encoding_gives_the_same_text() {
        for text in ["a", "é\r\n𝄞\u{feff}", &"long ".repeat(5000)] {
            for bytes in encodings(text) {
                assert_eq!(decode(&bytes).unwrap(), text);
            }
        }
        assert_eq!(decode("\u{fffd}".as_bytes()).unwrap(), "\u{fffd}");
    }

    #[test]
    fn what_is_no_text_is_refused_with_its_line() {
        for bytes in encodings("a\nb𝄞") {
            for cut in 1..=3 {
                assert_eq!(decode(&bytes[..bytes.len() - cut]).unwrap_err().before, "a\nb");
            }
        }
        let error = decode(b"a\ncaf\xe9\n").unwrap_err();
        assert_eq!(error.to_string(), "line 2 is not UTF-8 text: save it as UTF-8");
        assert_eq!(decode(b"a\0b\0").unwrap_err().before, "a");
    }
}
