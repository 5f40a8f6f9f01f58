//! The earlier name of [`etcd_test_certificates`].

pub use etcd_test_certificates::*;
