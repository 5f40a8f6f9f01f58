//! The commands of etcdctl that read what keys were, and that write keys back or elsewhere in bulk.
//!
//! [`HISTORY`], [`EXPORT`], [`DU`] and [`KUBE`] read the past through one reader. [`UNDO`], [`IMPORT`] and [`RESTORE`]
//! write through the same plan of steps. [`MAKE_MIRROR`] shares their pace and their bound of memory.
//!
//! Never in it: the tree of commands, a data directory, or any part of a member.

mod pace;
pub mod usage;
mod past;
mod export_file;
mod history;
mod undo;
mod export;
mod import;
mod kube;
mod tenant_restore;
mod du;
mod mirror;

pub use self::du::DU;
pub use self::export::EXPORT;
pub use self::history::HISTORY;
pub use self::history::listing::describe as describe_change;
pub use self::import::IMPORT;
pub use self::kube::KUBE;
pub use self::mirror::MAKE_MIRROR;
pub use self::past::tenant::{EARLIER_TIMELINE, commands_for_earlier_timeline};
pub use self::tenant_restore::RESTORE;
pub use self::undo::UNDO;
