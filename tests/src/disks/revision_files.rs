//! The files in which a member keeps revisions.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::member::Member;

/// How the names of revision files start.
pub const ROWS: &str = "revisions-0";
/// The same for their unfinished replacements.
pub const TEMPORARY: &str = "revisions-e";
/// The same for index files.
pub const INDEX: &str = "revisions-f";

/// Whether the member has compressed a file.
pub fn has_compressed(member: &Member) -> bool {
    files(member, ROWS).values().any(|path| compressed_len(path).is_some())
}

/// Whether the member has neither an unfinished file, nor an index file without its revision file.
pub fn has_no_leftovers(member: &Member) -> bool {
    let rows = files(member, ROWS);
    files(member, TEMPORARY).is_empty()
        && files(member, INDEX).keys().all(|number| rows.contains_key(number))
}

/// The plain length in the header of a compressed file; `None` for other files.
pub fn compressed_len(path: &Path) -> Option<u64> {
    let mut header = [0; 24];
    std::io::Read::read_exact(&mut std::fs::File::open(path).ok()?, &mut header).ok()?;
    header.starts_with(b"zst1").then_some(u32::from_le_bytes(*header.last_chunk()?).into())
}

/// The files of the state whose names start with `prefix`, by the rest of their names.
pub fn files(member: &Member, prefix: &str) -> BTreeMap<String, PathBuf> {
    let list = |directory: PathBuf| directory.read_dir().into_iter().flatten().flatten();
    let files = list(member.data_dir.join("member/state")).flat_map(|entry| list(entry.path()));
    files
        .filter_map(|file| {
            Some((file.file_name().to_str()?.strip_prefix(prefix)?.to_owned(), file.path()))
        })
        .collect()
}
