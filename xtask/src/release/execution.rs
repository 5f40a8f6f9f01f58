//! Runs the command of one part, and finds out what it has made.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use sha1::{Digest, Sha1};

use super::part::{Part, TARGET};
use super::progress::hexadecimal;
use super::record::Outcome;
use super::report;
use crate::{cargo, left_out};

/// The starts of variables with which the caller's shell would choose another server, fewer rounds, fewer lints or
/// another build, or would have tests record their results instead of comparing them.
const REMOVED_VARIABLES: &[&str] = &[
    "ETCD",
    "UPDATE_",
    "PROPTEST_",
    "PYTEST_",
    "CARGO_PROFILE_",
    "LLVM_PROFILE_",
    "CLIPPY_",
    "RUSTFLAGS",
    "CARGO_BUILD_RUSTFLAGS",
    "CARGO_ENCODED_",
];

/// However this process ends, `timeout` gets a signal, and passes it on to the process group that it leads.
const SUPERVISOR: [&str; 5] = ["setpriv", "--pdeathsig=TERM", "timeout", "--kill-after=1m", "0"];

/// Runs the part in `root`, with its output in the file `log`.
pub(super) fn run(part: &Part, root: &Path, target: &Path, log: &Path) -> Result<Outcome> {
    let words = words(&part.line, target)?;
    let mut file = File::create(log).with_context(|| format!("creating {}", log.display()))?;
    writeln!(file, "$ {}", words.join(" "))?;
    let notes = log.with_extension("left-out");
    fs::write(&notes, "")?;
    let mut command = command(root, std::env::vars_os().map(|(name, _)| name));
    command.args(words).env(left_out::VARIABLE, &notes);
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
    let status = command.status().context("running setpriv")?;
    let reasons = Vec::from_iter(fs::read_to_string(&notes)?.lines().map(str::to_owned));
    fs::remove_file(notes)?;
    Ok(match status.code() {
        Some(0) if reasons.is_empty() => match (&part.makes, digest(part, target)?) {
            (Some(path), None) => Outcome::Failed(format!("it has not made {path}")),
            (_, made) => Outcome::Passed(made),
        },
        Some(code) if code == 0 || code == i32::from(left_out::UNABLE) => {
            let reason = if reasons.is_empty() { "all".to_owned() } else { reasons.join("; ") };
            Outcome::LeftOut(reason)
        }
        _ => Outcome::Failed(status.to_string()),
    })
}

/// Returns a command that runs its further arguments. `inherited` are the names of this process's variables.
fn command(root: &Path, inherited: impl Iterator<Item = OsString>) -> Command {
    let mut command = Command::new(SUPERVISOR[0]);
    command.args(&SUPERVISOR[1..]).arg("env").current_dir(root);
    let cargo = cargo::command(root);
    let of_cargo = cargo.get_envs().filter(|(_, value)| value.is_none()).map(|it| it.0.to_owned());
    let is_removed = |name: &OsString| {
        REMOVED_VARIABLES.iter().any(|start| name.to_string_lossy().starts_with(start))
    };
    for name in inherited.filter(is_removed).chain(of_cargo) {
        command.env_remove(name);
    }
    command
}

/// Splits and expands a part's line.
pub(super) fn words(line: &str, target: &Path) -> Result<Vec<String>> {
    let mut words = Vec::new();
    for word in line.split(' ').map(|word| expand(word, target)) {
        match word.strip_suffix("/*").and_then(|word| word.split_once('=')) {
            Some((flag, directory)) => {
                let entries = entries(Path::new(directory))?;
                words.extend(entries.iter().map(|entry| format!("{flag}={}", entry.display())));
            }
            None => words.push(word),
        }
    }
    Ok(words)
}

/// Returns a digest of the names and contents of what the part makes, if that exists.
pub(super) fn digest(part: &Part, target: &Path) -> Result<Option<String>> {
    let Some(path) = &part.makes else { return Ok(None) };
    let top = PathBuf::from(expand(path, target));
    let (mut pending, mut hash) = (vec![top.clone()], None);
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(entries(&path)?);
        } else if path != top.join(report::FILE) {
            let bytes = match fs::read(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                bytes => bytes.with_context(|| format!("reading {}", path.display()))?,
            };
            let hash = hash.get_or_insert_with(Sha1::new);
            hash.update(format!("{}\0{}\0", path.strip_prefix(&top)?.display(), bytes.len()));
            hash.update(bytes);
        }
    }
    Ok(hash.map(hexadecimal))
}

fn expand(word: &str, target: &Path) -> String {
    word.replace(TARGET, &target.to_string_lossy())
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory);
    let entries = entries.with_context(|| format!("reading {}", directory.display()))?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_callers_settings_for_tests_do_not_reach_a_part() {
        let names = ["ETCD_SERVER", "ETCD_TEST_ROUNDS", "UPDATE_SCRIPTS", "UPDATE_EXPECT", "HOME"];
        let command = command(Path::new("."), names.into_iter().map(OsString::from));
        let is_removed = |name: &str| command.get_envs().any(|it| it.0 == name && it.1.is_none());
        assert_eq!(names.map(is_removed), [true, true, true, true, false]);
    }

    #[test]
    fn a_star_repeats_its_flag_and_a_path_may_have_spaces() {
        let target = tempfile::Builder::new().prefix("a b").tempdir().unwrap();
        let directories = ["amd64", "arm64"].map(|name| target.path().join("kept").join(name));
        directories.iter().try_for_each(fs::create_dir_all).unwrap();
        let expected = directories.map(|path| format!("--programs={}", path.display()));
        assert_eq!(words("--programs=$TARGET/kept/*", target.path()).unwrap(), expected);
    }
}
