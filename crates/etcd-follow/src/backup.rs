//! Copies between a backup archive and a cluster: from a running etcd, and into a new cluster.

pub(crate) mod error;
mod timeline_choice;
mod compaction;
mod newest_users;
pub(crate) mod restore;
mod journaled_copy;
pub(crate) mod run;
