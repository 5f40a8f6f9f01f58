//! The file format of behaviour scripts: blocks that are separated by empty lines.
//!
//! ```text
//! # Flags that the member is started with.
//! server --max-txn-ops=4
//!
//! # Which rule is shown.
//! put a 1
//! range a
//! ----
//! rev=2
//! rev=2 count=1
//!   a=1 create=2 mod=2 version=1
//! ```
//!
//! A block without requests is a comment. The step `restart` restarts the member.

use anyhow::{Result, bail, ensure};
use std::fmt::Write as _;

/// A parsed script.
#[derive(Debug, PartialEq, Eq)]
pub struct Script {
    /// The flags of the member.
    pub flags: Vec<String>,
    /// The blocks, including those that are only comments.
    pub blocks: Vec<Block>,
}

/// Requests with their expected output.
#[derive(Debug, PartialEq, Eq)]
pub struct Block {
    /// The lines before `----`, including comments.
    pub head: String,
    /// The requests; only a transaction has more than one line.
    pub steps: Vec<String>,
    /// The expected output.
    pub output: String,
}

impl Script {
    /// Parses a script. Output that is not recorded yet is empty.
    ///
    /// # Errors
    ///
    /// When the script has no requests, or its `server` line is misplaced.
    pub fn parse(text: &str) -> Result<Script> {
        let mut script = Script { flags: Vec::new(), blocks: Vec::new() };
        for paragraph in text.split("\n\n") {
            let mut block = Block::parse(paragraph.trim_matches('\n'));
            if let Some(at) = block.steps.iter().position(|step| step.starts_with("server ")) {
                ensure!(script.blocks.is_empty(), "the server's flags come first");
                let flags = block.steps.remove(at);
                script.flags.extend(flags.split(' ').skip(1).map(str::to_owned));
                ensure!(block.steps.is_empty(), "the server's flags need their own block");
            }
            if !block.head.is_empty() {
                script.blocks.push(block);
            }
        }
        if script.blocks.iter().all(|block| block.steps.is_empty()) {
            bail!("no request in it");
        }
        Ok(script)
    }

    /// The script's text.
    pub fn print(&self) -> String {
        let print = |block: &Block| match block.steps.is_empty() {
            true => block.head.clone(),
            false => format!("{}----\n{}", block.head, block.output),
        };
        self.blocks.iter().map(print).collect::<Vec<_>>().join("\n")
    }
}

impl Block {
    fn parse(text: &str) -> Block {
        let mut block = Block { head: String::new(), steps: Vec::new(), output: String::new() };
        let mut lines = text.lines();
        for line in lines.by_ref().take_while(|&line| line != "----") {
            let _ = writeln!(block.head, "{line}");
            match block.steps.last_mut() {
                _ if line.starts_with('#') => {}
                Some(step) if line.starts_with(' ') => {
                    let _ = write!(step, "\n{line}");
                }
                _ => block.steps.push(line.to_owned()),
            }
        }
        lines.for_each(|line| {
            let _ = writeln!(block.output, "{line}");
        });
        block
    }
}

/// Returns a line diff of two outputs. Their common first and last lines are context.
pub fn difference(expected: &str, got: &str) -> String {
    let (expected, got): (Vec<_>, Vec<_>) = (expected.lines().collect(), got.lines().collect());
    let equal = |(left, right): &(&&str, &&str)| left == right;
    let front = expected.iter().zip(&got).take_while(equal).count();
    let shorter = expected.len().min(got.len());
    let pairs = expected.iter().rev().zip(got.iter().rev());
    let back = pairs.take_while(equal).count().min(shorter - front);
    let mut text = String::new();
    let mut write = |sign: char, lines: &[&str]| {
        lines.iter().for_each(|line| {
            let _ = writeln!(text, "  {sign} {line}");
        });
    };
    write(' ', &expected[..front]);
    write('-', &expected[front..expected.len() - back]);
    write('+', &got[front..got.len() - back]);
    write(' ', &expected[expected.len() - back..]);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_printed_as_it_was_read() {
        let text = "\
# flags
server --a=1 --b=2

# A remark.

# why
put a 1
txn
  then
    put a 2
# and
range a
----
rev=2

range b
----
";
        let script = Script::parse(text).expect("a script");
        assert_eq!(script.print(), text);
        assert_eq!(script.flags, ["--a=1", "--b=2"]);
        assert_eq!(script.blocks[2].steps, ["put a 1", "txn\n  then\n    put a 2", "range a"]);
        assert_eq!(script.blocks[2].output, "rev=2\n");
        assert_eq!(script.blocks[3].output, "");
        assert!(Script::parse("# nothing\n").is_err());
    }

    #[test]
    fn a_diff_includes_context() {
        assert_eq!(difference("a\nb\nc\n", "a\nx\ny\nc\n"), "    a\n  - b\n  + x\n  + y\n    c\n");
        assert_eq!(difference("a\n", "a\na\n"), "    a\n  + a\n");
    }
}
