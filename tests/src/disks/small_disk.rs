//! A file system that a test can fill.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use rustix::fs::{FallocateFlags, fallocate};

use crate::wait::PATIENCE;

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

    /// Fills all but `spare_bytes` of the free space with a file, and returns its path. Members lose
    /// their reserves, as if they had used them up.
    pub fn fill(&self, spare_bytes: usize) -> PathBuf {
        loop {
            let open = |path: &PathBuf| File::options().write(true).open(path);
            let reserves: Vec<_> = self.reserves().iter().flat_map(open).collect();
            for reserve in &reserves {
                // The lock keeps the member from taking the space again. A paused one may hold it.
                let deadline = Instant::now() + PATIENCE;
                while reserve.try_lock().is_err() && Instant::now() < deadline {
                    std::thread::yield_now();
                }
                reserve.set_len(0).expect("it is writable");
            }
            let filler = self.fill_beside_reserves(spare_bytes);
            if self.reserves().len() == reserves.len() {
                return filler;
            }
        }
    }

    /// Takes all but `spare_bytes` of what another program can get, and returns the path of its file.
    pub fn fill_beside_reserves(&self, spare_bytes: usize) -> PathBuf {
        let path = self.path.join("ballast");
        let file = File::options().append(true).create(true).open(&path).expect("a file");
        while let excess @ 1.. = self.free_bytes().saturating_sub(spare_bytes) {
            let len = file.metadata().expect("a file").len();
            // It fails if a member has written meanwhile.
            let _ = fallocate(&file, FallocateFlags::empty(), len, excess.min(16 << 20) as u64);
        }
        path
    }

    /// The free space, without the reserves of members.
    pub fn free_bytes(&self) -> usize {
        let disk = rustix::fs::statvfs(&self.path).expect("it is mounted");
        (disk.f_bavail * disk.f_frsize) as usize
    }

    /// The space that members hold in reserve.
    pub fn reserved_bytes(&self) -> usize {
        let files = self.reserves().into_iter().flat_map(fs::metadata);
        files.map(|file| file.blocks() as usize * 512).sum()
    }

    fn reserves(&self) -> Vec<PathBuf> {
        let data_dirs = fs::read_dir(&self.path).expect("it is mounted").flatten();
        let paths = data_dirs.map(|entry| entry.path().join("member/state/etcd-reserve"));
        paths.filter(|path| path.exists()).collect()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a killed process may still have files open.
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
    }
}
