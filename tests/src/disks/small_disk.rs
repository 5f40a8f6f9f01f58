//! A file system that a test can fill.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;

/// A small tmpfs that is unmounted on drop.
pub struct SmallDisk {
    /// Where it is mounted.
    pub path: PathBuf,
}

impl SmallDisk {
    /// Requires root.
    pub fn mount(path: PathBuf, megabytes: usize) -> SmallDisk {
        fs::create_dir_all(&path).expect("a directory");
        let size = format!("size={megabytes}m");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(&path);
        let status = mount.status().expect("mount is installed");
        assert!(status.success(), "this test mounts a file system, which only root may: use sudo");
        SmallDisk { path }
    }

    /// Fills all but `spare_bytes` of the free space with a file, and returns its path.
    pub fn fill(&self, spare_bytes: usize) -> PathBuf {
        let ballast = self.path.join("ballast");
        let file = File::create(&ballast).expect("a file");
        let block = vec![1; 64 << 10];
        let mut length = 0;
        let has_more = || {
            rustix::fs::fstatvfs(&file)
                .is_ok_and(|it| it.f_bavail * it.f_frsize > spare_bytes as u64)
        };
        while has_more() && file.write_all_at(&block, length).is_ok() {
            length += block.len() as u64;
        }
        ballast
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a killed process may still have files open.
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
    }
}
