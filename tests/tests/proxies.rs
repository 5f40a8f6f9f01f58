//! `etcd gateway start` and `etcd grpc-proxy start` in front of real members.

pub(crate) mod setup;
pub(crate) mod watch_stream;
mod doctor;
mod flags;
mod gateway;
mod parity;
mod watches;
mod limits;
mod restores;
mod pushed_progress;
mod leases;
mod reads;
mod history;
mod users;
mod tls;
mod silent_peers;
