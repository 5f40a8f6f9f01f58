//! What the calls of all services have in common: the caller, the header of the response, the limits, the
//! metrics, the trace, the log, and the signal to stop.

pub(crate) mod overload;
pub(crate) mod limits;
pub(crate) mod stopping;
pub(crate) mod request_metrics;
pub(crate) mod metrics;
pub(crate) mod usage;
pub(crate) mod scope;
pub(crate) mod caller;
pub(crate) mod response_header;
pub(crate) mod require_leader;
pub(crate) mod read_index;
pub(crate) mod txn_kinds;
pub(crate) mod span_attributes;
pub(crate) mod request_stats;
pub(crate) mod different_data;
