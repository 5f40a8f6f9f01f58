//! A user with a keyspace gets what looks like its own etcd.

mod calls;
mod isolation;
mod mistakes;
mod restores;
mod snapshots;
mod state;
