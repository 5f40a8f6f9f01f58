//! Sorts the errors of RocksDB by the caller's reaction.

use std::fs::File;
use std::io;
use std::path::Path;

use rocksdb::ErrorKind;

use crate::Error;

/// Translates an error of RocksDB on `path`.
pub(crate) fn from_rocksdb(path: &Path, error: &rocksdb::Error) -> Error {
    from_text(path, &error.kind(), error.as_ref())
}

fn from_text(path: &Path, kind: &ErrorKind, text: &str) -> Error {
    let is_damage = match file_of_failed_read(text) {
        // A read that fails only once is no damage, so the next start needs no peer.
        Some(file) => !is_readable(file),
        None => *kind == ErrorKind::Corruption,
    };
    let path = path.display().to_string();
    let reason = text.to_owned();
    let lower = text.to_ascii_lowercase();
    if lower.contains("no space left") || lower.contains("disk quota exceeded") {
        Error::NoSpace { path }
    } else if lower.contains("while lock file") && lower.contains("temporarily unavailable")
        || lower.contains("lock hold by")
    {
        Error::InUse { path }
    } else if is_damage {
        Error::Damaged { path, reason }
    } else {
        Error::Io { path, reason }
    }
}

/// The file, if RocksDB's text is that of a read which the disk has failed.
fn file_of_failed_read(text: &str) -> Option<&Path> {
    let call = text.find("While pread").or_else(|| text.find("While reading"))?;
    let (_, from_file) = text[call..].split_once(": ")?;
    let (file, _) = from_file.split_once(": Input/output error")?;
    Some(Path::new(file))
}

fn is_readable(file: &Path) -> bool {
    File::open(file).and_then(|mut file| io::copy(&mut file, &mut io::sink())).is_ok()
}

/// Translates an error of opening an existing database, where a missing file is damage.
pub(crate) fn from_opening(path: &Path, error: &rocksdb::Error) -> Error {
    match from_rocksdb(path, error) {
        Error::Io { path, reason } if reason.contains("No such file or directory") => {
            Error::Damaged { path, reason }
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_failed_read_is_damage_only_if_the_file_cannot_be_read_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        fs::write(path.join("000012.sst"), "rows").unwrap();
        // Reading a directory fails too.
        fs::create_dir(path.join("MANIFEST-000005")).unwrap();
        let is_damage = |kind, call: &str, name| {
            let text = format!("{call}: {}: Input/output error", path.join(name).display());
            from_text(path, &kind, &text).is_damage()
        };
        let pread = "IO error: While pread offset 0 len 53";
        assert!(!is_damage(ErrorKind::IOError, pread, "000012.sst"));
        assert!(!is_damage(ErrorKind::Corruption, &format!("Corruption: {pread}"), "000012.sst"));
        let read = "IO error: While reading file sequentially";
        assert!(is_damage(ErrorKind::IOError, read, "MANIFEST-000005"));
        assert!(!is_damage(ErrorKind::IOError, "IO error: While fsync", "MANIFEST-000005"));
    }
}
