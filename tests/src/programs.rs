//! The programs of etcd that tests build, unpack and run.

pub mod golang;
pub(crate) mod debian;
pub(crate) mod go_workload;
pub mod release;
mod pty;
pub mod etcdctl;
pub mod etcdutl;
