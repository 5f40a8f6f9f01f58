//! A disk that loses unsynced writes in a simulated power failure.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use crate::Member;
use crate::process::server_is_ours;
use crate::wait::eventually;

/// A program that shuts a file system down without flushing its journal. xfs and ext4 offer this
/// ioctl for tests.
const POWER_CUT: &str = r#"
#include <fcntl.h>
#include <linux/types.h>
#include <stdio.h>
#include <sys/ioctl.h>

#define SHUTDOWN _IOR('X', 125, __u32)
#define WITHOUT_JOURNAL 2

int main(int count, char **arguments) {
    __u32 how = WITHOUT_JOURNAL;
    int root = open(arguments[count - 1], O_RDONLY);
    if (root >= 0 && ioctl(root, SHUTDOWN, &how) == 0) return 0;
    perror(arguments[count - 1]);
    return 1;
}
"#;

/// The capacity of the disk. The image file is sparse.
const BYTES: u64 = 4 << 30;

/// An ext4 file system on a loop device, unmounted on drop.
pub struct VolatileDisk {
    image: PathBuf,
    /// A shared mount, so that an unmount below it propagates to every mount namespace. Otherwise
    /// the members of other tests would keep the shut-down file system mounted.
    shared: PathBuf,
    path: PathBuf,
    power_cut: PathBuf,
}

impl VolatileDisk {
    /// Creates a disk for the data directory of a member that is not started yet.
    ///
    /// # Panics
    ///
    /// Without root's rights, without a loop device, or without a C compiler.
    pub fn under(member: &mut Member, home: &Path) -> VolatileDisk {
        let power_cut = compile(home);
        let shared = home.join(format!("{}.disk", member.name));
        let (image, path) = (shared.with_extension("image"), shared.join("mounted"));
        File::create(&image)
            .and_then(|file| file.set_len(BYTES))
            .expect("the directory is writable");
        run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image));
        fs::create_dir_all(&path).expect("a directory to mount it on");
        let disk = VolatileDisk { image, shared, path, power_cut };
        run(Command::new("mount").arg("--bind").args([&disk.shared, &disk.shared]));
        run(Command::new("mount").arg("--make-shared").arg(&disk.shared));
        disk.mount();
        member.set_data_dir(disk.path.join("data"));
        disk
    }

    /// Cuts the power: every later write or sync fails. The member must be dead or paused: ext4 may
    /// report success for a sync that it discards in this moment, and the member would acknowledge
    /// entries that it then lacks.
    ///
    /// # Panics
    ///
    /// When the file system cannot be shut down.
    pub fn cut_power(&self) {
        run(Command::new(&self.power_cut).arg(&self.path));
    }

    /// Remounts the disk, which discards unsynced writes.
    ///
    /// # Panics
    ///
    /// When the disk is still in use, or does not recover.
    pub fn restore_power(&self) {
        // While another mount namespace still refers to the shut-down file system, a mount reuses it.
        eventually("a file system that works", || {
            run(Command::new("umount").arg(&self.path));
            self.mount();
            let probe = tempfile::tempfile_in(&self.path).map_err(|error| error.raw_os_error());
            (probe.err() != Some(Some(Errno::IO.raw_os_error()))).then_some(())
        });
    }

    /// Syncs the file system, and blocks all writes to it for `duration`.
    pub fn freeze_for(&self, duration: Duration) {
        // One process of its own freezes and thaws, since a member that waits for a frozen file
        // system could not even be killed after an interrupted test.
        let script = r#"fsfreeze --freeze "$0" && sleep "$1"; fsfreeze --unfreeze "$0""#;
        let mut shell = Command::new("setsid");
        shell.args(["--wait", "sh", "-c", script]).arg(&self.path);
        run(shell.arg(duration.as_secs_f64().to_string()));
    }

    /// Takes all free space for `duration`.
    ///
    /// # Panics
    ///
    /// If the file system is full already.
    pub fn fill_for(&self, duration: Duration) {
        let filler = tempfile::tempfile_in(&self.path).expect("space for an empty file");
        // The file keeps the blocks that it got before the error.
        fallocate(&filler, FallocateFlags::empty(), 0, BYTES).expect_err("it is too large");
        std::thread::sleep(duration);
    }

    fn mount(&self) {
        // etcd does not sync the rename of a received snapshot, and can lose data without `dirsync`.
        let options = if server_is_ours() { "loop" } else { "loop,dirsync" };
        run(Command::new("mount")
            .args(["-t", "ext4", "-o", options])
            .args([&self.image, &self.path]));
    }
}

impl Drop for VolatileDisk {
    fn drop(&mut self) {
        // Unmounts lazily, since a killed process may still have files open.
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
        let _ = Command::new("umount").arg("--lazy").arg(&self.shared).status();
    }
}

fn compile(home: &Path) -> PathBuf {
    let (source, program) = (home.join("power_cut.c"), home.join("power_cut"));
    if !program.exists() {
        fs::write(&source, POWER_CUT).expect("the directory is writable");
        run(Command::new("cc").arg("-o").args([&program, &source]));
    }
    program
}

/// # Panics
///
/// When the command fails. Its standard error gives the reason.
fn run(command: &mut Command) {
    let status = command.status();
    assert!(
        status.as_ref().is_ok_and(std::process::ExitStatus::success),
        "{command:?}: {status:?}; this test mounts file systems from files, which only root may"
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Fixture;

    #[test]
    fn power_returns_only_after_the_last_reference_to_the_file_system() {
        let fixture = Fixture::new();
        let disk = VolatileDisk::under(&mut fixture.member(&[]), fixture.home());
        // A detached mount with an open file stands for the mount namespace of another process.
        let other = fixture.home().join("other");
        fs::create_dir(&other).expect("a directory to mount it on");
        run(Command::new("mount").args(["--bind", "--make-private"]).args([&disk.path, &other]));
        let reference = File::open(&other).expect("it is mounted");
        run(Command::new("umount").arg("--lazy").arg(&other));
        disk.cut_power();
        std::thread::scope(|scope| {
            scope.spawn(move || {
                std::thread::sleep(Duration::from_millis(500));
                drop(reference);
            });
            disk.restore_power();
            fs::write(disk.path.join("file"), "written").expect("it has power");
        });
    }

    #[test]
    fn only_synced_writes_survive_a_power_cut() {
        let fixture = Fixture::new();
        let disk = VolatileDisk::under(&mut fixture.member(&[]), fixture.home());
        let (synced, half, written) =
            (disk.path.join("synced"), disk.path.join("half"), disk.path.join("written"));
        for path in [&synced, &half] {
            fs::write(path, "synced").expect("there is room");
            File::open(path).and_then(|file| file.sync_all()).expect("it can be synced");
        }
        fs::write(&half, "synced, and more").expect("there is room");
        fs::write(&written, "written").expect("there is room");

        disk.cut_power();
        let error = fs::write(&synced, "too late").expect_err("it has no power");
        assert_eq!(error.raw_os_error(), Some(Errno::IO.raw_os_error()));
        disk.restore_power();

        assert_eq!(fs::read_to_string(&synced).expect("it was synced"), "synced");
        assert_ne!(fs::read_to_string(&half).expect("it was synced"), "synced, and more");
        assert!(!written.exists());
    }
}
