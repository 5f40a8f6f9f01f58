//! Performance targets: ratios to the other server, or to this one under easier conditions.

use crate::scenario::etcd_benchmark::{FEW_GO_GETS, FEW_GO_PUTS, GO_GETS, GO_PUTS};
use crate::scenario::ordinary_day::{FAST_PUTS, IDLE, SLOW_PUTS};

/// A threshold for one figure of one load.
pub(crate) struct Target {
    pub(crate) load: &'static str,
    pub(crate) figure: &'static str,
    pub(crate) threshold: Threshold,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Threshold {
    /// The minimum ratio of this server's value to the other's.
    AtLeast(f64),
    /// The maximum ratio of this server's value to the other's.
    AtMost(f64),
    /// This server's own value is at least this.
    OwnAtLeast(f64),
    /// This server's own value is at most this.
    OwnAtMost(f64),
}

impl Threshold {
    /// Whether the threshold is met. Returns `None` if it needs a ratio and there is none.
    pub(crate) fn holds(self, ratio: Option<f64>, own: f64) -> Option<bool> {
        match self {
            Threshold::AtLeast(min) => ratio.map(|ratio| ratio >= min),
            Threshold::AtMost(max) => ratio.map(|ratio| ratio <= max),
            Threshold::OwnAtLeast(min) => Some(own >= min),
            Threshold::OwnAtMost(max) => Some(own <= max),
        }
    }
}

impl std::fmt::Display for Threshold {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Threshold::AtLeast(ratio) => write!(formatter, "≥ {ratio} ×"),
            Threshold::AtMost(ratio) => write!(formatter, "≤ {ratio} ×"),
            Threshold::OwnAtLeast(value) => write!(formatter, "≥ {value}"),
            Threshold::OwnAtMost(value) => write!(formatter, "≤ {value}"),
        }
    }
}

const fn target(load: &'static str, figure: &'static str, threshold: Threshold) -> Target {
    Target { load, figure, threshold }
}

pub(crate) fn has_target(load: &str, figure: &str) -> bool {
    GROUPS
        .iter()
        .flat_map(|(_, targets)| *targets)
        .any(|target| target.load == load && target.figure == figure)
}

/// The titles of the tables, with their targets in order.
pub(crate) const GROUPS: &[(&str, &[Target])] =
    &[("The ordinary day", ORDINARY_DAY), ("Full load", FULL_LOAD)];

const ORDINARY_DAY: &[Target] = &[
    target(SLOW_PUTS, "server CPU s/1000", Threshold::AtMost(0.4)),
    target(SLOW_PUTS, "p50 ms", Threshold::AtMost(0.9)),
    target(SLOW_PUTS, "p99 ms", Threshold::AtMost(0.7)),
    target(FAST_PUTS, "server CPU s/1000", Threshold::AtMost(0.6)),
    target(FAST_PUTS, "p50 ms", Threshold::AtMost(0.9)),
    target(FAST_PUTS, "p99 ms", Threshold::AtMost(0.7)),
    target(FEW_GO_GETS, "requests/s", Threshold::AtLeast(2.25)),
    target(GO_GETS, "requests/s", Threshold::AtLeast(2.1)),
    target(FEW_GO_PUTS, "requests/s", Threshold::AtLeast(2.25)),
    target(GO_PUTS, "requests/s", Threshold::AtLeast(3.0)),
    target(GO_PUTS, "server CPU s/1000", Threshold::AtMost(0.25)),
    target(GO_PUTS, "p50 ms", Threshold::AtMost(0.9)),
    target(GO_PUTS, "p99 ms", Threshold::AtMost(0.7)),
    target("put, one client", "requests/s", Threshold::AtLeast(2.0)),
    target("control plane", "requests/s", Threshold::AtLeast(3.5)),
    target("control plane", "server CPU s/1000", Threshold::AtMost(0.25)),
    target("control plane", "heartbeat p99 ms", Threshold::AtMost(0.5)),
    target("control plane", "pod update p99 ms", Threshold::AtMost(0.5)),
    target("control plane", "get p99 ms", Threshold::AtMost(0.5)),
    target("control plane", "page p99 ms", Threshold::AtMost(0.5)),
    target(IDLE, "CPU ms/s", Threshold::AtMost(0.4)),
    target("idle", "resident MiB", Threshold::AtMost(1.0)),
];

const FULL_LOAD: &[Target] = &[
    target("put", "requests/s", Threshold::AtLeast(6.0)),
    target("put", "server CPU s/1000", Threshold::AtMost(0.25)),
    target("put", "written KiB/1000", Threshold::AtMost(1.2)),
    target("txn", "requests/s", Threshold::AtLeast(6.0)),
    target("get", "requests/s", Threshold::AtLeast(4.0)),
    target("get, serializable", "requests/s", Threshold::AtLeast(3.0)),
    target("get while putting", "p99 ms", Threshold::AtMost(0.15)),
    target("list", "moved/s", Threshold::AtLeast(5.0)),
    target("list, streamed", "moved/s", Threshold::AtLeast(5.0)),
    target("page", "requests/s", Threshold::AtLeast(100.0)),
    target("watch", "events/s", Threshold::AtLeast(2.5)),
    target("keep alive", "requests/s", Threshold::AtLeast(4.0)),
    target("filled", "resident MiB", Threshold::AtMost(0.15)),
    target("start", "start ms", Threshold::AtMost(0.3)),
    target("put during compaction", "of before", Threshold::OwnAtLeast(0.9)),
    target("put during compaction", "max ms", Threshold::OwnAtMost(50.0)),
];
