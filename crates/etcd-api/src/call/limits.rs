//! The limits of requests and responses.

use std::time::Duration;

use etcd_grpc::deadline::Deadline;

use crate::Overload;

/// The timeout of calls that only the client's deadline limits.
pub(crate) const NO_LIMIT: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// The configured limits of requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of compares, and of operations in each branch, of a txn
    /// (`--max-txn-ops`). A nested txn may use what its parent leaves of the limit.
    pub max_txn_ops: usize,
    /// The maximum number of bytes of a command (`--max-request-bytes`).
    pub max_request_bytes: usize,
    /// How long a command or a read index may take: 5 s and two election timeouts.
    pub request_timeout: Duration,
    /// The interval of progress notifications (`--watch-progress-notify-interval`). Each stream
    /// adds up to 10% of jitter.
    pub watch_progress_interval: Duration,
    /// A unary call that takes longer is logged as a warning (`--warning-unary-request-duration`).
    pub slow_request: Duration,
    /// Which commands are rejected while many committed entries are not applied.
    pub overload: Overload,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            max_txn_ops: 128,
            max_request_bytes: 1_572_864,
            request_timeout: Duration::from_secs(7),
            watch_progress_interval: Duration::from_secs(600),
            slow_request: Duration::from_millis(300),
            overload: Overload::ForAll,
        }
    }
}

impl Limits {
    /// The bytes that a gRPC message may have in addition to its command.
    const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;

    /// The deadline of a request that this member makes itself.
    pub(crate) fn own_deadline(&self) -> Deadline {
        Deadline::own(self.request_timeout)
    }

    /// The maximum number of bytes of a request message.
    pub fn max_message_bytes(&self) -> usize {
        self.max_request_bytes.saturating_add(Limits::MESSAGE_OVERHEAD_BYTES)
    }
}
