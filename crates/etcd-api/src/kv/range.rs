//! Range: checks the request, and reads it.

use std::sync::Arc;

use etcd_apply::{Reply, Views};
use etcd_grpc::deadline::Deadline;
use etcd_grpc::methods::RANGE;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_raft::RaftInternals;
use tokio::time::Instant;
use tonic::Status;

use crate::admission::accounting::Admission;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::different_data::check_readable;
use crate::call::read_index::make_linearizable;
use crate::call::request_metrics::RequestType;
use crate::call::request_stats::{RequestStats, RequestSummary, ResponseSize};
use crate::call::span_attributes;
use crate::call::span_attributes::READ_INDEX;
use crate::kv::range_encoder::EncodedRangeResponse;
use crate::kv::reader::{RangeReader, RangeSummary};
use crate::kv::request_checks::check_range;
use crate::kv::response_bound::ResponseBound;
use crate::kv::response_stream::ReadResponse;
use crate::kv::slow_read_log::SlowRead;
use crate::{Error, Limits, Metrics};

/// Serves Range.
pub(crate) struct RangeHandler {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) member_id: MemberId,
    pub(super) limits: Limits,
    pub(super) metrics: Metrics,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) reader: Arc<RangeReader>,
}

impl RangeHandler {
    /// Executes a range. The key-values of the response stay encoded.
    pub(crate) async fn execute_range(
        &self,
        caller: &Caller,
        request: &RangeRequest,
    ) -> Result<ReadResponse<EncodedRangeResponse>, Status> {
        let bound = |user: &str| ResponseBound::new(&self.views, user).of_range(request);
        self.admission.throttle(caller, &request.key, bound).await?;
        let deadline = caller.deadline(&self.limits);
        let stats = RequestStats::new(
            self.limits.slow_request,
            deadline.started,
            RANGE,
            caller,
            RequestSummary::Range(request),
        );
        if !request.serializable
            && self.views.is_learner(self.member_id)
            && !self.views.is_read_replica()
        {
            return Err(Error::NotSupportedForLearner.into());
        }
        check_range(request)?;
        let _step = caller.step("range", || span_attributes::range(request));
        let read = self.read_permitted(caller, request, deadline).await;
        self.metrics.requests().observe_read(RequestType::Range, deadline, &read);
        let ((mut response, RangeSummary { count, bytes, .. }), ended) = read?;
        stats.responded(ended, || ResponseSize { count, bytes });
        response.record_cost(&self.admission, caller, "Range", &request.key, 0, bytes);
        Ok(response)
    }

    async fn read_permitted(
        &self,
        caller: &Caller,
        request: &RangeRequest,
        deadline: Deadline,
    ) -> Result<((ReadResponse<EncodedRangeResponse>, RangeSummary), Instant), Error> {
        let waits = !request.serializable || self.views.auth.is_enabled();
        if !request.serializable {
            let _step = caller.step(READ_INDEX, Vec::new);
            make_linearizable(&self.raft, deadline).await?;
        }
        check_readable(&self.raft, caller)?;
        let (key, end) = (&request.key, &request.range_end);
        let identity = self.authorizer.permit_read(caller, deadline, key, end).await?;
        self.authorizer.check_floor(&identity, request.revision)?;
        let started = if waits { Instant::now() } else { deadline.started };
        let (mut response, summary, ended) =
            self.reader.read_range(caller, request, started).await?;
        self.authorizer.confirm_read(caller, &identity, [(key, end)])?;
        let (took, keys, bytes) = (ended - summary.started, summary.keys, summary.bytes);
        if let ReadResponse::Long(response) = &mut response
            && let Some(pages) = response.pages()
        {
            let (views, caller, request) = (self.views.clone(), caller.clone(), request.clone());
            pages.report_read_time(move |paging| {
                if let Some(slow) = SlowRead::detect(&views, took + paging, &caller, &identity) {
                    slow.log_range(&request, keys, bytes);
                    // A read whose first part was slow is counted already.
                    if took <= views.metrics().slow_threshold() {
                        views.metrics().record_if_slow(took + paging);
                    }
                }
            });
        } else if let Some(slow) = SlowRead::detect(&self.views, took, caller, &identity) {
            slow.log_range(request, keys, bytes);
        }
        Ok(((response, summary), ended))
    }
}
