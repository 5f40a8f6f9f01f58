//! A data directory: its paths, its lock, and the files that make a conversion safe against crashes.

pub(crate) mod paths;
pub(crate) mod format;
pub(crate) mod guard;
pub(crate) mod exported_wal;
pub(crate) mod etcd_version;
pub(crate) mod member_lock;
pub(crate) mod staging;
