//! Shows users' text in messages, as Go's `%q` does. Rust's `{:?}` and `escape_debug` would also escape combining marks,
//! without which Hindi or Thai cannot be read.

use std::fmt::Write as _;

use icu_properties::CodePointMapData;
use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};

/// The text in double quotes, with escapes for unprintable characters and invalid UTF-8.
pub fn quote(text: impl AsRef<[u8]>) -> String {
    let text = text.as_ref();
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for chunk in text.utf8_chunks() {
        escape(chunk.valid(), &mut quoted);
        for byte in chunk.invalid() {
            write!(quoted, "\\x{byte:02x}").expect("writing to a string cannot fail");
        }
    }
    quoted + "\""
}

/// The texts in brackets, each as [`quote`] writes it.
pub fn quote_list(texts: impl IntoIterator<Item: AsRef<[u8]>>) -> String {
    format!("[{}]", Vec::from_iter(texts.into_iter().map(quote)).join(", "))
}

/// The text with escapes for unprintable characters, so that it stays on its line and a terminal only shows it.
pub fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for char in text.chars() {
        match char {
            '"' | '\\' => shown.push(char),
            _ => escape(char.encode_utf8(&mut [0; 4]), &mut shown),
        }
    }
    shown
}

/// As in Go: letters, marks, numbers, punctuation, symbols, and the plain space.
pub fn is_printable(char: char) -> bool {
    if char.is_ascii() {
        return !char.is_ascii_control();
    }
    let unprintable = GeneralCategoryGroup::Other.union(GeneralCategoryGroup::Separator);
    !unprintable.contains(CodePointMapData::<GeneralCategory>::new().get(char))
}

fn escape(text: &str, quoted: &mut String) {
    for char in text.chars() {
        match char {
            '"' | '\\' => quoted.extend(['\\', char]),
            '\u{7}' => quoted.push_str("\\a"),
            '\u{8}' => quoted.push_str("\\b"),
            '\u{c}' => quoted.push_str("\\f"),
            '\n' => quoted.push_str("\\n"),
            '\r' => quoted.push_str("\\r"),
            '\t' => quoted.push_str("\\t"),
            '\u{b}' => quoted.push_str("\\v"),
            _ if is_printable(char) => quoted.push(char),
            _ => {
                let escaped = match u32::from(char) {
                    code @ ..0x80 => write!(quoted, "\\x{code:02x}"),
                    code @ ..0x1_0000 => write!(quoted, "\\u{code:04x}"),
                    code => write!(quoted, "\\U{code:08x}"),
                };
                escaped.expect("writing to a string cannot fail");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unprintable_characters_are_escaped() {
        for (text, quoted) in [
            ("plain 'text'", r#""plain 'text'""#),
            ("\"\\", r#""\"\\""#),
            ("a\tb\n\u{7}\u{0}\u{7f}", r#""a\tb\n\a\x00\x7f""#),
            ("\u{e9}\u{301}\u{200b}\u{a0}", "\"\u{e9}\u{301}\\u200b\\u00a0\""),
            ("\u{e0001}", r#""\U000e0001""#),
        ] {
            assert_eq!(quote(text), quoted);
        }
    }

    #[test]
    fn printable_text_is_not_escaped_twice() {
        let once = printable("\u{e9} \"a\\b\"\n\u{1b}[2J\u{9b}\u{202e}");
        assert_eq!(once, "\u{e9} \"a\\b\"\\n\\x1b[2J\\u009b\\u202e");
        assert_eq!(printable(&once), once);
    }

    #[test]
    fn each_text_of_a_list_is_quoted() {
        assert_eq!(quote_list(["नमस्ते", "\u{202e}\""]), r#"["नमस्ते", "\u202e\""]"#);
    }
}
