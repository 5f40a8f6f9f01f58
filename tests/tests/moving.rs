//! An operator can move from etcd to this server and back, and no slip costs data.

pub(crate) mod kills;
mod as_root;
mod debian;
mod directories;
mod exports;
mod guards;
mod guide;
mod live;
mod preflight;
mod rollback;
mod slips;
mod under_load;
mod permissions;
