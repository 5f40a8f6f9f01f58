//! What the commands of `etcdutl` do with a snapshot file or the data of a stopped member.

mod history;
mod rewrite;
mod replace;
mod source;
mod restore_target;
pub(crate) mod hash_kv;
pub(crate) mod defrag;
pub(crate) mod storage_version;
pub(crate) mod status;
pub(crate) mod snapshot_digest;
pub(crate) mod provenance;
pub(crate) mod restore;
pub(crate) mod salvage;
