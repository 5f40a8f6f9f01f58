//! Logs reads that took longer than `--warning-apply-duration`, with etcd's message and fields.
//!
//! The time is that of the read itself. A long wait for the read index shows in "request stats".

use std::time::Duration;

use etcd_apply::Views;
use etcd_auth::Identity;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};

use crate::call::caller::Caller;
use crate::call::request_stats::RequestSummary;

/// How many ranges of a txn are shown.
const SHOWN_RANGES: usize = 8;

/// A read that took too long.
pub(crate) struct SlowRead<'r> {
    took: Duration,
    limit: Duration,
    caller: &'r Caller,
    identity: &'r Identity,
}

impl<'r> SlowRead<'r> {
    /// Returns `None` if the read was fast enough.
    pub(crate) fn detect(
        views: &Views,
        took: Duration,
        caller: &'r Caller,
        identity: &'r Identity,
    ) -> Option<SlowRead<'r>> {
        let limit = views.metrics().slow_threshold();
        (took > limit).then_some(SlowRead { took, limit, caller, identity })
    }

    /// Logs a range whose response has this many keys and bytes.
    #[cold]
    pub(crate) fn log_range(&self, request: &RangeRequest, keys: usize, bytes: usize) {
        let response = format!("range_response_count:{keys} size:{bytes}");
        self.log("read-only range ", &RequestSummary::Range(request).to_string(), &response);
    }

    /// Logs the branch of a read-only txn that was executed, whose ranges returned this many
    /// `keys`.
    #[cold]
    pub(crate) fn log_txn(
        &self,
        request: &TxnRequest,
        succeeded: bool,
        keys: impl Iterator<Item = usize>,
        bytes: usize,
    ) {
        let (name, branch) = match succeeded {
            true => ("success", &request.success),
            false => ("failure", &request.failure),
        };
        let mut ranges = format!("compares:{}", request.compare.len());
        let mut counts = Vec::new();
        for (RequestOp { request }, keys) in branch.iter().zip(keys).take(SHOWN_RANGES) {
            if let Some(Request::RequestRange(range)) = request {
                ranges += &format!(" {name}:<request_range:<{}>>", RequestSummary::Range(range));
                counts.push(format!("range_response_count:{keys}"));
            }
        }
        let response = format!("responses:<{}> size:{bytes}", counts.join(" "));
        self.log("read-only txn ", &ranges, &response);
    }

    fn log(&self, prefix: &str, request: &str, response: &str) {
        let remote = self.caller.connection().map(|connection| connection.remote.to_string());
        let user = Some(self.identity.user.as_str()).filter(|user| !user.is_empty());
        tracing::warn!(
            took = ?self.took, expected_duration = ?self.limit, prefix, request, response,
            remote = remote.as_deref().unwrap_or("the JSON gateway"),
            user = user.or(self.caller.certificate_name()), "apply request took too long"
        );
    }
}
