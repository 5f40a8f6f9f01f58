//! Exposes how much memory the process has allocated.

use prometheus::{PullingGauge, Registry};

/// Asks the allocator for the bytes that are allocated and not yet freed. Only the program can name its allocator.
pub(crate) type AllocatedBytes = fn() -> Option<usize>;

pub(crate) fn register(registry: &Registry, allocated_bytes: AllocatedBytes) {
    let gauge = PullingGauge::new(
        "etcd_memory_allocated_bytes",
        "Bytes that the process has allocated and not yet freed, with those of the caches.",
        Box::new(move || allocated_bytes().map_or(f64::NAN, |bytes| bytes as f64)),
    );
    registry.register(Box::new(gauge.expect("the name is valid"))).expect("it is registered once");
}
