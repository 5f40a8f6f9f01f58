//! Range: checks the request, and reads it.

use std::sync::Arc;

use etcd_apply::{Reply, Views};
use etcd_grpc::deadline::Deadline;
use etcd_grpc::methods::RANGE;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_raft::RaftInternals;
use etcd_spans::Step;
use tokio::time::Instant;
use tonic::Status;

use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::different_data::check_readable;
use crate::call::read_index::make_linearizable;
use crate::call::request_metrics::RequestType;
use crate::call::request_stats::{RequestSummary, ResponseSize};
use crate::call::span_attributes;
use crate::call::span_attributes::READ_INDEX;
use crate::kv::range_encoder::EncodedRangeResponse;
use crate::kv::reader::{RangeReader, RangeSummary};
use crate::kv::request_checks::check_range;
use crate::kv::response_bound::ResponseBound;
use crate::kv::response_stream::ReadResponse;
use crate::kv::slow_read_log::SlowRead;
use crate::pipeline::room::Stored;
use crate::pipeline::{Admissible, Pipeline};
use crate::{Error, Metrics};

/// Serves Range.
pub(crate) struct RangeHandler {
    pub(super) pipeline: Pipeline,
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) metrics: Metrics,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) reader: Arc<RangeReader>,
}

impl RangeHandler {
    /// Executes a range. The key-values of the response stay encoded.
    pub(crate) async fn execute_range(
        &self,
        caller: &Caller,
        request: &RangeRequest,
    ) -> Result<ReadResponse<EncodedRangeResponse>, Status> {
        let admitted = self.pipeline.admit(caller, request).await?;
        let read = self.read_permitted(caller, request, admitted.deadline).await;
        self.metrics.requests().observe_read(RequestType::Range, admitted.deadline, &read);
        let ((mut response, RangeSummary { count, bytes, .. }), ended) = read?;
        admitted.responded(ended, ResponseSize { count, bytes }, |admission| {
            response.record_cost(admission, caller, "Range", &request.key, 0, bytes);
        });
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

impl<'c> Admissible<'c> for &'c RangeRequest {
    fn rated_key(&self) -> Option<&[u8]> {
        Some(&self.key)
    }

    fn response_bound(&self, views: &Views, user: &str) -> Option<usize> {
        ResponseBound::new(views, user).of_range(self)
    }

    fn summary(&mut self) -> Option<(&'static str, RequestSummary<'c>)> {
        Some((RANGE, RequestSummary::Range(self)))
    }

    fn stored(&self) -> Stored<'_> {
        Stored::Nothing
    }

    fn check(&self, views: &Views, member_id: MemberId) -> Result<(), Error> {
        if !self.serializable && views.is_learner(member_id) && !views.is_read_replica() {
            return Err(Error::NotSupportedForLearner);
        }
        check_range(self)
    }

    fn span(&self, caller: &Caller) -> Option<Step> {
        caller.step("range", || span_attributes::range(self))
    }
}
