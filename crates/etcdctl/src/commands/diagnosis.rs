//! The commands that show how a cluster is doing.

pub(super) mod clients;
pub(super) mod doctor;
pub(super) mod check;
pub(super) mod top;
