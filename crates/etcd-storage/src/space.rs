//! Disk space: how much is free, what is kept in reserve, and temporary files.

mod unnamed_file;
mod reserved_blocks;
pub(crate) mod disk;
pub(crate) mod spare_inodes;
pub(crate) mod reserve_file;
pub(crate) mod free_space;
pub(crate) mod spill;
