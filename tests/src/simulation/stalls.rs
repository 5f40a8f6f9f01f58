//! Lists the places in the server's code at which the library may stall a thread.

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

/// The library reads the list from this file of the run's directory.
pub(super) const SITES_FILE: &str = "stall-sites";

/// The crates whose threads share the state of a member, and in one of how many runs each of their calls may stall.
/// The time for stalls is limited, so most of it goes to the small crates that hold the replicated state.
const CRATES: [(&str, u32); 11] = [
    ("etcd_api", 32),
    ("etcd_apply", 2),
    ("etcd_auth", 2),
    ("etcd_backup", 32),
    ("etcd_journal", 2),
    ("etcd_lease", 2),
    ("etcd_mvcc", 2),
    ("etcd_raft", 32),
    ("etcd_revisions", 8),
    ("etcd_storage", 8),
    ("etcd_watch", 2),
];

/// The offset of a call instruction in the server, and the odds of its crate.
type Call = [u32; 2];

/// Returns a file in `directory` with the calls in those crates. It is kept for each build
/// of the server, because disassembling takes many seconds.
pub(super) fn provide_sites(server: &Path, directory: &Path) -> Result<PathBuf> {
    let metadata = server.metadata()?;
    let mut hasher = DefaultHasher::new();
    (CRATES, metadata.len(), metadata.modified()?).hash(&mut hasher);
    let file = directory.join(format!("{SITES_FILE}-{:016x}", hasher.finish()));
    if !file.exists() {
        let bytes = disassemble(server)?.into_iter().flatten().flat_map(u32::to_ne_bytes);
        // Another launcher may write it at the same time.
        let scratch = tempfile::NamedTempFile::new_in(directory)?;
        fs::write(&scratch, Vec::from_iter(bytes))?;
        scratch.persist(&file)?;
    }
    Ok(file)
}

fn disassemble(server: &Path) -> Result<Vec<Call>> {
    let mut command = Command::new("objdump");
    command.args(["--disassemble", "--no-show-raw-insn", "--section=.text"]).arg(server);
    let mut objdump = command.stdout(Stdio::piped()).spawn().context("starting objdump")?;
    let calls = find_calls(BufReader::new(objdump.stdout.take().expect("the stream is piped")))?;
    ensure!(objdump.wait()?.success(), "objdump cannot read {}", server.display());
    ensure!(!calls.is_empty(), "{} has no symbols: pass --without-stalls", server.display());
    Ok(calls)
}

fn find_calls(listing: impl BufRead) -> Result<Vec<Call>> {
    let mut calls = Vec::new();
    let mut odds = None;
    for line in listing.lines() {
        let line = line?;
        if line.ends_with(">:") {
            odds = odds_of_function(&line);
        } else if let Some(odds) = odds
            && let Some((offset, _)) = line.split_once(":\tcall")
        {
            calls.push([u32::from_str_radix(offset.trim(), 16)?, odds]);
        }
    }
    Ok(calls)
}

/// A mangled name has its own crate first, as `Cs`, a hash, `_`, the length of the crate's name, and that name.
/// A crate counts for those whose names begin with its own.
fn odds_of_function(mangled: &str) -> Option<u32> {
    let (_, from_hash) = mangled.split_once("Cs")?;
    let (_, from_length) = from_hash.split_once('_')?;
    let from_name = from_length.trim_start_matches(|letter: char| letter.is_ascii_digit());
    CRATES.iter().find(|(name, _)| from_name.starts_with(name)).map(|(_, odds)| *odds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calls_in_the_listed_crates_are_found() {
        let listing = [
            "0000000000001000 <_RNvCs1_9etcd_mvcc6reload>:",
            "    1000:\tpush   %rbx",
            "    1001:\tcall   2000 <_RNvCs2_5tokio5spawn>",
            "    1006:\tcall   *0x10(%rip)",
            "0000000000002000 <_RINvCs2_5tokio5spawnNtCs1_9etcd_mvcc5StoreE>:",
            "    2000:\tcall   1000 <_RNvCs1_9etcd_mvcc6reload>",
        ];
        assert_eq!(find_calls(listing.join("\n").as_bytes()).unwrap(), [[0x1001, 2], [0x1006, 2]]);
    }
}
