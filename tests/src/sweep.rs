//! Runs this server and etcd with default flags on slow disks, links and processors, and compares what they serve.

mod slow_cluster;
mod trial;
mod grid;
mod map;

pub use grid::{Row, rows};
pub use map::{Cell, draw};
pub use slow_cluster::{Event, SlowCluster, Slowness};
pub use trial::Counts;
