//! The flags and feature gates that are parsed and validated but have no effect, with the reasons.

/// The name of a setting, and why it has no effect.
pub(crate) type NoEffect = (&'static str, &'static str);

const NO_SNAPSHOT_FILES: &str =
    "no snapshot files are kept: a member that needs one gets a new checkpoint";
const LOG_IS_PURGED: &str = "the log frees its files by itself; see --snapshot-catchup-entries";
const COMMITTED_AT_ONCE: &str = "applied entries are committed immediately";
const NO_FREE_PAGES: &str = "the storage has no freelist: it frees whole files";
const PINGED: &str = "connections to peers are pinged, and a silent one is given up after 10s";
const ELECTED_AT_ONCE: &str =
    "a new cluster elects at once, and a restarted member waits for a leader";

/// The flags without effect. Setting one to a non-default value logs a warning with the reason.
/// Remove a flag from this list when it is implemented.
pub(crate) const WITHOUT_EFFECT: &[NoEffect] = &[
    ("initial-election-tick-advance", ELECTED_AT_ONCE),
    ("max-snapshots", NO_SNAPSHOT_FILES),
    ("max-wals", LOG_IS_PURGED),
    ("backend-bbolt-freelist-type", NO_FREE_PAGES),
    ("backend-batch-interval", COMMITTED_AT_ONCE),
    ("backend-batch-limit", COMMITTED_AT_ONCE),
    ("bootstrap-defrag-threshold-megabytes", NO_FREE_PAGES),
    ("raft-read-timeout", PINGED),
    ("raft-write-timeout", PINGED),
    ("grpc-keepalive-min-time", "clients may ping as often as they like"),
    ("socket-reuse-address", "SO_REUSEADDR is always set"),
];

/// The feature gates without effect.
pub(crate) const GATES_WITHOUT_EFFECT: &[NoEffect] =
    &[("TxnModeWriteWithSharedBuffer", "a txn reads what is committed, and never a buffer")];

pub(crate) fn find<'i>(list: &'i [NoEffect], name: &str) -> Option<&'i NoEffect> {
    list.iter().find(|(listed, _)| *listed == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FeatureGates, flag_table};

    #[test]
    fn every_name_is_a_flag() {
        for (name, _) in WITHOUT_EFFECT {
            assert!(flag_table::find(name).is_some(), "{name}");
        }
    }

    #[test]
    fn every_name_is_a_feature_gate() {
        for (name, _) in GATES_WITHOUT_EFFECT {
            assert!(FeatureGates::parse(&format!("{name}=true")).is_ok(), "{name}");
        }
    }
}
