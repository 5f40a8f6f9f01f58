//! Detects changes of a file by its metadata.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How old a file's last change must be for the next change to get a different timestamp. The
/// resolution of timestamps is milliseconds, a second or, with FAT, two seconds.
const MIN_AGE: Duration = Duration::from_secs(3);

/// The metadata of a file at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileVersion {
    /// There is no file, or its metadata cannot be read.
    Missing,
    /// The file changed so recently that the next change may leave the same metadata.
    Recent,
    /// Every later change will change the metadata.
    Known { device: u64, inode: u64, size: u64, modified: (i64, i64), changed: (i64, i64) },
}

impl FileVersion {
    /// The current version of a file; symbolic links are followed. Call it before reading the file.
    pub(crate) fn of(file: &Path) -> FileVersion {
        match fs::metadata(file) {
            Ok(found) => FileVersion::of_metadata(&found, SystemTime::now()),
            Err(_) => FileVersion::Missing,
        }
    }

    fn of_metadata(found: &fs::Metadata, now: SystemTime) -> FileVersion {
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let changed = Duration::from_secs(u64::try_from(found.ctime()).unwrap_or_default());
        // A timestamp in the future comes from another clock, so it counts as recent too.
        if now < changed + MIN_AGE {
            return FileVersion::Recent;
        }
        FileVersion::Known {
            device: found.dev(),
            inode: found.ino(),
            size: found.size(),
            modified: (found.mtime(), found.mtime_nsec()),
            changed: (found.ctime(), found.ctime_nsec()),
        }
    }

    /// Whether the file has certainly not changed since `earlier`.
    pub(crate) fn is_same(self, earlier: FileVersion) -> bool {
        self != FileVersion::Recent && self == earlier
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The version that a file will have once its last change is long ago.
    fn later(file: &Path) -> FileVersion {
        let found = fs::metadata(file).expect("a file");
        FileVersion::of_metadata(&found, SystemTime::now() + MIN_AGE * 2)
    }

    #[test]
    fn a_version_lasts_until_the_file_is_written_or_replaced() {
        let directory = tempfile::tempdir().expect("a directory");
        let [file, other] = ["file", "other"].map(|name| directory.path().join(name));
        assert!(FileVersion::of(&file).is_same(FileVersion::Missing), "still missing");
        fs::write(&file, "one").expect("written");
        let written = later(&file);
        assert!(later(&file).is_same(written));
        assert!(!FileVersion::of(&file).is_same(FileVersion::Missing));

        fs::write(&other, "two").expect("written");
        let modified = fs::metadata(&file).and_then(|found| found.modified()).expect("a time");
        fs::File::options()
            .write(true)
            .open(&other)
            .expect("open")
            .set_modified(modified)
            .expect("set");
        fs::rename(&other, &file).expect("renamed");
        assert!(!later(&file).is_same(written), "same size, same time, another file");
    }

    #[test]
    fn a_recent_change_is_never_taken_for_no_change() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("file");
        fs::write(&file, "one").expect("written");
        let version = FileVersion::of(&file);
        assert_eq!(version, FileVersion::Recent);
        assert!(!version.is_same(version));
    }
}
