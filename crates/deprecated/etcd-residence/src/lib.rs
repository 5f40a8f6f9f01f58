//! Releases the code pages that a process needed only at startup. Deprecated: this server does not
//! use it.
//!
//! Startup runs more code than normal operation, and on each page fault the kernel also maps
//! neighbouring pages. All of them count as resident until the process exits.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

use std::ffi::c_void;

use procfs::ProcError;
use procfs::process::{MMPermissions, MMapPath, MemoryMap, Process};
use rustix::io::Errno;
use rustix::mm::{Advice, madvise};

/// Some or all pages could not be released. The process is not harmed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The memory mappings cannot be read.
    #[error("cannot read /proc/self/smaps: {0}")]
    Unreadable(#[from] ProcError),
    /// `madvise` failed. The pages may be locked in memory.
    #[error("cannot give back pages: {0}")]
    Kept(#[from] Errno),
}

/// Releases all unmodified, file-backed pages of code and constants. They stay in the page cache
/// and are mapped again on the next access, at a microsecond per 64 KiB. Returns the number of
/// bytes that were resident.
///
/// # Errors
/// The mappings cannot be read, or `madvise` fails.
#[deprecated(
    note = "it lowers the resident memory that is reported, not the memory that the machine needs"
)]
pub fn give_back_code() -> Result<u64, Error> {
    let mut bytes = 0;
    for map in &Process::myself()?.smaps()?.0 {
        if is_clean_file_mapping(map) {
            release(map)?;
            bytes += resident_bytes(map);
        }
    }
    Ok(bytes)
}

/// Whether a mapping must equal its file: it is read-only, and has no anonymous pages, which the
/// loader's relocations would have created.
fn is_clean_file_mapping(map: &MemoryMap) -> bool {
    let is_private = map.perms.contains(MMPermissions::PRIVATE | MMPermissions::READ);
    let own = map.extension.map.get("Anonymous");
    matches!(map.pathname, MMapPath::Path(_))
        && is_private
        && !map.perms.contains(MMPermissions::WRITE)
        && own == Some(&0)
}

fn resident_bytes(map: &MemoryMap) -> u64 {
    map.extension.map.get("Rss").copied().unwrap_or(0)
}

/// Drops the pages of a mapping that satisfies [`is_clean_file_mapping`].
#[allow(unsafe_code, reason = "the system's call has no safe form")]
fn release(map: &MemoryMap) -> Result<(), Errno> {
    let (begin, end) = map.address;
    let len = usize::try_from(end - begin).expect("a mapping fits into memory");
    // SAFETY: later reads get the same bytes from the file, as long as this is still the mapping
    // that was checked. Such a mapping ends only when a library is unloaded, and libraries stay
    // loaded here.
    unsafe { madvise(begin as *mut c_void, len, Advice::LinuxDontNeed) }
}

#[cfg(test)]
#[expect(deprecated, reason = "programs that use it go on working")]
mod tests {
    use super::*;

    /// The resident bytes of the mappings that can be released.
    fn resident() -> u64 {
        let maps = Process::myself().unwrap().smaps().unwrap();
        maps.0.iter().filter(|map| is_clean_file_mapping(map)).map(resident_bytes).sum()
    }

    #[test]
    fn released_code_is_no_longer_resident_and_still_runs() {
        let own = std::fs::read(std::env::current_exe().unwrap()).unwrap();
        assert!(own.starts_with(b"\x7fELF"));
        let before = resident();
        let released = give_back_code().unwrap();
        let after = resident();
        assert!(released > 0 && after < before, "{released} of {before}, then {after}");
        // Code and constants are still usable.
        assert_eq!(format!("{:?}", [1.5, 2.25]), "[1.5, 2.25]");
        assert!(std::fs::read(std::env::current_exe().unwrap()).unwrap() == own);
    }

    #[test]
    fn modified_pages_are_kept() {
        let maps = Process::myself().unwrap().smaps().unwrap();
        let written =
            |map: &&MemoryMap| map.extension.map.get("Anonymous").is_some_and(|&own| own > 0);
        let kept: Vec<_> = maps.0.iter().filter(written).collect();
        assert!(!kept.is_empty(), "there is a heap at least");
        assert!(kept.iter().all(|map| !is_clean_file_mapping(map)));
    }
}
