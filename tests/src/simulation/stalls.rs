//! Lists the places in the server's code at which the library may stall a thread.

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

/// The library reads the list from this file of the run's directory.
pub(super) const SITES_FILE: &str = "stall-sites";

/// The crates whose threads share the state of a member.
const CRATES: [&str; 10] = [
    "etcd_api",
    "etcd_apply",
    "etcd_auth",
    "etcd_backup",
    "etcd_journal",
    "etcd_lease",
    "etcd_mvcc",
    "etcd_raft",
    "etcd_storage",
    "etcd_watch",
];

/// Returns a file in `directory` with the offsets of the call instructions in those crates. It is kept for each build
/// of the server, because disassembling takes many seconds.
pub(super) fn provide_sites(server: &Path, directory: &Path) -> Result<PathBuf> {
    let metadata = server.metadata()?;
    let mut hasher = DefaultHasher::new();
    (CRATES, metadata.len(), metadata.modified()?).hash(&mut hasher);
    let file = directory.join(format!("{SITES_FILE}-{:016x}", hasher.finish()));
    if !file.exists() {
        let offsets = disassemble(server)?.into_iter().flat_map(u32::to_ne_bytes);
        // Another launcher may write it at the same time.
        let scratch = tempfile::NamedTempFile::new_in(directory)?;
        fs::write(&scratch, Vec::from_iter(offsets))?;
        scratch.persist(&file)?;
    }
    Ok(file)
}

fn disassemble(server: &Path) -> Result<Vec<u32>> {
    let mut command = Command::new("objdump");
    command.args(["--disassemble", "--no-show-raw-insn", "--section=.text"]).arg(server);
    let mut objdump = command.stdout(Stdio::piped()).spawn().context("starting objdump")?;
    let offsets = find_calls(BufReader::new(objdump.stdout.take().expect("the stream is piped")))?;
    ensure!(objdump.wait()?.success(), "objdump cannot read {}", server.display());
    ensure!(!offsets.is_empty(), "{} has no symbols: pass --without-stalls", server.display());
    Ok(offsets)
}

/// A function counts if its mangled name has one of the crates, so generic code for their types does too.
fn find_calls(listing: impl BufRead) -> Result<Vec<u32>> {
    let mut offsets = Vec::new();
    let mut is_wanted = false;
    for line in listing.lines() {
        let line = line?;
        if line.ends_with(">:") {
            is_wanted = CRATES.iter().any(|name| line.contains(name));
        } else if is_wanted && let Some((offset, _)) = line.split_once(":\tcall") {
            offsets.push(u32::from_str_radix(offset.trim(), 16)?);
        }
    }
    Ok(offsets)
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
            "0000000000002000 <_RNvCs2_5tokio5spawn>:",
            "    2000:\tcall   1000 <_RNvCs1_9etcd_mvcc6reload>",
        ];
        assert_eq!(find_calls(listing.join("\n").as_bytes()).unwrap(), [0x1001, 0x1006]);
    }
}
