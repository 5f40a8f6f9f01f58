//! Runs scripts of commands and their expected output.
//!
//! ```text
//! # What comes next is explained here.
//! $ etcdctl get a 'b c'
//! < a line of input
//! ----
//! output
//! stderr: error message
//! exit 1
//! ```
//!
//! Two more lines may follow the command:
//!
//! ```text
//! ! 2        interrupts the command once it has printed two lines
//! > lease    binds `$lease` to the lease id in the output, for later commands and input
//! ```
//!
//! In the output, too, `$lease` stands for the lease's id in hexadecimal, as etcdctl prints it, and
//! `$lease#` for the id in decimal. The ids of added members can be bound in the same way.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Output;

use crate::scripts::transcript::Transcript;

/// The minimum number of hex digits in a generated id, which starts with bits of the member's id.
const LEASE_DIGITS: usize = 14;

/// One command.
#[derive(Debug, Default)]
struct Request {
    words: Vec<String>,
    input: String,
    /// The number of output lines after which the command is interrupted.
    lines: Option<usize>,
    /// The variable to bind to the lease id in the output.
    variable: Option<String>,
}

/// A command to run, with its variables substituted.
#[derive(Debug)]
pub struct Call<'a> {
    /// The command line, without the program.
    pub arguments: Vec<&'a str>,
    /// The standard input.
    pub input: &'a str,
    /// The number of output lines after which to interrupt a command that does not exit by itself.
    pub lines: Option<usize>,
}

/// Runs a script's commands and compares their output with the recorded one. With `UPDATE_SCRIPTS`
/// set, records it from a real etcd instead.
///
/// # Panics
///
/// When the output differs, or the script is invalid.
#[track_caller]
pub fn check(
    file: &Path,
    mut run: impl FnMut(Call<'_>) -> Output,
    normalise: impl Fn(&str) -> String,
) {
    let mut transcript = Transcript::read(file);
    assert!(transcript.flags.is_empty(), "{}: command scripts take no flags", file.display());
    let mut leases = Leases::default();
    transcript.compare(|head| {
        let request = read_head(head);
        let words: Vec<String> = request.words.iter().map(|word| leases.substitute(word)).collect();
        let arguments = words[1..].iter().map(String::as_str).collect();
        let input = leases.substitute(&request.input);
        let output = show(&run(Call { arguments, input: &input, lines: request.lines }));
        if let Some(name) = &request.variable {
            leases.add(name, &output);
        }
        normalise(&leases.mask_ids(&output))
    });
    transcript.finish();
}

/// Leases by the names that a script gives them.
#[derive(Debug, Default)]
struct Leases {
    by_name: Vec<(String, u64)>,
}

impl Leases {
    /// Binds `name` to the lease id in `output`.
    fn add(&mut self, name: &str, output: &str) {
        let decimal = ["\"ID\":", "\"ID\" : "].iter().find_map(|before| {
            let (_, rest) = output.split_once(before)?;
            let end = rest.find(|char: char| !char.is_ascii_digit()).unwrap_or(rest.len());
            rest[..end].parse().ok()
        });
        let hexadecimal = || {
            let words = output.split(|char: char| !char.is_ascii_hexdigit());
            let mut ids = words.filter(|word| word.len() >= LEASE_DIGITS);
            ids.find_map(|word| u64::from_str_radix(word, 16).ok())
        };
        let id = decimal.or_else(hexadecimal);
        let id = id.unwrap_or_else(|| panic!("no lease for {name} in: {output}"));
        self.by_name.push((name.to_owned(), id));
    }

    /// Replaces variables by their ids.
    fn substitute(&self, word: &str) -> String {
        self.by_name.iter().fold(word.to_owned(), |word, (name, id)| {
            word.replace(&format!("${name}#"), &id.to_string())
                .replace(&format!("${name}"), &format!("{id:016x}"))
        })
    }

    /// Replaces ids by their variables.
    fn mask_ids(&self, output: &str) -> String {
        self.by_name.iter().fold(output.to_owned(), |output, (name, id)| {
            output
                .replace(&id.to_string(), &format!("${name}#"))
                .replace(&format!("{id:016x}"), &format!("${name}"))
                // Member ids are printed without leading zeros.
                .replace(&format!("{id:x}"), &format!("${name}"))
        })
    }
}

/// Formats a command's output and exit status as in a script.
fn show(output: &Output) -> String {
    let mut text = String::from_utf8_lossy(&output.stdout).into_owned();
    if !text.is_empty() && !text.ends_with('\n') {
        text.push_str("(no newline)\n");
    }
    for line in String::from_utf8_lossy(&output.stderr).lines() {
        // Skips the client library's log, whose times and addresses vary.
        if !line.starts_with("{\"level\"") {
            let _ = writeln!(text, "stderr: {line}");
        }
    }
    match output.status.code() {
        Some(0) => {}
        code => {
            let _ = writeln!(text, "exit {}", code.map_or("by signal".into(), |c| c.to_string()));
        }
    }
    text.replace('\0', "\\0")
}

fn read_head(head: &[String]) -> Request {
    let mut request = Request::default();
    for line in head {
        if let Some(command) = line.strip_prefix("$ ") {
            request.words = split(command);
        } else if let Some(input) = line.strip_prefix("< ") {
            request.input.push_str(input);
            request.input.push('\n');
        } else if line == "<" {
            request.input.push('\n');
        } else if let Some(lines) = line.strip_prefix("! ") {
            request.lines = Some(lines.parse().expect("a number of lines"));
        } else if let Some(name) = line.strip_prefix("> ") {
            request.variable = Some(name.to_owned());
        } else {
            assert!(line.starts_with('#'), "unknown script line: {line}");
        }
    }
    assert!(request.words.len() > 1, "the block has no command: {head:?}");
    request
}

/// Splits at spaces outside single or double quotes. There are no escapes.
fn split(command: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    for char in command.chars() {
        match quote {
            Some(open) if char == open => quote = None,
            None if char == '\'' || char == '"' => {
                quote = Some(char);
                word.get_or_insert_default();
            }
            None if char == ' ' => words.extend(word.take()),
            _ => word.get_or_insert_default().push(char),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Request {
        read_head(&text.lines().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn a_command_is_words_with_an_input() {
        let request = read("# why\n$ etcdctl get 'a b' \"\"\n< one\n<\n< two");
        assert_eq!(request.words, ["etcdctl", "get", "a b", ""]);
        assert_eq!(request.input, "one\n\ntwo\n");
    }

    #[test]
    fn leases_have_names_instead_of_ids() {
        let request = read("$ etcdctl lease grant 9\n> one\n! 2");
        assert_eq!((request.variable.as_deref(), request.lines), (Some("one"), Some(2)));
        let mut leases = Leases::default();
        leases.add("one", "lease 32695410dcc0ca06 granted with TTL(9s)\n");
        leases.add("two", "{\"cluster_id\":11416414895367559896,\"ID\":1234567890123456789}");
        assert_eq!(leases.substitute("a/$one"), "a/32695410dcc0ca06");
        assert_eq!(leases.mask_ids("a/32695410dcc0ca06 1234567890123456789"), "a/$one $two#");
        assert_eq!(leases.substitute("$two#"), "1234567890123456789");
    }
}
