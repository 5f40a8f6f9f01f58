//! Reads a password by one rule, so that a file means the same password to each command.

use std::io::{self, BufRead};

use crate::bounded::{read_line, read_to_end};
use crate::text::decode;

/// The bound of a password's line or file.
pub const MAX_PASSWORD_BYTES: u64 = 64 << 10;

/// Reads the first line, and drops its outer blanks, as etcd's prompt does. Of UTF-8, the further lines stay unread.
///
/// # Errors
/// The input cannot be read, is no text, or is larger than [`MAX_PASSWORD_BYTES`].
pub fn read_password(mut input: impl BufRead) -> io::Result<String> {
    let mut bytes = read_line(&mut input, MAX_PASSWORD_BYTES)?;
    // In UTF-16, the byte of a newline is only a part of a character.
    if str::from_utf8(&bytes).is_err() {
        bytes.extend(read_to_end(input, MAX_PASSWORD_BYTES)?);
    }
    Ok(decode(&bytes)?.lines().next().unwrap_or_default().trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::encodings;

    #[test]
    fn encodings_line_ends_and_outer_blanks_make_no_difference() {
        for end in ["", "\n", " \t\r\n", "\r", "\n\nmore\n"] {
            for bytes in encodings(&format!(" two 上words{end}")) {
                assert_eq!(read_password(&bytes[..]).unwrap(), "two 上words");
            }
        }
        assert!(read_password(&b"caf\xe9\n"[..]).is_err());
    }

    #[test]
    fn the_next_line_is_left_for_the_next_reader() {
        let mut input = &b"a\nb\n"[..];
        assert_eq!(read_password(&mut input).unwrap(), "a");
        assert_eq!(input, b"b\n");
    }
}
