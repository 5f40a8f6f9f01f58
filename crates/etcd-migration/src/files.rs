//! File operations whose errors have the path.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, lchown};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

use crate::Error;

/// The suffix of a file that is being copied.
pub(crate) const PARTIAL_SUFFIX: &str = ".part";

/// Creates a private directory and its parents.
pub(crate) fn create(directory: &Path) -> Result<(), Error> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(Error::io(directory))
}

/// Creates a missing directory durably, for the owner of `model`.
pub(crate) fn create_like(model: &Path, directory: &Path) -> Result<(), Error> {
    if !exists(directory)? {
        create(directory)?;
        copy_owner(model, directory)?;
        sync(parent(directory))?;
    }
    Ok(())
}

/// Writes a small file durably, for the owner of its directory.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), Error> {
    // Root must not write through a link that the owner has left.
    remove(path)?;
    let file = File::options().write(true).create_new(true).mode(0o600).open(path);
    let written =
        file.and_then(|mut it| it.write_all(text.as_bytes()).and_then(|()| it.sync_all()));
    written.map_err(Error::io(path))?;
    copy_owner(parent(path), path)?;
    sync(parent(path))
}

/// The sorted names in a directory; none if there is no directory.
pub(crate) fn names(directory: &Path) -> Result<Vec<String>, Error> {
    let entries = match fs::read_dir(directory) {
        Err(error) if is_missing(&error) => return Ok(Vec::new()),
        entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
    };
    let entries = entries.map_err(Error::io(directory))?.into_iter();
    let mut names: Vec<_> = entries.filter_map(|it| it.file_name().into_string().ok()).collect();
    names.sort();
    Ok(names)
}

pub(crate) fn exists(path: &Path) -> Result<bool, Error> {
    match path.try_exists() {
        Err(error) if is_missing(&error) => Ok(false),
        exists => exists.map_err(Error::io(path)),
    }
}

/// Whether the path is a mount point, or a link to a directory.
pub(crate) fn is_elsewhere(path: &Path) -> bool {
    let device = |path| fs::metadata(path).map(|it| it.dev()).ok();
    // A bind mount can have its parent's device. Linux before 5.8 lacks the attribute.
    let is_mount_root = statx(CWD, path, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|it| it.stx_attributes.contains(StatxAttributes::MOUNT_ROOT));
    path.is_dir() && (path.is_symlink() || is_mount_root || device(path) != device(parent(path)))
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

pub(crate) fn ensure_absent(path: &Path) -> Result<(), Error> {
    match exists(path)? {
        true => Err(Error::data(path, "it is in the way: move it elsewhere and start again")),
        false => Ok(()),
    }
}

/// Renames durably, and replaces nothing but a dangling link.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    ensure_absent(to)?;
    fs::rename(from, to).map_err(Error::io(from))?;
    sync(parent(to))
}

/// Gives the directory `to` those files of `from` that it lacks, each atomically, in the order of
/// their names. It may be on another file system.
pub(crate) fn copy_missing(from: &Path, to: &Path) -> Result<(), Error> {
    for name in names(from)? {
        let (from, to) = (from.join(&name), to.join(&name));
        if !exists(&to)? {
            rename(&copy_partial(&from, &to)?, &to)?;
        }
    }
    Ok(())
}

/// Copies a file durably to the name `to` with [`PARTIAL_SUFFIX`], and returns that name.
pub(crate) fn copy_partial(from: &Path, to: &Path) -> Result<PathBuf, Error> {
    let partial = with_suffix(to, PARTIAL_SUFFIX);
    remove(&partial)?;
    fs::copy(from, &partial).map_err(Error::io(&partial))?;
    copy_owner(from, &partial)?;
    sync(&partial)?;
    Ok(partial)
}

/// Removes a file or a whole directory, if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), Error> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if !is_missing(&error) => Err(Error::io(path)(error)),
        _ => Ok(()),
    }
}

/// Gives `path` and all in it the owner of `model`, if this process may. A directory comes after its
/// contents, so that the new owner cannot swap them meanwhile.
pub(crate) fn copy_owner(model: &Path, path: &Path) -> Result<(), Error> {
    if fs::symlink_metadata(path).map_err(Error::io(path))?.is_dir() {
        names(path)?.iter().try_for_each(|name| copy_owner(model, &path.join(name)))?;
    }
    copy_owner_without_contents(model, path)
}

/// Gives only `path` the owner of `model`, if this process may.
pub(crate) fn copy_owner_without_contents(model: &Path, path: &Path) -> Result<(), Error> {
    let owner = fs::metadata(model).map_err(Error::io(model))?;
    let found = fs::symlink_metadata(path).map_err(Error::io(path))?;
    if found.uid() == owner.uid() {
        return Ok(());
    }
    let not_allowed =
        [ErrorKind::PermissionDenied, ErrorKind::InvalidInput, ErrorKind::Unsupported];
    match lchown(path, Some(owner.uid()), Some(owner.gid())) {
        Err(error) if !not_allowed.contains(&error.kind()) => Err(Error::io(path)(error)),
        _ => Ok(()),
    }
}

/// Syncs a directory recursively.
pub(crate) fn sync_all(path: &Path) -> Result<(), Error> {
    names(path)?.iter().try_for_each(|name| sync_all(&path.join(name)))?;
    sync(path)
}

/// Syncs a file, or the entries of a directory.
pub(crate) fn sync(path: &Path) -> Result<(), Error> {
    File::open(path).and_then(|file| file.sync_all()).map_err(Error::io(path))
}

/// The parent directory; `.` for a bare name.
pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}
