//! Compares the output of command lines with that recorded from the `etcdutl` of etcd 3.7.5.
//!
//! If `ETCDUTL` is set to the path of that program, it runs instead of this one. `UPDATE_EXPECT=1`
//! records its output.
//!
//! Only the level, message and fields of a log line are compared; lines of libraries and stack
//! traces are ignored. So is the database size in JSON, because the two programs write databases
//! differently, and so are the commands that this program adds to lists.

mod fixtures;

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The commands that etcd's program lacks.
const ADDITIONS: [&str; 9] = [
    "backup",
    "compare",
    "export",
    "follow",
    "member",
    "preflight",
    "rollback",
    "salvage",
    "verify",
];
const HEADING: &str = "\nAdditional Commands:\n";

#[test]
fn the_help_lists_the_additional_commands() {
    let help = Command::new(env!("CARGO_BIN_EXE_etcdutl")).arg("--help").output().expect("it runs");
    let help = String::from_utf8(help.stdout).expect("it prints text");
    let (_, list) = help.split_once(HEADING).expect("a heading");
    let names = list.lines().map_while(|line| line.split_whitespace().next());
    assert_eq!(names.collect::<Vec<_>>(), ADDITIONS);
}

#[test]
fn every_command_prints_the_output_recorded_from_etcd() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/scripts/etcdutl");
    let scripts = fs::read_dir(directory).expect("there are scripts");
    let scripts: Vec<PathBuf> = scripts.map(|script| script.expect("it exists").path()).collect();
    assert!(!scripts.is_empty());
    std::thread::scope(|scope| {
        for path in &scripts {
            scope.spawn(|| check(path));
        }
    });
}

fn check(path: &Path) {
    let script = fs::read_to_string(path).expect("a script is text");
    let actual = run_script(&script);
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        fs::write(path, actual).expect("a script can be written");
    } else {
        assert_eq!(actual, script, "{}", path.display());
    }
}

/// Runs the commands of a script in order, and returns the script with their actual output.
fn run_script(script: &str) -> String {
    let directory = tempfile::tempdir().expect("a temporary directory");
    fixtures::create(directory.path());
    let mut actual = String::new();
    let mut lines = script.lines().peekable();
    while let Some(line) = lines.next() {
        let Some(args) = line.strip_prefix("$ etcdutl") else {
            actual.push_str(line);
            actual.push('\n');
            continue;
        };
        while lines.next_if(|line| !line.starts_with("$ ") && !line.starts_with("# ")).is_some() {}
        let transcript = run(directory.path(), &split(args));
        writeln!(actual, "{line}\n----\n{transcript}").expect("writing to a string cannot fail");
    }
    actual.truncate(actual.trim_end().len());
    actual + "\n"
}

/// Splits a command line as a shell would. An argument may be in single quotes.
fn split(args: &str) -> Vec<String> {
    let mut parts = args.split('\'');
    let mut split = Vec::new();
    while let Some(plain) = parts.next() {
        split.extend(plain.split_whitespace().map(str::to_owned));
        split.extend(parts.next().map(str::to_owned));
    }
    split
}

fn without_size(transcript: &str) -> String {
    let Some((before, after)) = transcript.split_once("\"totalSize\":") else {
        return transcript.to_owned();
    };
    let after = after.trim_start_matches(|char: char| char.is_ascii_digit());
    format!("{before}\"totalSize\":*{after}")
}

/// Removes [`ADDITIONS`] from a help text or from completions.
fn without_additions(output: &str) -> String {
    let is_addition = |line: &str| {
        let start = |name| [format!("  {name} "), format!("{name}\t")];
        ADDITIONS.iter().flat_map(start).any(|start| line.starts_with(&start))
    };
    output.replace(HEADING, "").split_inclusive('\n').filter(|line| !is_addition(line)).collect()
}

fn run(directory: &Path, args: &[String]) -> String {
    let program = std::env::var_os("ETCDUTL");
    let program = program.unwrap_or_else(|| env!("CARGO_BIN_EXE_etcdutl").into());
    let output = Command::new(program).args(args).current_dir(directory).output();
    let output = output.expect("the program can be run");
    let text = |bytes| without_additions(&String::from_utf8(bytes).expect("it prints text"));
    let mut transcript = without_size(&text(output.stdout));
    let mut is_trace = false;
    for line in text(output.stderr).lines() {
        let shown = match line.split('\t').collect::<Vec<_>>()[..] {
            [time, level, file, ..] if time.ends_with('Z') && time.len() == 20 => {
                is_trace = level == "error";
                if file == "bbolt" {
                    continue;
                }
                let rest = line.splitn(4, '\t').nth(3).unwrap_or_default();
                format!("{level}: {}", rest.split(", \"took\":").next().unwrap_or_default())
            }
            _ if is_trace && !line.starts_with("Error") => continue,
            _ => line.to_owned(),
        };
        writeln!(transcript, "{}", format!("stderr: {shown}").trim_end())
            .expect("writing to a string cannot fail");
    }
    match output.status.code() {
        Some(0) => {}
        Some(code) => writeln!(transcript, "exit {code}").expect("writing to a string cannot fail"),
        None => transcript.push_str("killed\n"),
    }
    transcript
}
