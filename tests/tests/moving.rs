//! An operator can move from etcd to this server and back, and no slip costs data.

mod as_root;
mod debian;
mod directories;
mod live;
mod preflight;
mod rollback;
mod slips;
