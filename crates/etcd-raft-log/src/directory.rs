//! The directory of the log: creates, recycles and locks its files.

use std::fs::{DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use etcd_disk::free_space::SHORT_BYTES;
use etcd_disk::{Disk, Error, ReserveFile, SpareInodes, retry_open, sync_directory};
use rustix::fs::{FallocateFlags, IFlags, fallocate, ioctl_getflags, ioctl_setflags};
use rustix::io::{Errno, retry_on_intr};

use crate::index::Segment;
use crate::newest_frame::{self, FrameId, NewestFrame, PRIVATE};

/// Length of a segment, unless a single group is longer. It is preallocated, so that a sync writes
/// data and no metadata.
pub(crate) const SEGMENT_BYTES: u64 = 16 << 20;

/// The permission bits of everybody but the owner.
const GROUP_AND_OTHERS: u32 = 0o077;

const LOCK: &str = "LOCK";
/// The extension of etcd's WAL files. An import adds another one to it.
const ETCD_WAL: &str = "wal";
const SEGMENT: &str = "segment";
const SPARE: &str = "spare";
/// How many obsolete segments are kept for recycling. Overwriting a file costs less than writing a
/// new one.
const SPARES_MAX: usize = 2;

/// The directory of one log. It is locked as long as this exists.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    /// Whether writes are synced.
    sync: bool,
    spares: Vec<PathBuf>,
    newest: NewestFrame,
    /// See [`Log::use_reserve_of`](crate::Log::use_reserve_of).
    pub(crate) reserve: Arc<OnceLock<ReserveFile>>,
    _lock: File,
}

impl Directory {
    /// # Errors
    /// `InUse` if another process has locked it, `Foreign` if it holds etcd's WAL and no log, or
    /// `Io`.
    pub(crate) fn open(path: &Path, sync: bool) -> Result<Directory, Error> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
        created.map_err(|error| Error::from_io(path, &error))?;
        let list = || file_names(path).map_err(|error| Error::from_io(path, &error));
        reject_etcd_wal(path, &list()?)?;
        let lock = lock(path)?;
        // Another process may have changed the files before the lock was taken.
        let names = list()?;
        restrict_permissions(path, &names);
        let spares = names.iter().filter(|name| matches!(parse(name), Some((_, false))));
        let spares = spares.map(|name| path.join(name)).collect();
        let newest = NewestFrame::read(path)?;
        let (path, reserve) = (path.to_owned(), Arc::default());
        Ok(Directory { path, sync, spares, newest, reserve, _lock: lock })
    }

    /// The numbers of the segments, ascending.
    pub(crate) fn segments(&self) -> Result<Vec<u64>, Error> {
        segment_numbers(&self.path)
    }

    pub(crate) fn segment_path(&self, number: u64) -> PathBuf {
        segment_path(&self.path, number)
    }

    /// Opens an existing segment, and locks the file too. If a network file system loses the lock,
    /// it fails all later writes to the file, so that this process cannot write beside the one that
    /// takes over.
    pub(crate) fn open_segment(&self, number: u64) -> Result<Segment, Error> {
        let path = self.segment_path(number);
        let file = retry_open(|| OpenOptions::new().read(true).write(true).open(&path));
        let file = file.map_err(|error| Error::from_io(&path, &error))?;
        lock_file(&file, &path)?;
        Ok(Segment { number, file: Arc::new(file) })
    }

    /// The newest synced frame, according to the file `newest-frame`.
    pub(crate) fn newest(&self) -> FrameId {
        self.newest.id()
    }

    /// Remembers the newest synced frame, so that a start detects if it is missing.
    pub(crate) fn set_newest(&mut self, segment: u64, frame: u64) {
        // Without syncs, a power failure could lose the frame and keep the file that names it.
        if self.sync {
            self.newest.update(FrameId { segment, frame });
        }
    }

    /// Creates a segment, or recycles an obsolete one, whose old contents are still in it. Returns
    /// whether it is recycled.
    pub(crate) fn create_segment(&mut self, number: u64) -> Result<(Segment, bool), Error> {
        let path = self.segment_path(number);
        let with_path = |error: io::Error| Error::from_io(&path, &error);
        let spare = self.spares.pop();
        if let Some(spare) = &spare {
            std::fs::rename(spare, &path).map_err(with_path)?;
        } else {
            if let Some(reserve) = self.reserve.get() {
                reserve.make_room(&self.path, SEGMENT_BYTES);
            }
            let mut options = OpenOptions::new();
            options.write(true).create(true).truncate(true).mode(PRIVATE);
            let spare_inodes = SpareInodes::within(&self.path);
            retry_open(|| spare_inodes.create(|| options.open(&path)))
                .and_then(|file| {
                    disable_copy_on_write(&file);
                    preallocate(&file)
                })
                .map_err(|error| {
                    // A failed fallocate may have allocated a part of the file.
                    let _ = std::fs::remove_file(&path);
                    with_path(error)
                })?;
        }
        self.sync_directory()?;
        Ok((self.open_segment(number)?, spare.is_some()))
    }

    /// Syncs a range of bytes that an earlier process wrote and perhaps did not sync. The bytes are
    /// written again first: after a failed write, the kernel reports the error once, and then
    /// treats its cached pages as clean.
    pub(crate) fn rewrite(&self, segment: &Segment, range: Range<u64>) -> Result<(), Error> {
        if !self.sync {
            return Ok(());
        }
        let file = &segment.file;
        let rewrite = || {
            let mut bytes = vec![0; usize::try_from(range.end - range.start).unwrap_or_default()];
            file.read_exact_at(&mut bytes, range.start)?;
            file.write_all_at(&bytes, range.start)?;
            file.sync_all()
        };
        rewrite().map_err(|error| Error::from_io(&self.segment_path(segment.number), &error))
    }

    /// Overwrites bytes with zeros, so that no later start takes them for a frame.
    pub(crate) fn zero(&self, segment: &Segment, offset: u64, bytes: usize) -> Result<(), Error> {
        let zeroed = segment.file.write_all_at(&vec![0; bytes], offset);
        zeroed.map_err(|error| Error::from_io(&self.segment_path(segment.number), &error))
    }

    /// Extends a segment to the full length, which every segment must have before it is written.
    pub(crate) fn extend(&self, segment: &Segment) -> Result<(), Error> {
        let extended = segment.file.metadata().and_then(|metadata| match metadata.size() {
            SEGMENT_BYTES.. => Ok(()),
            _ => preallocate(&segment.file),
        });
        extended.map_err(|error| Error::from_io(&self.segment_path(segment.number), &error))
    }

    /// Keeps an obsolete segment to be recycled, or removes it, as it does if space is short.
    pub(crate) fn recycle(&mut self, segment: Segment) -> Result<(), Error> {
        let Segment { number, file } = segment;
        let path = self.segment_path(number);
        // A segment with an oversized group is longer than usual.
        let has_standard_size =
            file.metadata().is_ok_and(|metadata| metadata.size() == SEGMENT_BYTES);
        let has_readers = Arc::into_inner(file).is_none();
        let has_room = Disk::measure(&self.path).is_ok_and(|disk| disk.free >= SHORT_BYTES);
        if has_standard_size && !has_readers && has_room && self.spares.len() < SPARES_MAX {
            let spare = path.with_extension(SPARE);
            std::fs::rename(&path, &spare).map_err(|error| Error::from_io(&path, &error))?;
            self.spares.push(spare);
            return Ok(());
        }
        self.remove(number)
    }

    pub(crate) fn remove(&self, number: u64) -> Result<(), Error> {
        let path = self.segment_path(number);
        std::fs::remove_file(&path).map_err(|error| Error::from_io(&path, &error))
    }

    fn sync_directory(&self) -> Result<(), Error> {
        if !self.sync {
            return Ok(());
        }
        sync_directory(&self.path).map_err(|error| self.error(&error))
    }

    fn error(&self, error: &io::Error) -> Error {
        Error::from_io(&self.path, error)
    }
}

/// Removes the permissions of everybody but the owner from the files of the log. The directory may
/// be readable by all, and old directories have files that are too.
fn restrict_permissions(directory: &Path, names: &[String]) {
    for path in names.iter().filter(|name| is_log_file(name)).map(|name| directory.join(name)) {
        let mode = std::fs::metadata(&path).map(|metadata| metadata.mode());
        if mode.is_ok_and(|mode| mode & GROUP_AND_OTHERS != 0) {
            // Some file systems have no permissions.
            let _ = std::fs::set_permissions(&path, Permissions::from_mode(PRIVATE));
        }
    }
}

pub(crate) fn segment_numbers(directory: &Path) -> Result<Vec<u64>, Error> {
    let names = file_names(directory).map_err(|error| Error::from_io(directory, &error))?;
    let segments =
        names.iter().filter_map(|name| parse(name).filter(|(_, is_segment)| *is_segment));
    let mut numbers: Vec<_> = segments.map(|(number, _)| number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

pub(crate) fn segment_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:016x}.{SEGMENT}"))
}

fn is_log_file(name: &str) -> bool {
    parse(name).is_some() || name == newest_frame::NAME
}

/// Fails if a directory has etcd's WAL and no log: an empty log would hide that the member has data.
/// Other files do no harm.
fn reject_etcd_wal(path: &Path, names: &[String]) -> Result<(), Error> {
    if names.iter().any(|name| is_log_file(name)) {
        return Ok(());
    }
    match names.iter().find(|name| name.split('.').skip(1).any(|it| it == ETCD_WAL)) {
        Some(other) => Err(Error::foreign(path, format!("found {other:?}"))),
        None => Ok(()),
    }
}

fn file_names(path: &Path) -> io::Result<Vec<String>> {
    std::fs::read_dir(path)?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

/// Parses the name of a file of the log: its number, and whether it is a segment or a spare file.
fn parse(name: &str) -> Option<(u64, bool)> {
    let (number, kind) = name.split_once('.')?;
    let is_segment = match kind {
        SEGMENT => true,
        SPARE => false,
        _ => return None,
    };
    (number.len() == 16).then(|| u64::from_str_radix(number, 16).ok())?.zip(Some(is_segment))
}

/// Locks the directory. The kernel releases the lock when the process ends, however it ends.
fn lock(directory: &Path) -> Result<File, Error> {
    let path = directory.join(LOCK);
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(PRIVATE);
    let file = options.open(&path).map_err(|error| Error::from_io(&path, &error))?;
    lock_file(&file, &path)?;
    Ok(file)
}

/// Takes a shared lock, which keeps a member from starting. `None` if the lock file cannot be
/// opened; it is not created.
pub fn lock_to_read(directory: &Path) -> Result<Option<File>, Error> {
    let file = File::open(directory.join(LOCK)).ok();
    match file.as_ref().map(File::try_lock_shared) {
        Some(Err(TryLockError::WouldBlock)) => {
            Err(Error::InUse { path: directory.display().to_string() })
        }
        _ => Ok(file),
    }
}

fn lock_file(file: &File, path: &Path) -> Result<(), Error> {
    match file.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => {
            let directory = path.parent().unwrap_or(path);
            Err(Error::InUse { path: directory.display().to_string() })
        }
        Err(TryLockError::Error(error)) => Err(Error::from_io(path, &error)),
    }
}

/// Turns copy-on-write off for a new file on btrfs, where each write would allocate space. Other
/// file systems write in place anyway, and do not support the flag.
fn disable_copy_on_write(file: &File) {
    if let Ok(flags) = ioctl_getflags(file) {
        let _ = ioctl_setflags(file, flags | IFlags::NOCOW);
    }
}

/// Extends a file to the length of a segment, and allocates the space if the file system supports
/// that.
fn preallocate(file: &File) -> io::Result<()> {
    // A signal may interrupt it: a CPU profiler sends a hundred a second.
    match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, SEGMENT_BYTES)) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
            let len = file.metadata()?.len();
            if len < SEGMENT_BYTES { file.set_len(SEGMENT_BYTES) } else { Ok(()) }
        }
        done => done.map_err(io::Error::from),
    }
}
