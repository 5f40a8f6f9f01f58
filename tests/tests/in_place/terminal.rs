//! A shell on a member's host, into which tests paste what `etcdutl` prints. It has the member's settings as variables.

use etcd_tests::Member;
use etcd_tests::process::{built_program, command_without_etcd_env};
use std::fs;
use std::path::PathBuf;

/// The working directory of the shell.
pub(crate) fn home(member: &Member) -> PathBuf {
    let home = member.data_dir.with_extension("home");
    fs::create_dir_all(&home).expect("a directory");
    home
}

/// Runs a line, and returns all that it has printed.
pub(crate) fn paste(member: &Member, line: &str) -> Result<String, String> {
    let mut shell = command_without_etcd_env("/bin/sh");
    shell.args(["-c", &format!("exec 2>&1; {line}")]).current_dir(home(member));
    shell.env("PATH", built_program("etcdutl").with_file_name(""));
    for flag in &member.arguments {
        let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
        shell.env(format!("ETCD_{}", name[2..].to_uppercase().replace('-', "_")), value);
    }
    let output = shell.output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    eprintln!("{}$ {line}\n{text}", member.name);
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// The command below the line that has `words`.
#[track_caller]
pub(crate) fn command_after<'t>(text: &'t str, words: &str) -> &'t str {
    let line = text.lines().skip_while(|line| !line.contains(words)).nth(1);
    line.and_then(|it| it.strip_prefix("  ")).unwrap_or_else(|| panic!("no {words:?} in {text}"))
}
