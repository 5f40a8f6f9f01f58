//! Splits the input lines of `txn` and `watch` into words.

use etcd_cli::Failure;

use crate::Result;

/// Splits at spaces. A word may be in single quotes, or in double quotes with Go's escapes. A quote
/// that is never closed is skipped.
pub fn split(mut line: &[u8]) -> Result<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    loop {
        line = line.trim_ascii_start();
        let Some(&first) = line.first() else { return Ok(words) };
        if !matches!(first, b'"' | b'\'') {
            words.push(take_word(&mut line).to_vec());
        } else if closing_quote(line).is_some() {
            words.push(
                take_quoted(&mut line).ok_or_else(|| Failure::invalid_input("invalid syntax"))?,
            );
        } else {
            line = &line[1..];
        }
    }
}

/// Removes and returns everything before the first space.
pub fn take_word<'t>(text: &mut &'t [u8]) -> &'t [u8] {
    let (word, rest) =
        text.split_at(text.iter().position(u8::is_ascii_whitespace).unwrap_or(text.len()));
    *text = rest;
    word
}

/// Removes spaces and a string literal of Go, and returns its value.
pub fn take_literal(text: &mut &[u8]) -> Option<Vec<u8>> {
    *text = text.trim_ascii_start();
    if matches!(text.first()?, b'"' | b'`') { take_quoted(text) } else { None }
}

fn take_quoted(text: &mut &[u8]) -> Option<Vec<u8>> {
    let end = closing_quote(text)?;
    let value = if text[0] == b'"' { unescape(&text[1..end])? } else { text[1..end].to_vec() };
    *text = &text[end + 1..];
    Some(value)
}

/// The position of the quote that matches the first byte.
fn closing_quote(text: &[u8]) -> Option<usize> {
    let mut at = 1;
    while *text.get(at)? != text[0] {
        at += if text[0] == b'"' && text[at] == b'\\' { 2 } else { 1 };
    }
    Some(at)
}

fn unescape(mut text: &[u8]) -> Option<Vec<u8>> {
    let mut value = Vec::new();
    while let Some(&byte) = text.split_off_first() {
        if byte != b'\\' {
            value.push(byte);
        } else if text.first()?.is_ascii_digit() {
            value.push(take_number(&mut text, 3, 8)?.try_into().ok()?);
        } else {
            match *text.split_off_first()? {
                b'x' => value.push(take_number(&mut text, 2, 16)?.try_into().ok()?),
                letter @ (b'u' | b'U') => {
                    let code = take_number(&mut text, if letter == b'u' { 4 } else { 8 }, 16)?;
                    value.extend(char::from_u32(code)?.to_string().bytes());
                }
                letter => {
                    let at = b"abfnrtv\\\"".iter().position(|&known| known == letter)?;
                    value.push(b"\x07\x08\x0c\n\r\t\x0b\\\""[at]);
                }
            }
        }
    }
    Some(value)
}

fn take_number(text: &mut &[u8], digits: usize, radix: u32) -> Option<u32> {
    let mut digits = text.split_off(..digits)?.iter();
    digits.try_fold(0, |number, &digit| Some(number * radix + char::from(digit).to_digit(radix)?))
}
