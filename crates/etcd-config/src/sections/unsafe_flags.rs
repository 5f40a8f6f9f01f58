//! Section Unsafe: flags that can cause data loss.

use serde::{Deserialize, Serialize};

use crate::flag::Flag;
use crate::flag::kind::Kind;

/// Flags that can cause data loss.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct UnsafeFlags {
    /// Whether to turn the existing data into a new single-member cluster.
    pub force_new_cluster: bool,
    /// Whether fsync is disabled.
    pub unsafe_no_fsync: bool,
}

pub(crate) const FLAGS: &[Flag] = &[
    Flag::new(
        "force-new-cluster",
        Kind::Bool,
        "false",
        "Make the data a new cluster of this member alone.",
    ),
    Flag::new("unsafe-no-fsync", Kind::Bool, "false", "Sync nothing; a crash loses data."),
];
