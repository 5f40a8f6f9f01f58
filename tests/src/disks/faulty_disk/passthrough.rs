//! The FUSE operations, each forwarded to a backing directory.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{DirEntryExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, LockOwner,
    OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty,
    ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr, WriteFlags,
};
use rustix::fs::{AtFlags, CWD, FallocateFlags, Mode, OFlags};

use super::faults::Faults;

/// How long the kernel may cache attributes and names. All changes go through its cache.
const TTL: Duration = Duration::from_secs(3600);

/// Keeps a descriptor for each inode that the kernel knows, since files may be renamed or removed.
pub(super) struct Passthrough {
    faults: Arc<Faults>,
    known: Mutex<HashMap<u64, Inode>>,
    open: Mutex<HashMap<u64, Arc<File>>>,
    next: AtomicU64,
}

struct Inode {
    file: Arc<OwnedFd>,
    /// FUSE's lookup count.
    lookups: u64,
}

const POISON: &str = "nothing panics while it holds the lock";

impl Passthrough {
    pub(super) fn of(directory: &Path, faults: Arc<Faults>) -> io::Result<Passthrough> {
        let root = rustix::fs::open(directory, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        let root = Inode { file: Arc::new(root), lookups: 1 };
        let known = Mutex::new(HashMap::from([(INodeNo::ROOT.0, root)]));
        Ok(Passthrough { faults, known, open: Mutex::default(), next: AtomicU64::new(1) })
    }

    fn file(&self, number: INodeNo) -> io::Result<Arc<OwnedFd>> {
        let known = self.known.lock().expect(POISON);
        let known = known.get(&number.0).map(|known| known.file.clone());
        known.ok_or_else(|| rustix::io::Errno::STALE.into())
    }

    /// Returns the inode's path in `/proc/self/fd`.
    fn path(&self, number: INodeNo) -> io::Result<PathBuf> {
        Ok(proc_path(&*self.file(number)?))
    }

    fn attributes(&self, number: INodeNo) -> io::Result<FileAttr> {
        let attributes = FileAttr::try_from(&fs::metadata(self.path(number)?)?)?;
        Ok(FileAttr { ino: number, ..attributes })
    }

    /// Looks up a name and registers its inode.
    fn find(&self, parent: INodeNo, name: &OsStr) -> io::Result<FileAttr> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = rustix::fs::openat(&*self.file(parent)?, name, flags, Mode::empty())?;
        let metadata: Metadata = fs::metadata(proc_path(&file))?;
        let mut known = self.known.lock().expect(POISON);
        let entry = known.entry(metadata.ino());
        entry.or_insert_with(|| Inode { file: Arc::new(file), lookups: 0 }).lookups += 1;
        FileAttr::try_from(&metadata)
    }

    fn handle(&self, file: File) -> FileHandle {
        let handle = self.next.fetch_add(1, Ordering::Relaxed);
        self.open.lock().expect(POISON).insert(handle, Arc::new(file));
        FileHandle(handle)
    }

    fn opened(&self, handle: FileHandle) -> Arc<File> {
        self.open.lock().expect(POISON)[&handle.0].clone()
    }
}

fn proc_path(file: &OwnedFd) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// Returns the flags for opening the backing file. The kernel has handled all but the access mode.
fn flags_of(flags: i32) -> OFlags {
    let flags = OFlags::from_bits_retain(flags.cast_unsigned());
    (flags & OFlags::RWMODE) | OFlags::CLOEXEC
}

/// Replies to a request with the value or the error of a result.
macro_rules! respond {
    ($reply:ident, $outcome:expr, $done:expr) => {
        match $outcome {
            Ok(value) => $done(value),
            Err(error) => $reply.error(Errno::from(error)),
        }
    };
}

impl Filesystem for Passthrough {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        respond!(reply, self.find(parent, name), |found| reply.entry(&TTL, &found, Generation(0)));
    }

    fn forget(&self, _: &Request, number: INodeNo, lookups: u64) {
        let mut all = self.known.lock().expect(POISON);
        if let Some(known) = all.get_mut(&number.0) {
            known.lookups = known.lookups.saturating_sub(lookups);
            if known.lookups == 0 {
                all.remove(&number.0);
            }
        }
    }

    fn getattr(&self, _: &Request, number: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        respond!(reply, self.attributes(number), |found| reply.attr(&TTL, &found));
    }

    fn setattr(
        &self,
        _: &Request,
        number: INodeNo,
        changes: SetAttr,
        _: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let changed = match changes.size {
            Some(size) => self.faults.perform("truncate", || {
                File::options().write(true).open(self.path(number)?)?.set_len(size)
            }),
            // The tests never change a mode, an owner or a time.
            None => Ok(()),
        };
        let changed = changed.and_then(|()| self.attributes(number).map_err(Errno::from));
        respond!(reply, changed, |found| reply.attr(&TTL, &found));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: fuser::Mode,
        _: fuser::Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let made = self.faults.perform("mkdir", || {
            rustix::fs::mkdirat(
                &*self.file(parent)?,
                name,
                Mode::from_bits_truncate(mode.bits().into()),
            )?;
            self.find(parent, name)
        });
        respond!(reply, made, |found| reply.entry(&TTL, &found, Generation(0)));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let removed = self.faults.perform("unlink", || {
            Ok(rustix::fs::unlinkat(&*self.file(parent)?, name, AtFlags::empty())?)
        });
        respond!(reply, removed, |()| reply.ok());
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let removed = self.faults.perform("rmdir", || {
            Ok(rustix::fs::unlinkat(&*self.file(parent)?, name, AtFlags::REMOVEDIR)?)
        });
        respond!(reply, removed, |()| reply.ok());
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let renamed = self.faults.perform("rename", || {
            let (from, to) = (self.file(parent)?, self.file(new_parent)?);
            let flags = rustix::fs::RenameFlags::from_bits_retain(flags.bits());
            Ok(rustix::fs::renameat_with(&*from, name, &*to, new_name, flags)?)
        });
        respond!(reply, renamed, |()| reply.ok());
    }

    fn link(
        &self,
        _: &Request,
        number: INodeNo,
        new_parent: INodeNo,
        new_name: &OsStr,
        reply: ReplyEntry,
    ) {
        let linked = self.faults.perform("link", || {
            let (from, to) = (self.path(number)?, self.file(new_parent)?);
            rustix::fs::linkat(CWD, from, &*to, new_name, AtFlags::SYMLINK_FOLLOW)?;
            self.find(new_parent, new_name)
        });
        respond!(reply, linked, |found| reply.entry(&TTL, &found, Generation(0)));
    }

    fn open(&self, _: &Request, number: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        let opened = self.path(number).and_then(|path| {
            Ok(File::from(rustix::fs::open(path, flags_of(flags.0), Mode::empty())?))
        });
        respond!(reply, opened, |file| reply
            .opened(self.handle(file), FopenFlags::FOPEN_KEEP_CACHE));
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: fuser::Mode,
        _: fuser::Mode,
        flags: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let created = self.faults.perform("create", || {
            let flags = flags_of(flags.0) | OFlags::CREATE | OFlags::EXCL;
            let mode = Mode::from_bits_truncate(mode.bits().into());
            let file = rustix::fs::openat(&*self.file(parent)?, name, flags, mode)?;
            Ok((File::from(file), self.find(parent, name)?))
        });
        respond!(reply, created, |(file, found)| {
            reply.created(&TTL, &found, Generation(0), self.handle(file), FopenFlags::empty());
        });
    }

    fn read(
        &self,
        _: &Request,
        number: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        if self.faults.has_bad_sector(number.0, offset..offset + u64::from(size)) {
            return reply.error(Errno::EIO);
        }
        let read = || {
            let (file, mut bytes) = (self.opened(handle), vec![0; size as usize]);
            let mut len = 0;
            while len < bytes.len() {
                match file.read_at(&mut bytes[len..], offset + len as u64)? {
                    0 => break,
                    read => len += read,
                }
            }
            bytes.truncate(len);
            Ok::<_, io::Error>(bytes)
        };
        respond!(reply, read(), |bytes: Vec<u8>| reply.data(&bytes));
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let written =
            self.faults.perform("write", || self.opened(handle).write_all_at(data, offset));
        respond!(reply, written, |()| reply.written(data.len() as u32));
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.open.lock().expect(POISON).remove(&handle.0);
        reply.ok();
    }

    fn fsync(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        respond!(reply, self.faults.perform("sync", || Ok(())), |()| reply.ok());
    }

    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        respond!(reply, self.faults.perform("sync of a folder", || Ok(())), |()| reply.ok());
    }

    fn readdir(
        &self,
        _: &Request,
        number: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let entries = self.path(number).and_then(fs::read_dir).and_then(|entries| {
            let entry = |entry: fs::DirEntry| {
                let kind = FileType::from_std(entry.file_type()?).unwrap_or(FileType::RegularFile);
                Ok((INodeNo(entry.ino()), kind, entry.file_name()))
            };
            entries.map(|found| entry(found?)).collect::<io::Result<Vec<_>>>()
        });
        respond!(reply, entries, |entries: Vec<_>| {
            let skipped = usize::try_from(offset).unwrap_or(usize::MAX);
            for (at, (number, kind, name)) in entries.into_iter().enumerate().skip(skipped) {
                if reply.add(number, at as u64 + 1, kind, name) {
                    break;
                }
            }
            reply.ok();
        });
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let found = self.file(INodeNo::ROOT).and_then(|root| Ok(rustix::fs::fstatvfs(&*root)?));
        respond!(reply, found, |found: rustix::fs::StatVfs| {
            let sizes = (found.f_bsize as u32, found.f_namemax as u32, found.f_frsize as u32);
            let (blocks, free, available) = (found.f_blocks, found.f_bfree, found.f_bavail);
            let (files, files_free) = (found.f_files, found.f_ffree);
            reply.statfs(blocks, free, available, files, files_free, sizes.0, sizes.1, sizes.2);
        });
    }

    fn fallocate(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: fuser::FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let done = self.faults.perform("fallocate", || {
            let flags = FallocateFlags::from_bits_retain(mode.bits().cast_unsigned());
            Ok(rustix::fs::fallocate(&*self.opened(handle), flags, offset, length)?)
        });
        respond!(reply, done, |()| reply.ok());
    }
}
