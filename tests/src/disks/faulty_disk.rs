//! A FUSE file system that injects a fault into one chosen call.

mod faults;
mod passthrough;

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fuser::{BackgroundSession, Config, MountOption};
use rustix::fs::{Advice, fadvise};

use crate::{Cluster, Member};
use faults::Faults;
pub use faults::{Fault, FaultPlan};
pub use fuser::Errno;
use passthrough::Passthrough;

/// With several threads a delayed call does not block the others.
const THREADS: usize = 4;

/// A passthrough file system that counts mutating calls. It never syncs, because it simulates I/O
/// errors and not power failures.
pub struct FaultyDisk {
    path: PathBuf,
    faults: Arc<Faults>,
    /// Files with bad sectors stay open, so that their inodes are not reused.
    pinned: Mutex<Vec<fs::File>>,
    session: Option<BackgroundSession>,
}

impl FaultyDisk {
    /// Puts the data directory of each member on a disk of its own. The members must not run yet.
    pub fn under_all(cluster: &mut Cluster) -> Vec<FaultyDisk> {
        let mount = |member: &mut Member| {
            let disk =
                FaultyDisk::mount(&cluster.home.path().join(format!("disk-{}", member.name)));
            member.set_data_dir(disk.path().join("data"));
            disk
        };
        cluster.members.iter_mut().map(mount).collect()
    }

    /// Mounts the file system in `home`.
    ///
    /// # Panics
    ///
    /// When mounting fails. It requires root.
    pub fn mount(home: &Path) -> FaultyDisk {
        let (path, files) = (home.join("disk"), home.join("disk.files"));
        fs::create_dir_all(&path).expect("a directory to mount it on");
        fs::create_dir_all(&files).expect("a directory for its files");
        let faults = Arc::<Faults>::default();
        let passthrough = Passthrough::of(&files, faults.clone()).expect("the directory is there");
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName("faulty".to_owned())];
        config.n_threads = Some(THREADS);
        let session = fuser::spawn_mount(passthrough, &path, &config);
        let session =
            session.expect("this test mounts a file system, which only root may: use sudo");
        FaultyDisk { path, faults, pinned: Mutex::default(), session: Some(session) }
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The number of mutating calls so far.
    pub fn calls(&self) -> u64 {
        self.faults.calls()
    }

    /// Makes every later call of this name fail with `error`.
    pub fn forbid(&self, call: &'static str, error: Errno) {
        self.faults.forbid(call, error);
    }

    /// Delays every later call of this name by `time`, instead of an earlier time.
    pub fn slow_down(&self, call: &'static str, time: Duration) {
        self.faults.slow_down(call, time);
    }

    /// Schedules a fault, replacing any earlier plan.
    pub fn plan(&self, plan: FaultPlan) {
        self.faults.plan(plan);
    }

    /// Makes the page of a file at `offset` answer reads with `EIO`, also through a memory map.
    ///
    /// # Panics
    ///
    /// When there is no such file.
    pub fn add_bad_sector(&self, path: &Path, offset: u64) {
        let file = fs::File::open(path).expect("a file");
        self.faults.add_bad_sector(file.metadata().expect("a file").ino(), offset);
        self.pinned
            .lock()
            .expect("nothing panics under the lock")
            .push(file.try_clone().expect("a file"));
        fadvise(&file, 0, None, Advice::DontNeed).expect("its pages can be dropped");
    }

    /// Cancels the plan, and repairs all sectors. Returns a description of the fault if it was injected.
    pub fn heal(&self) -> Option<String> {
        self.faults.heal()
    }
}

impl Drop for FaultyDisk {
    fn drop(&mut self) {
        drop(std::mem::take(&mut self.pinned));
        // Unmounts lazily, since a killed process may still have files open.
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
        drop(self.session.take());
    }
}
