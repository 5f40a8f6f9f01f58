//! Quotes text as Go does, for etcd's error messages, and for a shell.

use std::fmt::Write as _;

use icu_properties::CodePointMapData;
use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};

/// The text in double quotes, with escapes for unprintable characters and invalid UTF-8.
pub fn quote(text: impl AsRef<[u8]>) -> String {
    let mut quoted = String::from('"');
    for chunk in text.as_ref().utf8_chunks() {
        escape(chunk.valid(), &mut quoted);
        for byte in chunk.invalid() {
            write!(quoted, "\\x{byte:02x}").expect("writing to a string cannot fail");
        }
    }
    quoted + "\""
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

/// The same line of JSON with escapes for all but printable ASCII. JSON allows other control characters, and terminals obey them.
pub fn printable_json(json: &str) -> String {
    let mut text = String::new();
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => text.push(byte.into()),
            _ => text += &format!("\\u{unit:04x}"),
        }
    }
    text
}

/// The bytes as one word for any POSIX shell, quoted only if they need it. A terminal only shows it.
///
/// It never has the form `$'…'`, which dash takes for other bytes without an error.
pub fn shell_word(word: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-:,=@+".contains(byte);
    if !word.is_empty() && word.iter().all(is_plain) {
        return word.escape_ascii().to_string();
    }
    if let Ok(text) = str::from_utf8(word)
        && text.chars().all(is_printable)
    {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    // A command substitution drops the newlines at its end.
    if let Some(start) = word.strip_suffix(b"\n") {
        let newlines = 1 + start.iter().rev().take_while(|byte| **byte == b'\n').count();
        return format!(
            "{}'{}'",
            shell_word(&word[..word.len() - newlines]),
            "\n".repeat(newlines)
        );
    }
    // printf would take a first hyphen for an option.
    let escaped = word.iter().map(|byte| match is_plain(byte) && *byte != b'-' {
        true => char::from(*byte).to_string(),
        false => format!("\\{byte:03o}"),
    });
    format!("\"$(printf '{}')\"", String::from_iter(escaped))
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

/// The text in backquotes where that is possible, else in double quotes.
pub(crate) fn backquote(text: &str) -> String {
    let fits = |char: char| char == '\t' || !(char.is_control() || "`\u{feff}".contains(char));
    if text.chars().all(fits) { format!("`{text}`") } else { quote(text) }
}

/// As in Go: letters, marks, numbers, punctuation, symbols, and the plain space.
fn is_printable(char: char) -> bool {
    let unprintable = GeneralCategoryGroup::Other.union(GeneralCategoryGroup::Separator);
    char == ' ' || !unprintable.contains(CodePointMapData::<GeneralCategory>::new().get(char))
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
    fn each_shell_reads_a_word_as_its_bytes() {
        let all_bytes = Vec::from_iter(1..=u8::MAX);
        let texts =
            ["", "/a", "/café/", "/हिन्दी/", "it's $(false) `false` \\", "-\t%s1", "a\nb\n\n", "\n"];
        for word in texts.map(str::as_bytes).into_iter().chain([&all_bytes[..], b"/caf\xc3"]) {
            let quoted = shell_word(word);
            assert!(quoted.chars().all(|char| is_printable(char) || char == '\n'), "{quoted}");
            for shell in ["sh", "bash"] {
                let script = format!("printf '<%s>' {quoted}");
                let output = std::process::Command::new(shell).args(["-c", &script]).output();
                assert_eq!(
                    output.unwrap().stdout,
                    [b"<", word, b">"].concat(),
                    "{shell}: {quoted}"
                );
            }
        }
        assert_eq!(shell_word("/café/".as_bytes()), "'/café/'");
    }

    #[test]
    fn text_with_a_backquote_gets_double_quotes() {
        assert_eq!(backquote("a \"b\""), "`a \"b\"`");
        assert_eq!(backquote("a`b"), "\"a`b\"");
    }
}
