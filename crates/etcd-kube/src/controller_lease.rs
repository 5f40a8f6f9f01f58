//! The Lease by which the running kube-controller-managers choose their leader.

use std::time::Duration;

use crate::object::Object;

/// The default of `--leader-elect-lease-duration`, for a Lease that is encrypted.
const DEFAULT_DURATION: Duration = Duration::from_secs(15);

/// Its key. A controller manager with `--leader-elect=false` writes none.
pub fn key(prefix: &str) -> String {
    format!("{prefix}/leases/kube-system/kube-controller-manager")
}

/// The time within which a running controller manager writes the Lease again.
pub fn duration(value: &[u8]) -> Duration {
    let seconds =
        Object::decode(value).ok().and_then(|it| it.0["spec"]["leaseDurationSeconds"].as_u64());
    seconds.map_or(DEFAULT_DURATION, Duration::from_secs)
}
