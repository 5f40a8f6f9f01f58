//! A user with a keyspace gets what looks like its own etcd.

mod calls;
mod isolation;
mod restores;
mod snapshots;
mod state;
