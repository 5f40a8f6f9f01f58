//! The files of a member, and disks that fail.

pub mod data_directory;
pub mod revision_files;
pub(crate) mod small_disk;
pub(crate) mod bad_sector;
pub mod stalled_disk;
pub mod faulty_disk;
pub mod volatile_disk;
