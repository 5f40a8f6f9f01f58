//! The earlier name of [`etcd_metrics`].

pub use etcd_metrics::*;
