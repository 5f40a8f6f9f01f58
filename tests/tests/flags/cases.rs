//! The format of case files. A case is a command line and its expected result.
//!
//! ```text
//! # A comment.
//! ETCD_NAME=one ^name --max-wals=x
//!   exit 2: invalid value "x" for flag -max-wals: parse error
//! ```
//!
//! Leading tokens that start with `ETCD_` are environment variables. Every case starts from the
//! flags of a single member. A flag in the case overrides that default, and `^name` removes it.

use std::fs;
use std::path::PathBuf;

pub(crate) struct CaseFile {
    path: PathBuf,
    /// The verbatim comments before each case and at the end of the file.
    comments: Vec<String>,
    pub(crate) cases: Vec<Case>,
}

/// One invocation of the server.
pub(crate) struct Case {
    /// The zero-based index in the file.
    pub(crate) number: usize,
    /// The verbatim command line.
    pub(crate) line: String,
    pub(crate) tokens: Vec<String>,
    /// The result recorded from a real etcd.
    pub(crate) result: String,
}

/// Returns the path of a file in `scripts/flags`.
pub(crate) fn path(name: &str) -> PathBuf {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("scripts/flags");
    directory.join(name).with_extension("txt")
}

impl CaseFile {
    pub(crate) fn read(name: &str) -> CaseFile {
        let path = path(name);
        let text =
            fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let mut file = CaseFile { path, comments: vec![String::new()], cases: Vec::new() };
        for line in text.lines() {
            if line.is_empty() || line.starts_with('#') {
                let comment = file.comments.last_mut().expect("the list is never empty");
                comment.push_str(line);
                comment.push('\n');
            } else if let Some(result) = line.strip_prefix("  ") {
                let case = file.cases.last_mut().expect("a result follows a case");
                result.clone_into(&mut case.result);
            } else {
                file.cases.push(Case {
                    number: file.cases.len(),
                    line: line.to_owned(),
                    tokens: split(line),
                    result: String::new(),
                });
                file.comments.push(String::new());
            }
        }
        assert!(!file.cases.is_empty(), "{name}: the file has no cases");
        file
    }

    /// Rewrites the file with new results.
    pub(crate) fn record(&mut self, results: Vec<String>) {
        let mut text = String::new();
        for ((case, comment), result) in self.cases.iter().zip(&self.comments).zip(results) {
            text.push_str(&format!("{comment}{}\n  {result}\n", case.line));
        }
        text.push_str(self.comments.last().map_or("", String::as_str));
        fs::write(&self.path, text).expect("the file can be written");
    }
}

/// Splits at spaces outside single quotes.
pub(crate) fn split(line: &str) -> Vec<String> {
    let mut tokens = Vec::new();
    let mut token: Option<String> = None;
    let mut quoted = false;
    for char in line.chars() {
        match char {
            '\'' => {
                quoted = !quoted;
                token.get_or_insert_default();
            }
            ' ' if !quoted => tokens.extend(token.take()),
            _ => token.get_or_insert_default().push(char),
        }
    }
    tokens.extend(token);
    tokens
}
