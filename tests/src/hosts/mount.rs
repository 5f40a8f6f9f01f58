//! File systems that another program has used up.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;

use crate::operator::succeed;

/// The size of an ext4 disk, of which a twentieth is reserved. Its image is sparse.
const EXT4_BYTES: u64 = 16 << 30;

/// A file system in which everybody may create files. It is unmounted on drop.
pub struct Mount {
    /// Where it is mounted.
    pub path: PathBuf,
}

impl Mount {
    /// Mounts a tmpfs with plenty of bytes, and few inodes.
    pub fn with_few_inodes(path: PathBuf) -> Mount {
        fs::create_dir(&path).expect("a new directory");
        let options = "size=8g,nr_inodes=1000";
        succeed(Command::new("mount").args(["-t", "tmpfs", "-o", options, "tmpfs"]).arg(&path));
        Mount { path }
    }

    /// Mounts ext4 with the reserved blocks for `user`. Needs root and a loop device.
    pub fn ext4(path: PathBuf, user: u32) -> Mount {
        let image = path.with_extension("image");
        File::create(&image).and_then(|it| it.set_len(EXT4_BYTES)).expect("a sparse file");
        succeed(Command::new("mkfs.ext4").args(["-q", "-m5", "-b4096", "-Jsize=16"]).arg(&image));
        fs::create_dir(&path).expect("a new directory");
        let options = format!("loop,noinit_itable,resuid={user}");
        succeed(Command::new("mount").args(["-o", &options]).args([&image, &path]));
        succeed(Command::new("chmod").arg("777").arg(&path));
        Mount { path }
    }

    /// Takes all but `bytes` of the space that is not reserved.
    pub fn leave_bytes(&self, bytes: u64) {
        let file = File::create(self.path.join("ballast")).expect("a file");
        let disk = statvfs(&self.path).expect("it is mounted");
        let taken = disk.f_bavail * disk.f_frsize - bytes;
        // The file's own metadata may not fit, if this process gets no reserved blocks.
        let allocated = fallocate(&file, FallocateFlags::empty(), 0, taken);
        assert!(matches!(allocated, Ok(()) | Err(Errno::NOSPC)), "{allocated:?}");
    }

    /// Takes all free inodes. Returns the directory that has them.
    pub fn take_inodes(&self) -> PathBuf {
        let directory = self.path.join("many-files");
        fs::create_dir(&directory).expect("a new directory");
        let error = (0_u32..).find_map(|name| File::create(directory.join(name.to_string())).err());
        assert_eq!(error.map(|it| it.kind()), Some(ErrorKind::StorageFull));
        directory
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Unmount lazily, because the member may still run.
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
    }
}
