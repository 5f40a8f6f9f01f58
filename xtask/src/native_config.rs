//! `.cargo/native.toml`, which tells librocksdb-sys where this machine's RocksDB library is.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The directory of the library, if the file names one.
pub(crate) fn library_directory(root: &Path) -> Option<PathBuf> {
    let text = fs::read_to_string(path(root)).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix("ROCKSDB_LIB_DIR = "))?;
    serde_json::from_str::<String>(value).ok().map(PathBuf::from)
}

/// Writes the file for the library in `directory`.
pub(crate) fn write(root: &Path, directory: &Path) -> Result<()> {
    let directory = directory.to_str().context("the cache's path is not UTF-8")?;
    let variables = BTreeMap::from([("ROCKSDB_LIB_DIR", directory), ("ROCKSDB_STATIC", "1")]);
    let mut text = String::from(
        "# Written by `cargo xtask`: links the RocksDB library that was built for this machine.\n\
         [env]\n",
    );
    for (name, value) in variables {
        // A JSON string is a TOML string too.
        text += &format!("{name} = {}\n", serde_json::to_string(value)?);
    }
    fs::write(path(root), text).context("writing .cargo/native.toml")
}

/// Whether `ROCKSDB_LIB_DIR` in this process's environment comes from this file, and not from the
/// user.
pub(crate) fn is_applied(root: &Path) -> bool {
    std::env::var_os("ROCKSDB_LIB_DIR").is_some_and(|variable| has_named(root, variable.as_ref()))
}

/// The file may have been rewritten since this process started, so each library of the same cache counts.
fn has_named(root: &Path, directory: &Path) -> bool {
    library_directory(root).is_some_and(|named| named.parent() == directory.parent())
}

fn path(root: &Path) -> PathBuf {
    root.join(".cargo/native.toml")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_library_directory_round_trips() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join(".cargo")).unwrap();
        assert_eq!(library_directory(root.path()), None);
        let directory = Path::new("/a \"b\"/c");
        write(root.path(), directory).unwrap();
        assert_eq!(library_directory(root.path()).as_deref(), Some(directory));
    }

    #[test]
    fn a_replaced_library_is_not_taken_for_the_users() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join(".cargo")).unwrap();
        assert!(!has_named(root.path(), Path::new("/cache/old")));
        write(root.path(), Path::new("/cache/new")).unwrap();
        assert!(has_named(root.path(), Path::new("/cache/old")));
        assert!(!has_named(root.path(), Path::new("/usr/lib")));
    }
}
