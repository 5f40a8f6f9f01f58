//! Quotes text for a shell, for a terminal that shows JSON, and in Go's backquotes.

use etcd_input::{is_printable, quote};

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

/// The text in backquotes where that is possible, else in double quotes.
pub(crate) fn backquote(text: &str) -> String {
    let fits = |char: char| char == '\t' || !(char.is_control() || "`\u{feff}".contains(char));
    if text.chars().all(fits) { format!("`{text}`") } else { quote(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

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
