//! Finds the end of a JSON value byte by byte, and reports syntax errors with the messages of Go's
//! `encoding/json`.

/// The maximum nesting depth of arrays and objects.
const MAX_DEPTH: usize = 10_000;

/// A state machine that validates one JSON value.
#[derive(Debug)]
pub(crate) struct Scanner {
    state: State,
    stack: Vec<Context>,
    depth: usize,
}

/// The result of scanning one byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanResult {
    /// The value continues.
    Inside,
    /// This byte is the last of the value.
    Last,
    /// The value ended before this byte.
    Ended,
}

/// The scanner's state, which determines the bytes that may come next.
#[derive(Debug, Clone, Copy)]
enum State {
    Value,
    ValueOrEnd,
    Key,
    KeyOrEnd,
    /// A value or a key has ended.
    After,
    String,
    Escape,
    /// Inside a `\u` escape, with this many hexadecimal digits left.
    Hex(u8),
    Minus,
    Zero,
    Digits,
    Point,
    Fraction,
    Exponent,
    ExponentSign,
    ExponentDigits,
    /// Inside `true`, `false` or `null`, with this many bytes matched.
    Literal(&'static str, usize),
}

/// The part of the enclosing object or array that is being scanned.
#[derive(Debug, Clone, Copy)]
enum Context {
    Key,
    Member,
    Array,
}

impl Scanner {
    pub(crate) fn new() -> Scanner {
        Scanner { state: State::Value, stack: Vec::new(), depth: 0 }
    }

    /// The maximum nesting depth so far: 1 for an object of scalars.
    pub(crate) fn depth(&self) -> usize {
        self.depth
    }

    /// Whether the value is complete if the input ends here. A number has no closing delimiter.
    pub(crate) fn may_end(&self) -> bool {
        self.stack.is_empty()
            && matches!(
                self.state,
                State::Zero | State::Digits | State::Fraction | State::ExponentDigits
            )
    }

    /// Scans the next byte. The error is Go's syntax error message.
    pub(crate) fn step(&mut self, byte: u8) -> Result<ScanResult, String> {
        match self.state {
            State::Value | State::ValueOrEnd | State::Key | State::KeyOrEnd if is_space(byte) => {}
            State::Value => self.begin_value(byte)?,
            State::ValueOrEnd if byte == b']' => return self.after(byte),
            State::ValueOrEnd => self.begin_value(byte)?,
            State::KeyOrEnd if byte == b'}' => {
                self.set_context(Context::Member);
                return self.after(byte);
            }
            State::Key | State::KeyOrEnd => match byte {
                b'"' => self.state = State::String,
                _ => return Err(syntax_error(byte, "looking for beginning of object key string")),
            },
            State::After => return self.after(byte),
            State::String => match byte {
                b'"' => return Ok(self.end_scalar()),
                b'\\' => self.state = State::Escape,
                0..0x20 => return Err(syntax_error(byte, "in string literal")),
                _ => {}
            },
            State::Escape => match byte {
                b'b' | b'f' | b'n' | b'r' | b't' | b'\\' | b'/' | b'"' => {
                    self.state = State::String
                }
                b'u' => self.state = State::Hex(4),
                _ => return Err(syntax_error(byte, "in string escape code")),
            },
            State::Hex(left) if byte.is_ascii_hexdigit() => {
                self.state = if left == 1 { State::String } else { State::Hex(left - 1) };
            }
            State::Hex(_) => return Err(syntax_error(byte, "in \\u hexadecimal character escape")),
            State::Literal(literal, seen) => {
                let expected = literal.as_bytes()[seen];
                if byte != expected {
                    let context =
                        format!("in literal {literal} (expecting '{}')", expected as char);
                    return Err(syntax_error(byte, &context));
                }
                if seen + 1 == literal.len() {
                    return Ok(self.end_scalar());
                }
                self.state = State::Literal(literal, seen + 1);
            }
            _ => return self.number(byte),
        }
        Ok(ScanResult::Inside)
    }

    fn begin_value(&mut self, byte: u8) -> Result<(), String> {
        self.state = match byte {
            b'{' => {
                self.enter(byte, Context::Key)?;
                State::KeyOrEnd
            }
            b'[' => {
                self.enter(byte, Context::Array)?;
                State::ValueOrEnd
            }
            b'"' => State::String,
            b'-' => State::Minus,
            b'0' => State::Zero,
            b'1'..=b'9' => State::Digits,
            b't' => State::Literal("true", 1),
            b'f' => State::Literal("false", 1),
            b'n' => State::Literal("null", 1),
            _ => return Err(syntax_error(byte, "looking for beginning of value")),
        };
        Ok(())
    }

    fn enter(&mut self, byte: u8, context: Context) -> Result<(), String> {
        if self.stack.len() == MAX_DEPTH {
            return Err(syntax_error(byte, "exceeded max depth"));
        }
        self.stack.push(context);
        self.depth = self.depth.max(self.stack.len());
        Ok(())
    }

    fn set_context(&mut self, context: Context) {
        *self.stack.last_mut().expect("the scanner is inside an object") = context;
    }

    /// Scans a byte of a number, or the first byte after it.
    fn number(&mut self, byte: u8) -> Result<ScanResult, String> {
        self.state = match (self.state, byte) {
            (State::Minus, b'0') => State::Zero,
            (State::Minus, b'1'..=b'9') | (State::Digits, b'0'..=b'9') => State::Digits,
            (State::Minus, _) => return Err(syntax_error(byte, "in numeric literal")),
            (State::Zero | State::Digits, b'.') => State::Point,
            (State::Zero | State::Digits | State::Fraction, b'e' | b'E') => State::Exponent,
            (State::Point | State::Fraction, b'0'..=b'9') => State::Fraction,
            (State::Point, _) => {
                return Err(syntax_error(byte, "after decimal point in numeric literal"));
            }
            (State::Exponent, b'+' | b'-') => State::ExponentSign,
            (State::Exponent | State::ExponentSign | State::ExponentDigits, b'0'..=b'9') => {
                State::ExponentDigits
            }
            (State::Exponent | State::ExponentSign, _) => {
                return Err(syntax_error(byte, "in exponent of numeric literal"));
            }
            _ if self.stack.is_empty() => return Ok(ScanResult::Ended),
            _ => return self.after(byte),
        };
        Ok(ScanResult::Inside)
    }

    /// Handles the last byte of a literal or a string.
    fn end_scalar(&mut self) -> ScanResult {
        self.state = State::After;
        if self.stack.is_empty() { ScanResult::Last } else { ScanResult::Inside }
    }

    /// Scans a byte that follows a value or a key.
    fn after(&mut self, byte: u8) -> Result<ScanResult, String> {
        self.state = State::After;
        if is_space(byte) {
            return Ok(ScanResult::Inside);
        }
        match (self.stack.last().expect("the outermost value has not ended"), byte) {
            (Context::Key, b':') => {
                self.set_context(Context::Member);
                self.state = State::Value;
            }
            (Context::Member, b',') => {
                self.set_context(Context::Key);
                self.state = State::Key;
            }
            (Context::Array, b',') => self.state = State::Value,
            (Context::Member, b'}') | (Context::Array, b']') => {
                self.stack.pop();
                if self.stack.is_empty() {
                    return Ok(ScanResult::Last);
                }
            }
            (Context::Key, _) => return Err(syntax_error(byte, "after object key")),
            (Context::Member, _) => return Err(syntax_error(byte, "after object key:value pair")),
            (Context::Array, _) => return Err(syntax_error(byte, "after array element")),
        }
        Ok(ScanResult::Inside)
    }
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

fn syntax_error(byte: u8, context: &str) -> String {
    format!("invalid character '{}' {context}", quoted(byte))
}

/// Escapes a byte as Go escapes the character with that code point.
fn quoted(byte: u8) -> String {
    match byte {
        b'\'' => "\\'".to_owned(),
        b'\\' => "\\\\".to_owned(),
        0x07 => "\\a".to_owned(),
        0x08 => "\\b".to_owned(),
        0x0c => "\\f".to_owned(),
        b'\n' => "\\n".to_owned(),
        b'\r' => "\\r".to_owned(),
        b'\t' => "\\t".to_owned(),
        0x0b => "\\v".to_owned(),
        0..0x20 | 0x7f => format!("\\x{byte:02x}"),
        0x80..=0xa0 | 0xad => format!("\\u{byte:04x}"),
        _ => char::from(byte).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the length and the depth of the first value, or its syntax error.
    fn scan(text: &str) -> Result<(usize, usize), String> {
        let mut scanner = Scanner::new();
        for (at, byte) in text.bytes().enumerate() {
            match scanner.step(byte)? {
                ScanResult::Inside => {}
                ScanResult::Last => return Ok((at + 1, scanner.depth())),
                ScanResult::Ended => return Ok((at, scanner.depth())),
            }
        }
        let end = if scanner.may_end() { text.len() } else { 0 };
        Ok((end, scanner.depth()))
    }

    #[test]
    fn the_end_of_a_value_is_found() {
        for (text, rest) in [
            ("{}", "{}"),
            (" { \"a\" : [ 1 , -2.5e+7, true, null, {}, [] ], \"b\\u00e9\":\"}\" }", "x"),
            ("\"a\\\"b\"", ","),
            ("true", "x"),
            ("null", ""),
        ] {
            let (end, _) = scan(&format!("{text}{rest}")).expect("valid input");
            assert_eq!(end, text.len(), "{text}");
        }
        assert_eq!(scan("12 "), Ok((2, 0)));
        assert_eq!(scan("-0.5E-3"), Ok((7, 0)));
        assert_eq!(scan("12abc"), Ok((2, 0)));
        assert_eq!(scan("[[],[{}]]"), Ok((9, 3)));
        assert_eq!(scan("{\"a\":"), Ok((0, 1)));
        assert_eq!(scan("1e"), Ok((0, 0)));
    }

    #[test]
    fn syntax_errors_match_go() {
        for (text, context) in [
            ("x", "'x' looking for beginning of value"),
            ("{x", "'x' looking for beginning of object key string"),
            ("{\"a\":1,}", "'}' looking for beginning of object key string"),
            ("{\"a\"x", "'x' after object key"),
            ("{\"a\":1\"", "'\"' after object key:value pair"),
            ("[1 2", "'2' after array element"),
            ("[1,]", "']' looking for beginning of value"),
            ("\"a\nb", "'\\n' in string literal"),
            ("\"\\x", "'x' in string escape code"),
            ("\"\\u00g", "'g' in \\u hexadecimal character escape"),
            ("-a", "'a' in numeric literal"),
            ("1.e", "'e' after decimal point in numeric literal"),
            ("1e'", "'\\'' in exponent of numeric literal"),
            ("tRue", "'R' in literal true (expecting 'r')"),
            ("nulx", "'x' in literal null (expecting 'l')"),
            ("\u{0}", "'\\x00' looking for beginning of value"),
            ("\u{e9}", "'\u{c3}' looking for beginning of value"),
            ("]", "']' looking for beginning of value"),
        ] {
            assert_eq!(scan(text), Err(format!("invalid character {context}")), "{text}");
        }
        let deep = "[".repeat(MAX_DEPTH);
        assert_eq!(scan(&deep), Ok((0, MAX_DEPTH)));
        assert_eq!(scan(&(deep + "[")), Err("invalid character '[' exceeded max depth".to_owned()));
    }
}
