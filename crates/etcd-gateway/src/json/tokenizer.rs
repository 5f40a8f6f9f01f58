//! Tokenizes a syntactically valid JSON value. Errors have the messages of Go's `protojson`.

use std::borrow::Cow;

/// The prefix of every error message.
const PREFIX: &str = "proto: ";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    ObjectOpen,
    ObjectClose,
    ArrayOpen,
    ArrayClose,
    /// An object key.
    Name,
    Text,
    Number,
    True,
    False,
    Null,
}

#[derive(Debug, Clone)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    at: usize,
    /// The source text.
    pub(crate) raw: &'a str,
    /// The unescaped content of a key or a string.
    pub(crate) text: Cow<'a, str>,
}

/// A tokenizer with one token of lookahead.
#[derive(Debug)]
pub(crate) struct Tokenizer<'a> {
    json: &'a [u8],
    at: usize,
    peeked: Option<Token<'a>>,
}

impl<'a> Tokenizer<'a> {
    /// `json` must be one value without leading whitespace.
    pub(crate) fn new(json: &'a [u8]) -> Tokenizer<'a> {
        Tokenizer { json, at: 0, peeked: None }
    }

    /// Returns the kind of the next token without consuming it.
    pub(crate) fn peek(&mut self) -> Result<Kind, String> {
        let token = self.read()?;
        let kind = token.kind;
        self.peeked = Some(token);
        Ok(kind)
    }

    /// The next token.
    ///
    /// # Panics
    /// At the end of the input. The caller must track which objects and arrays are open.
    pub(crate) fn read(&mut self) -> Result<Token<'a>, String> {
        if let Some(token) = self.peeked.take() {
            return Ok(token);
        }
        self.skip_separators();
        let at = self.at;
        let kind = match self.json[at] {
            b'{' => Kind::ObjectOpen,
            b'}' => Kind::ObjectClose,
            b'[' => Kind::ArrayOpen,
            b']' => Kind::ArrayClose,
            b'"' => return self.read_string(),
            b't' => Kind::True,
            b'f' => Kind::False,
            b'n' => Kind::Null,
            _ => Kind::Number,
        };
        let length = match kind {
            Kind::True | Kind::Null => 4,
            Kind::False => 5,
            Kind::Number => {
                let is_number_byte = |byte: &&u8| {
                    byte.is_ascii_digit() || matches!(byte, b'-' | b'+' | b'.' | b'e' | b'E')
                };
                self.json[at..].iter().take_while(is_number_byte).count()
            }
            _ => 1,
        };
        self.at += length;
        Ok(Token { kind, at, raw: self.raw(at), text: Cow::Borrowed("") })
    }

    /// Skips the next value, including nested ones.
    pub(crate) fn skip_value(&mut self) -> Result<(), String> {
        let mut open = 0_usize;
        loop {
            match self.read()?.kind {
                Kind::ObjectOpen | Kind::ArrayOpen => open += 1,
                Kind::ObjectClose | Kind::ArrayClose => open -= 1,
                _ => {}
            }
            if open == 0 {
                return Ok(());
            }
        }
    }

    /// The error for a token that is not allowed at its position.
    pub(crate) fn unexpected(&self, token: &Token<'_>) -> String {
        self.bad_syntax(token.at, &format!("unexpected token {}", token.raw))
    }

    /// The error for a token with invalid content.
    pub(crate) fn invalid(&self, token: &Token<'_>, reason: &str) -> String {
        format!("{PREFIX}({}): {reason}", self.position(token.at))
    }

    fn bad_syntax(&self, at: usize, reason: &str) -> String {
        format!("{PREFIX}syntax error ({}): {reason}", self.position(at))
    }

    /// Line and column, both counted from 1.
    fn position(&self, at: usize) -> String {
        let before = &self.json[..at];
        let lines = before.iter().filter(|byte| **byte == b'\n').count();
        let line = before.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        format!("line {}:{}", lines + 1, String::from_utf8_lossy(line).chars().count() + 1)
    }

    /// Skips whitespace, commas and colons.
    fn skip_separators(&mut self) {
        let rest = &self.json[self.at..];
        let is_separator = |byte: &&u8| matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | b',' | b':');
        self.at += rest.iter().take_while(is_separator).count();
    }

    /// The source text from `from` to the current offset. Strings in it must already be validated
    /// as UTF-8.
    fn raw(&self, from: usize) -> &'a str {
        std::str::from_utf8(&self.json[from..self.at]).expect("the token is valid UTF-8")
    }

    fn read_string(&mut self) -> Result<Token<'a>, String> {
        let at = self.at;
        let mut end = at + 1;
        let mut text = Cow::Borrowed("");
        loop {
            let special = self.json[end..].iter().position(|byte| matches!(byte, b'"' | b'\\'));
            let special = end + special.expect("the string is terminated");
            let plain = std::str::from_utf8(&self.json[end..special]);
            let plain = plain.map_err(|_| self.bad_syntax(at, "invalid UTF-8 in string"))?;
            if text.is_empty() {
                text = Cow::Borrowed(plain);
            } else {
                text.to_mut().push_str(plain);
            }
            if self.json[special] == b'"' {
                self.at = special + 1;
                break;
            }
            let (char, length) = self.escape(at, special)?;
            text.to_mut().push(char);
            end = special + length;
        }
        let rest = self.json[self.at..].trim_ascii_start();
        let kind = if rest.first() == Some(&b':') { Kind::Name } else { Kind::Text };
        Ok(Token { kind, at, raw: self.raw(at), text })
    }

    /// Decodes the escape sequence at `at`, and returns its character and length. `text` is the
    /// offset of the string, for errors.
    fn escape(&self, text: usize, at: usize) -> Result<(char, usize), String> {
        let char = match self.json[at + 1] {
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.code_unit(at).expect("the scanner has validated the escape");
                if let Some(char) = char::from_u32(u32::from(first)) {
                    return Ok((char, 6));
                }
                return match self.code_unit(at + 6).map(|second| [first, second]) {
                    Some(pair) => match char::decode_utf16(pair).next() {
                        Some(Ok(char)) => Ok((char, 12)),
                        _ => Err(self.bad_escape(text, at + 6)),
                    },
                    None => Err(self.bad_escape(text, at + 6)),
                };
            }
            other => char::from(other),
        };
        Ok((char, 2))
    }

    /// Decodes the `\uXXXX` escape at `at` to a UTF-16 code unit.
    fn code_unit(&self, at: usize) -> Option<u16> {
        let digits = self.json.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    }

    fn bad_escape(&self, text: usize, at: usize) -> String {
        match self.json.get(at..at + 6) {
            Some(code) => {
                let code = String::from_utf8_lossy(code);
                self.bad_syntax(text, &format!("invalid escape code {code:?} in string"))
            }
            None => format!("{PREFIX}unexpected EOF"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(json: &str) -> Result<Vec<String>, String> {
        let mut tokens = Tokenizer::new(json.as_bytes());
        assert_eq!(tokens.read()?.kind, Kind::ArrayOpen);
        let mut texts = Vec::new();
        while tokens.peek()? != Kind::ArrayClose {
            let token = tokens.read()?;
            texts.push(format!("{:?} {} {}", token.kind, token.raw, token.text));
        }
        Ok(texts)
    }

    #[test]
    fn strings_are_unescaped() {
        let json = r#"["a","\"\\\/\b\f\n\r\t","x\u00e9y","\ud83d\ude00!",""]"#;
        let expected = [
            "Text \"a\" a".to_owned(),
            "Text \"\\\"\\\\\\/\\b\\f\\n\\r\\t\" \"\\/\u{8}\u{c}\n\r\t".to_owned(),
            "Text \"x\\u00e9y\" x\u{e9}y".to_owned(),
            "Text \"\\ud83d\\ude00!\" \u{1f600}!".to_owned(),
            "Text \"\" ".to_owned(),
        ];
        assert_eq!(texts(json), Ok(expected.to_vec()));
    }

    #[test]
    fn unpaired_surrogates_and_invalid_utf8_are_rejected() {
        let error = |code| {
            Err(format!("proto: syntax error (line 2:2): invalid escape code {code} in string"))
        };
        assert_eq!(texts("[\n \"a\\ud83dxxxxxx\"]"), error("\"xxxxxx\""));
        assert_eq!(texts("[\n \"a\\ude00\\ud83d\"]"), error(r#""\\ud83d""#));
        assert_eq!(texts("[\"\\ud83d\"]"), Err("proto: unexpected EOF".to_owned()));
        let mut tokens = Tokenizer::new(b"\"a\xff\"");
        let error = "proto: syntax error (line 1:1): invalid UTF-8 in string";
        assert_eq!(tokens.peek(), Err(error.to_owned()));
    }

    #[test]
    fn nested_values_are_skipped() {
        let mut tokens = Tokenizer::new(b"{\"a\" : {\"b\":[1,[],{}]} , \"c\":-1.5e3}");
        tokens.read().expect("open");
        tokens.read().expect("a");
        tokens.skip_value().expect("valid input");
        let name = tokens.read().expect("c");
        assert_eq!((name.kind, &*name.text), (Kind::Name, "c"));
        assert_eq!(tokens.read().expect("a number").raw, "-1.5e3");
        assert_eq!(tokens.read().expect("close").kind, Kind::ObjectClose);
    }
}
