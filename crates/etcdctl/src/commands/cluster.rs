//! The commands that maintain members, endpoints and snapshots.

mod replace;
pub(super) mod member;
pub(super) mod alarm;
pub(super) mod endpoint;
pub(super) mod downgrade;
mod etcdutl;
pub(super) mod snapshot;
pub(super) mod pod;
