//! The file format of command and HTTP scripts: requests and their expected output.
//!
//! ```text
//! % --a-flag=of-the-member
//!
//! # What comes next is explained here.
//! $ a request
//! more of it
//! ----
//! its output
//! ```
//!
//! The output ends with an empty line before the next `$` or `#`.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::process;

/// A parsed file, and the differences found so far.
#[derive(Debug)]
pub(crate) struct Transcript {
    file: PathBuf,
    /// The flags of the member.
    pub(crate) flags: Vec<String>,
    blocks: Vec<Block>,
    differences: String,
}

/// A request with its expected output.
#[derive(Debug)]
struct Block {
    /// The lines before `----`: comments and the request.
    head: Vec<String>,
    output: String,
}

impl Transcript {
    /// Reads a file.
    ///
    /// # Panics
    /// When the file cannot be read or parsed.
    #[track_caller]
    pub(crate) fn read(file: &Path) -> Transcript {
        let text = fs::read_to_string(file);
        let text = text.unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let transcript = Transcript::parse(file, &text);
        assert!(!transcript.blocks.is_empty(), "{}: no request in it", file.display());
        transcript
    }

    fn parse(file: &Path, text: &str) -> Transcript {
        let mut flags = Vec::new();
        let mut blocks: Vec<Block> = Vec::new();
        let mut head: Vec<String> = Vec::new();
        let mut in_output = false;
        for line in text.lines() {
            if line.starts_with("# ") || line.starts_with("$ ") {
                in_output = false;
            }
            if in_output {
                let block = blocks.last_mut().expect("output follows a request");
                block.output.push_str(line);
                block.output.push('\n');
            } else if line == "----" {
                blocks.push(Block { head: std::mem::take(&mut head), output: String::new() });
                in_output = true;
            } else if let Some(flag) = line.strip_prefix("% ") {
                flags.push(flag.to_owned());
            } else if !line.is_empty() {
                head.push(line.to_owned());
            }
        }
        assert!(head.is_empty(), "the last request has no `----`: {head:?}");
        for block in &mut blocks {
            trim_end(&mut block.output);
        }
        Transcript { file: file.to_owned(), flags, blocks, differences: String::new() }
    }

    /// Calls `run` with the head of each block, and records where the output differs.
    pub(crate) fn compare(&mut self, mut run: impl FnMut(&[String]) -> String) {
        for block in &mut self.blocks {
            let mut output = run(&block.head);
            trim_end(&mut output);
            if output != block.output {
                let (head, expected) = (block.head.join("\n"), &block.output);
                let difference = format!("\n{head}\n-- expected\n{expected}-- got\n{output}");
                self.differences.push_str(&difference);
                block.output = output;
            }
        }
    }

    /// Asserts that nothing differs. With `UPDATE_SCRIPTS` set, writes the actual output into the
    /// file instead, which is only allowed with a real etcd.
    ///
    /// # Panics
    /// When something differs.
    #[track_caller]
    pub(crate) fn finish(self) {
        if std::env::var_os("UPDATE_SCRIPTS").is_some() {
            assert!(!process::server_is_ours(), "scripts are recorded from a real etcd only");
            fs::write(&self.file, self.print()).expect("the script can be written");
        } else {
            let (file, differences) = (self.file.display(), &self.differences);
            assert!(differences.is_empty(), "{file}:\n{differences}");
        }
    }

    fn print(&self) -> String {
        let mut text = String::new();
        for flag in &self.flags {
            let _ = writeln!(text, "% {flag}");
        }
        for block in &self.blocks {
            if !text.is_empty() {
                text.push('\n');
            }
            let _ = write!(text, "{}\n----\n{}", block.head.join("\n"), block.output);
        }
        text
    }
}

/// Removes trailing empty lines, which cannot be distinguished from the separator of blocks.
fn trim_end(output: &mut String) {
    while output.ends_with("\n\n") || output == "\n" {
        output.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transcript_is_printed_as_it_was_read() {
        let blocks = "# why\n$ one\n< in\n----\nout\n\nout\n\n$ two\n----\n";
        for text in [blocks.to_owned(), format!("% --flag=1\n% --other\n\n{blocks}")] {
            let read = Transcript::parse(Path::new("file"), &text);
            assert_eq!(read.print(), text);
            assert_eq!(read.blocks[0].head, ["# why", "$ one", "< in"]);
            assert_eq!(read.blocks[0].output, "out\n\nout\n");
            assert_eq!(read.blocks[1].output, "");
        }
    }

    #[test]
    fn differences_are_recorded() {
        let mut read = Transcript::parse(Path::new("file"), "$ one\n----\n1\n\n$ two\n----\n2\n");
        read.compare(|head| if head == ["$ one"] { "1\n\n".to_owned() } else { "3\n".to_owned() });
        assert_eq!(read.differences, "\n$ two\n-- expected\n2\n-- got\n3\n");
        assert_eq!(read.print(), "$ one\n----\n1\n\n$ two\n----\n3\n");
    }
}
