//! Started on etcd's data directories, this server continues as the same cluster.

mod torn_write;
mod source_cluster;
mod successor;
mod killed;
mod restored;
mod auth_and_alarms;
mod force_new_cluster;
mod mount_points;
mod rejection;
mod damaged;
mod unsupported;
