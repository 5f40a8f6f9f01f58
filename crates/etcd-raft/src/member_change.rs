//! Adds, promotes and removes members, and takes back a member that has lost data.

pub(crate) mod member_log;
pub(crate) mod encoding;
pub(crate) mod reconfiguration;
mod rejoin_point;
pub(crate) mod forwarding;
pub(crate) mod auto_promotion;
pub(crate) mod report;
pub(crate) mod rejoin;
pub(crate) mod status_monitor;
