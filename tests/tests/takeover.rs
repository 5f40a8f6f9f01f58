//! Started on etcd's data directories, this server continues as the same cluster.

mod torn_write;
mod source_cluster;
mod successor;
mod killed;
mod restored;
mod cut_off;
mod auth_and_alarms;
mod force_new_cluster;
pub(crate) mod mount_points;
pub(crate) mod rejection;
mod damaged;
mod unsupported;
