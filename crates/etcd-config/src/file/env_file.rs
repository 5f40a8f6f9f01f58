//! Parses an environment file with the syntax of systemd's `EnvironmentFile=`.
//!
//! A value may be unquoted, single-quoted, double-quoted, or a concatenation of such parts. A
//! backslash at the end of a line continues it. In an unquoted value a backslash escapes any
//! character; in double quotes only `"`, `\`, `` ` `` and `$`. Lines that start with `#` or `;` are
//! comments. Variables are not expanded.
//!
//! Such files are also written for shells and as INI files. So `export` before a name, a comment
//! after a quoted value and `[headings]` are skipped, except by [`variables_of_environment_file`].

use std::iter::Peekable;
use std::str::Chars;

use etcd_input::quote;

use crate::diagnostic::Position;

/// One `NAME=value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) name: String,
    pub(crate) value: String,
    /// Where the name begins.
    pub(crate) position: Position,
    /// Whether an unquoted part of the value looks like a comment.
    pub(crate) includes_comment: bool,
}

/// A line that is not a valid `NAME=value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BadLine {
    pub(crate) position: Position,
    pub(crate) message: String,
    pub(crate) advice: &'static str,
}

#[derive(Clone, Copy, PartialEq)]
enum Dialect {
    Systemd,
    /// systemd's syntax, plus a shell's `export` and comments after quoted values.
    Lenient,
}

/// The variables that systemd takes from the text of an `EnvironmentFile=`, in their order. Like
/// systemd, it skips invalid lines, such as those with `export`.
pub fn variables_of_environment_file(text: &str) -> Vec<(String, String)> {
    let (lines, _) = parse_as(&text.replace('\r', "\n"), Dialect::Systemd);
    lines.into_iter().map(|line| (line.name, line.value)).collect()
}

/// Parses all lines, continuing after invalid ones.
pub(crate) fn parse(text: &str) -> (Vec<Line>, Vec<BadLine>) {
    parse_as(text, Dialect::Lenient)
}

fn parse_as(text: &str, dialect: Dialect) -> (Vec<Line>, Vec<BadLine>) {
    let mut reader = Scanner { rest: text.chars().peekable(), line: 1, column: 1, dialect };
    let (mut lines, mut bad_lines) = (Vec::new(), Vec::new());
    while let Some(next) = reader.peek() {
        match next {
            '#' | ';' => reader.skip_line(),
            '[' if reader.is_at_heading() => reader.skip_line(),
            next if next.is_whitespace() => {
                reader.next();
            }
            _ => match reader.assignment() {
                Ok(line) => lines.push(line),
                Err(bad_line) => bad_lines.push(bad_line),
            },
        }
    }
    (lines, bad_lines)
}

/// Removes a shell's `export` from the start of an assignment.
pub(crate) fn without_export(text: &str) -> &str {
    let rest = text.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t']));
    rest.map_or(text, str::trim_start)
}

struct Scanner<'t> {
    rest: Peekable<Chars<'t>>,
    line: usize,
    column: usize,
    dialect: Dialect,
}

impl Scanner<'_> {
    fn peek(&mut self) -> Option<char> {
        self.rest.peek().copied()
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.next()?;
        if next == '\n' {
            self.line += 1;
            self.column = 1;
        } else {
            self.column += 1;
        }
        Some(next)
    }

    fn position(&self) -> Position {
        Position { line: self.line, column: self.column }
    }

    fn skip_line(&mut self) {
        while self.next().is_some_and(|next| next != '\n') {}
    }

    /// Whether the rest of the line is `[a heading]`, with nothing but a comment after it.
    fn is_at_heading(&self) -> bool {
        let mut line = self.rest.clone().take_while(|next| *next != '\n');
        line.any(|next| next == ']')
            && matches!(line.find(|next| !next.is_whitespace()), None | Some('#' | ';'))
    }

    fn assignment(&mut self) -> Result<Line, BadLine> {
        let position = self.position();
        let mut name = String::new();
        loop {
            match self.next() {
                Some('=') => break,
                Some('\n' | '\r') | None => {
                    return Err(BadLine {
                        position,
                        message: format!("expected NAME=value, found {}", quote(name.trim_end())),
                        advice: "put a # before a heading or a comment",
                    });
                }
                Some(next) => name.push(next),
            }
        }
        let (value, includes_comment) = self.value()?;
        let name = match self.dialect {
            Dialect::Systemd => name.trim_end().to_owned(),
            Dialect::Lenient => without_export(name.trim_end()).to_owned(),
        };
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
        if name.is_empty() || !name.chars().all(plain) || name.starts_with(char::is_numeric) {
            return Err(BadLine {
                position,
                message: format!("{} is not a valid variable name", quote(name)),
                advice: "use only letters, digits and _",
            });
        }
        Ok(Line { name, value, position, includes_comment })
    }

    /// Reads to the end of the value's last line. Also returns [`Line::includes_comment`].
    fn value(&mut self) -> Result<(String, bool), BadLine> {
        let mut is_quoted = false;
        let mut value = String::new();
        loop {
            match self.peek() {
                None => return Ok((value, false)),
                Some('\n' | '\r') => {
                    self.next();
                    return Ok((value, false));
                }
                Some(quote @ ('"' | '\'')) => {
                    is_quoted = true;
                    let opened = self.position();
                    self.next();
                    self.quoted(quote, &mut value).ok_or_else(|| BadLine {
                        position: opened,
                        message: "the quote that opens here is not closed".to_owned(),
                        advice: "close it with the same quote",
                    })?;
                }
                Some(next) if next.is_whitespace() => {
                    self.next();
                }
                Some('#') if is_quoted && self.dialect == Dialect::Lenient => {
                    self.skip_line();
                    return Ok((value, false));
                }
                Some(_) => {
                    let start = value.len();
                    self.bare(&mut value);
                    let includes_comment =
                        value[start..].split_whitespace().any(|word| word.starts_with(['#', ';']));
                    return Ok((value, includes_comment));
                }
            }
        }
    }

    /// Reads up to the closing quote; `None` if it is missing.
    fn quoted(&mut self, quote: char, value: &mut String) -> Option<()> {
        loop {
            match self.next()? {
                next if next == quote => return Some(()),
                '\\' if quote == '"' => match self.next()? {
                    '\n' => {}
                    escaped @ ('"' | '\\' | '`' | '$') => value.push(escaped),
                    other => value.extend(['\\', other]),
                },
                next => value.push(next),
            }
        }
    }

    /// Appends an unquoted value up to the end of the line. Trailing whitespace is trimmed from
    /// this part only.
    fn bare(&mut self, value: &mut String) {
        // The length of the value without trailing whitespace.
        let mut kept = value.len();
        while let Some(next) = self.next() {
            match next {
                '\n' | '\r' => break,
                '\\' => match self.next() {
                    Some('\n') | None => {}
                    Some(escaped) => {
                        value.push(escaped);
                        kept = value.len();
                    }
                },
                _ => {
                    value.push(next);
                    if !next.is_whitespace() {
                        kept = value.len();
                    }
                }
            }
        }
        value.truncate(kept);
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};

    use super::*;

    fn check(text: &str, expect: Expect) {
        let (lines, bad_lines) = parse(text);
        let mut shown = String::new();
        for Line { name, value, position, .. } in lines {
            shown += &format!("{}:{} {name}={value:?}\n", position.line, position.column);
        }
        for BadLine { position, message, advice } in bad_lines {
            shown += &format!("{}:{} {message}; {advice}\n", position.line, position.column);
        }
        expect.assert_eq(&shown);
    }

    #[test]
    fn values_may_be_quoted_or_unquoted() {
        check(
            "A=bare words  \nB=\"two  words \"\nC='single \"x\"'\nD=\nE = spaced\n",
            expect![[r#"
                1:1 A="bare words"
                2:1 B="two  words "
                3:1 C="single \"x\""
                4:1 D=""
                5:1 E="spaced"
            "#]],
        );
    }

    #[test]
    fn pieces_are_joined_and_nothing_is_expanded() {
        check(
            "A=\"a\"'b'c\nB=\"$HOME ${X}\"\nC=a\"b\"\n",
            expect![[r#"
                1:1 A="abc"
                2:1 B="$HOME ${X}"
                3:1 C="a\"b\""
            "#]],
        );
    }

    #[test]
    fn a_backslash_escapes_or_joins_lines() {
        check(
            "A=one\\\ntwo\nB=\"one\\\ntwo\"\nC=a\\ b\\\\\nD=\"\\$x \\n \\\"\"\nE='\\n'\n",
            expect![[r#"
                1:1 A="onetwo"
                3:1 B="onetwo"
                5:1 C="a b\\"
                6:1 D="$x \\n \""
                7:1 E="\\n"
            "#]],
        );
    }

    #[test]
    fn comments_and_blank_lines_are_skipped_and_do_not_continue() {
        check(
            "# a \\\nA=1\n  ; b\n\n  B=2 # not a comment\r\nC=3",
            expect![[r#"
                2:1 A="1"
                5:3 B="2 # not a comment"
                6:1 C="3"
            "#]],
        );
    }

    #[test]
    fn all_invalid_lines_are_reported() {
        check(
            "[Member\nA=1\nset B=2\n1C=x\nD=\"open\n",
            expect![[r#"
                2:1 A="1"
                1:1 expected NAME=value, found "[Member"; put a # before a heading or a comment
                3:1 "set B" is not a valid variable name; use only letters, digits and _
                4:1 "1C" is not a valid variable name; use only letters, digits and _
                5:3 the quote that opens here is not closed; close it with the same quote
            "#]],
        );
    }
}
