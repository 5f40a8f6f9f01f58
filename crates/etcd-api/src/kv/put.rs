//! Put: checks the request, and proposes it.

use std::sync::Arc;

use etcd_apply::{CommandResponse, Views, put_cost};
use etcd_grpc::methods::PUT;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::{PutRequest, PutResponse, RequestOp, TxnRequest, request_op};
use prost::Message as _;
use tonic::{Response, Status};

use crate::admission::accounting::{Admission, SMALL_BYTES, holding};
use crate::call::caller::Caller;
use crate::call::request_stats::{RequestStats, RequestSummary, ResponseSize};
use crate::call::response_header::ResponseHeaders;
use crate::call::span_attributes;
use crate::kv::needed_values;
use crate::kv::needed_values::ValueCheck;
use crate::kv::request_checks::check_put;
use crate::proposal::cancellation::CountedWrite;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::command::EncodedCommand;
use crate::proposal::history_booking::{BookedHistory, HistoryBooking};
use crate::proposal::history_guard::ExcessHistory;
use crate::proposal::kept_values::{KeptBooking, KeptValues};
use crate::proposal::quota::QuotaAlarm;
use crate::{Error, Limits};

/// Serves Put.
pub(crate) struct PutHandler {
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) admission: Arc<Admission>,
    pub(super) quota: Arc<QuotaAlarm>,
    pub(super) writer: Arc<ClientWrites>,
    pub(super) value_check: Arc<ValueCheck>,
    pub(super) booked_history: BookedHistory,
}

impl PutHandler {
    /// Executes a put.
    pub(crate) async fn execute_put(
        &self,
        caller: &Caller,
        request: &PutRequest,
    ) -> Result<Response<PutResponse>, Status> {
        let bytes = request.key.len() + request.value.len();
        self.admission.throttle(caller, &request.key, |_| Some(0)).await?;
        let kept = match request.ignore_value {
            true => Box::pin(self.book_kept_value(caller, request, bytes)).await?,
            false => None,
        };
        let memory = match kept {
            Some(_) => None,
            None => self.admission.reserve_proposal(caller, bytes).await?,
        };
        let deadline = caller.deadline(&self.limits);
        let stats = RequestStats::new(
            self.limits.slow_request,
            deadline.started,
            PUT,
            caller,
            RequestSummary::Put(request),
        );
        if let Some(excess) = ExcessHistory::of_put(&self.views, request) {
            return Err(Box::pin(excess.refuse(&self.writer, caller, bytes, deadline))
                .await
                .into());
        }
        self.quota.check_quota(put_cost(request), caller, deadline).await?;
        check_put(request)?;
        if request.ignore_value && needed_values::needs_every_voter(&self.views) {
            let txn = as_txn(request);
            Box::pin(self.value_check.check_needed_values(caller, &txn, deadline)).await?;
        }
        let _step = caller.step("put", || span_attributes::put(request));
        let command = EncodedCommand::put(request);
        let is_booked = memory.is_some() || kept.is_some();
        let (answer, ended) = if is_booked || self.admission.budget().has_low_rate() {
            let mut history = None;
            if bytes > SMALL_BYTES && self.views.tenants().has_prefixes() {
                history = Box::pin(self.book_sent_value(caller, request, bytes)).await?;
            }
            let write = CountedWrite { key: request.key.clone(), bytes, memory, kept, history };
            write.propose(&self.writer, caller, command, deadline).await?
        } else {
            self.writer.propose_for(caller, command, &deadline).await?
        };
        let CommandResponse::Put(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.headers.complete_header(response.header);
        let len = response.encoded_len();
        stats.responded(ended, || ResponseSize { count: 0, bytes: len });
        self.admission.record_cost(caller, "Put", &request.key, bytes);
        Ok(holding(response, self.admission.count_response(caller, len)))
    }

    async fn book_sent_value(
        &self,
        caller: &Caller,
        request: &PutRequest,
        bytes: usize,
    ) -> Result<Option<Box<HistoryBooking>>, Error> {
        self.booked_history.book_sent_values(&self.writer, caller, &as_txn(request), bytes).await
    }

    async fn book_kept_value(
        &self,
        caller: &Caller,
        request: &PutRequest,
        bytes: usize,
    ) -> Result<Option<Box<KeptBooking>>, Error> {
        let txn = as_txn(request);
        let Some(kept) = KeptValues::of(&self.views, &txn) else { return Ok(None) };
        kept.book(&self.writer, &self.booked_history, caller, &txn, bytes).await
    }
}

fn as_txn(put: &PutRequest) -> Deep<TxnRequest> {
    let put = RequestOp { request: Some(request_op::Request::RequestPut(put.clone())) };
    Deep::new(TxnRequest { success: vec![put], ..TxnRequest::default() })
}
