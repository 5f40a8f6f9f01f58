//! Replaces a database file atomically with its rewritten copy.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

use crate::Error;
use crate::tools::rewrite::Rewrite;

/// A temporary file is named after the database, followed by this text and the process id.
const UNFINISHED: &str = ".tmp.";
/// This length covers both meta pages at any page size.
const META_BYTES: usize = 2 * (64 << 10);

/// Writes the new database next to its source, and gives it the source's name, owner and mode.
/// After a crash, the path holds either the old or the new database.
///
/// # Errors
/// An I/O error occurs. The source then remains.
pub(crate) fn replace(rewrite: Rewrite) -> Result<(), Error> {
    let path = rewrite.source().path();
    let directory = path.parent().unwrap_or(Path::new("."));
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let unfinished_name = format!("{name}{UNFINISHED}");
    // This process holds the lock, so the processes that left these files have exited.
    remove_all(directory, &unfinished_name).map_err(Error::io(directory))?;
    // etcd removes files of this name, should one be left over.
    let unfinished = directory.join(format!("{unfinished_name}{}", std::process::id()));
    let old = OpenOptions::new().write(true).open(path).map_err(Error::io(path))?;
    let replaced = create_like(&old, &unfinished)
        .map_err(Error::io(&unfinished))
        .and_then(|file| rewrite.write(&unfinished, file))
        .and_then(|()| fs::rename(&unfinished, path).map_err(Error::io(&unfinished)));
    if replaced.is_err() {
        // The cleanup is best effort: the original error is reported.
        let _ = fs::remove_file(&unfinished);
        return replaced;
    }
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(Error::io(directory))?;
    invalidate(&old).map_err(Error::io(path))
}

fn remove_all(directory: &Path, prefix: &str) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(prefix) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Creates a file with the owner and mode of `model`, since the member may run as another user.
fn create_like(model: &File, path: &Path) -> io::Result<File> {
    let model = model.metadata()?;
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    let created = file.metadata()?;
    if (created.uid(), created.gid()) != (model.uid(), model.gid()) {
        fchown(&file, Some(model.uid()), Some(model.gid()))?;
    }
    file.set_permissions(model.permissions())?;
    Ok(file)
}

/// Zeroes the meta pages of the old file if it is unlinked. An etcd that started in the meantime
/// has this file open and waits for its lock. It must fail instead of writing to an unlinked file.
fn invalidate(old: &File) -> io::Result<()> {
    if old.metadata()?.nlink() > 0 {
        return Ok(());
    }
    old.write_all_at(&[0; META_BYTES], 0)
}
