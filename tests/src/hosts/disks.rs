//! Disks that another program has used up.

use anyhow::Result;

use super::host::{Host, USER};
use super::mount::Mount;

/// More than a segment of the raft log, a file of revisions and the bytes between two flushes, and less than
/// a file of etcd's WAL.
const WRITTEN_MIB: usize = 48;

pub(super) fn blocks_reserved_for_root(host: &mut Host) -> Result<()> {
    let disk = Mount::ext4(host.path("disk"), 0);
    // What the first segment of the log leaves of this is too little for an ordinary user.
    disk.leave_bytes(24 << 20);
    host.member().set_data_dir(disk.path.join("data"));
    host.live()
}

pub(super) fn blocks_reserved_for_the_user(host: &mut Host) -> Result<()> {
    let disk = Mount::ext4(host.path("disk"), USER);
    disk.leave_bytes(0);
    host.member().set_data_dir(disk.path.join("data"));
    host.member().user = Some(USER);
    host.live()
}

pub(super) fn no_free_inode(host: &mut Host) -> Result<()> {
    let disk = Mount::with_few_inodes(host.path("disk"));
    host.member().set_data_dir(disk.path.join("data"));
    host.start()?;
    let files = disk.take_inodes();
    let value = "v".repeat(1 << 20);
    (0..WRITTEN_MIB).try_for_each(|_| host.write_value(&value))?;
    // etcd does not start without an inode.
    std::fs::remove_dir_all(files)?;
    host.restart()
}
