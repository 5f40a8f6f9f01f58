//! The stream to one other member: its route, its task, and the messages of Raft on it. etcd-peer-protocol has the protocols.

pub(crate) mod codec;
pub(crate) mod route;
pub(crate) mod probe;
pub(crate) mod backoff;
mod connection_log;
pub(crate) mod connection_driver;
pub(crate) mod connection;
pub(crate) mod tunnel;
