//! What operators and failing disks do to a member's data directory.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::{built_program, command_without_etcd_env};
use crate::{Member, Signal};

/// A member's data directory at one moment, like a snapshot of its volume.
pub struct DataCopy {
    path: PathBuf,
}

impl DataCopy {
    /// Copies the directory. A running member is paused meanwhile.
    ///
    /// # Panics
    ///
    /// When it cannot be copied.
    pub fn of(member: &Member) -> DataCopy {
        let path = member.data_dir.with_extension("copy");
        if member.is_started() {
            member.process().pause();
        }
        run(Command::new("cp").args(["-aT", "--sparse=always"]).args([&member.data_dir, &path]));
        if member.is_started() {
            member.process().signal(Signal::CONT);
        }
        DataCopy { path }
    }

    /// Replaces the directory of a stopped member, durably.
    ///
    /// # Panics
    ///
    /// When it cannot be replaced.
    pub fn install(self, member: &Member) {
        wipe(member);
        run(Command::new("mv").args([&self.path, &member.data_dir]));
        sync_tree(&member.data_dir).expect("the copy can be synced");
    }
}

/// Deletes the directory of a stopped member, if it has one.
pub fn wipe(member: &Member) {
    if member.data_dir.exists() {
        member.delete_data();
    }
}

/// Replaces the directory of a stopped member with a snapshot. `etcdutl` gets the member's own flags,
/// so a cluster that was bootstrapped with them gets the same ids again.
///
/// # Panics
///
/// When `etcdutl` fails.
pub fn restore(member: &Member, snapshot: &Path) {
    wipe(member);
    let mut command = command_without_etcd_env(built_program("etcdutl"));
    command.args(["snapshot", "restore"]).arg(snapshot);
    for flag in ["--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"] {
        command.args([flag, member.flag(flag)]);
    }
    run(&mut command);
}

/// Flips a bit in the middle of the written part of the oldest file whose path has `name_part`.
///
/// # Panics
///
/// When there is no such file.
pub fn corrupt_file(directory: &Path, name_part: &str) {
    let files =
        fs::read_dir(directory).expect("a directory").map(|file| file.expect("a file").path());
    let is_wanted = |path: &PathBuf| path.to_string_lossy().contains(name_part);
    let path = files.filter(is_wanted).min().expect("a matching file");
    let file = File::options().read(true).write(true).open(path).expect("a file");
    let mut bytes =
        vec![0; usize::try_from(file.metadata().expect("a file").len()).expect("small")];
    file.read_exact_at(&mut bytes, 0).expect("it is there");
    let written = bytes.iter().rposition(|byte| *byte != 0).expect("something is written");
    let offset = written / 2;
    file.write_all_at(&[bytes[offset] ^ 1], offset as u64).expect("it can be written");
}

/// Follows no link.
fn sync_tree(path: &Path) -> io::Result<()> {
    if path.is_symlink() {
        return Ok(());
    }
    if path.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| sync_tree(&entry?.path()))?;
    }
    File::open(path)?.sync_all()
}

fn run(command: &mut Command) {
    let output = command.output();
    assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{command:?}: {output:?}");
}
