//! The service KV.

use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::{CommandResponse, Outcome, PagedResults, Views, put_cost, txn_cost};
use etcd_auth::Identity;
use etcd_budget::{Pool, Reservation};
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::kv_server::Kv;
use etcd_proto::etcdserverpb::response_op;
use etcd_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, Compare, DeleteRangeRequest, DeleteRangeResponse,
    InternalRaftRequest, PutRequest, PutResponse, RangeRequest, RangeResponse, RangeStreamResponse,
    RequestOp, TxnRequest, TxnResponse, request_op,
};
use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::admission::accounting::{SMALL_BYTES, holding};
use crate::call::caller::Caller;
use crate::call::request_stats::{RequestStats, RequestSummary, ResponseSize};
use crate::call::span_attributes::{self, READ_INDEX};
use crate::grpc::deadline::Deadline;
use crate::grpc::methods::{DELETE_RANGE, PUT, RANGE, TXN};
use crate::kv::estimates::{is_guarded_delete, is_read_only, is_serializable};
use crate::kv::needed_values;
use crate::kv::range_encoder::EncodedRangeResponse;
use crate::kv::range_stream::{self, Messages};
use crate::kv::reader::RangeSummary;
use crate::kv::request_checks::{check_delete_range, check_put, check_range, check_txn};
use crate::kv::response_layout;
use crate::kv::response_stream::{LongResponse, ReadResponse};
use crate::kv::slow_read_log::SlowRead;
use crate::kv::txn_duplicate_keys::check_overlaps;
use crate::kv::write_paging::previous;
use crate::proposal::cancellation::{CountedWrite, finish};
use crate::proposal::command::EncodedCommand;
use crate::state::metrics::RequestType;
use crate::{Api, Error};

/// The response to a txn. A short one has its memory with it, unless it is small.
pub(crate) type TxnResult = ReadResponse<(Deep<TxnResponse>, Option<Reservation>)>;

#[derive(Clone)]
pub(crate) struct KvService {
    pub(crate) api: Arc<Api>,
}

struct ExecutedTxn {
    result: TxnResult,
    succeeded: bool,
    /// The length of the response.
    bytes: usize,
}

impl KvService {
    pub(crate) fn new(api: Arc<Api>) -> KvService {
        KvService { api }
    }

    fn deadline(&self, caller: &Caller) -> Deadline {
        Deadline::of(caller.metadata(), self.api.limits.request_timeout)
    }

    /// Starts to measure the duration of a call.
    fn stats<'c>(
        &self,
        deadline: Deadline,
        path: &'static str,
        caller: &'c Caller,
        request: RequestSummary<'c>,
    ) -> RequestStats<'c> {
        RequestStats::new(self.api.limits.slow_request, deadline.started, path, caller, request)
    }

    /// Executes a put.
    pub(crate) async fn execute_put(
        &self,
        caller: &Caller,
        request: &PutRequest,
    ) -> Result<PutResponse, Status> {
        let bytes = request.key.len() + request.value.len();
        self.api.throttle(caller, &request.key).await?;
        let memory = self.api.reserve_proposal(caller, bytes).await?;
        let deadline = self.deadline(caller);
        let stats = self.stats(deadline, PUT, caller, RequestSummary::Put(request));
        self.api.check_quota(put_cost(request), caller, deadline).await?;
        check_put(request)?;
        if request.ignore_value && needed_values::needs_every_voter(&self.api.views) {
            let put = RequestOp { request: Some(request_op::Request::RequestPut(request.clone())) };
            let txn = Deep::new(TxnRequest { success: vec![put], ..TxnRequest::default() });
            Box::pin(self.check_needed_values(caller, &txn, deadline)).await?;
        }
        let _step = self.api.step(caller, "put", || span_attributes::put(request));
        let command = EncodedCommand::put(request);
        let (answer, ended) = if memory.is_some() || self.api.budget().has_low_rate() {
            let write = CountedWrite { key: request.key.clone(), bytes, memory };
            write.propose(&self.api, caller, command, deadline).await?
        } else {
            self.api.propose_for(caller, command, &deadline).await?
        };
        let CommandResponse::Put(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.api.complete_header(response.header);
        stats.responded(ended, || ResponseSize { count: 0, bytes: response.encoded_len() });
        self.api.record_cost(caller, "Put", &request.key, bytes);
        Ok(response)
    }

    /// Executes a delete.
    pub(crate) async fn execute_delete(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<ReadResponse<DeleteRangeResponse>, Status> {
        let mut deadline = self.deadline(caller);
        let stats =
            self.stats(deadline, DELETE_RANGE, caller, RequestSummary::delete_range(&request));
        check_delete_range(&request)?;
        let _step =
            self.api.step(caller, "delete_range", || span_attributes::delete_range(&request));
        let (range, mut paging) = (previous(&request.key, &request.range_end), None);
        if request.prev_kv && self.api.returned_keys(&range) > self.api.inline_keys() {
            let memory = Box::pin(self.api.reserve_deleted(caller, &range, deadline)).await?;
            paging = memory.map(|memory| (PagedResults::default(), memory));
            deadline = self.deadline(caller);
        }
        let delete_range = Some(request);
        let mut command =
            EncodedCommand::of(&InternalRaftRequest { delete_range, ..Default::default() });
        command.paged = paging.as_ref().map(|(results, _)| results.clone());
        let (answer, ended) = self.api.propose_for(caller, command, &deadline).await?;
        let CommandResponse::DeleteRange(mut reply) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        reply.header = self.api.complete_header(reply.header);
        let count = reply.deleted;
        let (bytes, response) = match paging {
            None => (reply.encoded_len(), ReadResponse::Short(reply)),
            Some((results, memory)) => {
                let header = self.api.with_leader(reply.header.take().unwrap_or_default());
                let lay_out = |results| response_layout::of_delete(&header, &reply, results);
                let response = Box::pin(self.api.paged_response(results, memory, lay_out)).await?;
                (response.len, ReadResponse::Long(response))
            }
        };
        stats.responded(ended, || ResponseSize { count, bytes });
        self.api.record_usage(caller, "DeleteRange", &range.key, bytes);
        Ok(response)
    }

    /// Executes a txn, which may be nested deeply.
    pub(crate) async fn execute_txn(
        &self,
        caller: &Caller,
        request: Deep<TxnRequest>,
    ) -> Result<TxnResult, Status> {
        let summary = request.visit(RequestSummary::txn);
        let (key, operation_bytes) = summary.txn_cost();
        let request_bytes =
            operation_bytes + request.compare.iter().map(Compare::encoded_len).sum::<usize>();
        if !is_guarded_delete(&request) {
            self.api.throttle(caller, &key).await?;
        }
        let deadline = self.deadline(caller);
        let mut stats = self.stats(deadline, TXN, caller, summary);
        // As in etcd, the quota is checked before the request.
        self.api.check_quota(request.visit(txn_cost), caller, deadline).await?;
        request.visit(|request| {
            check_txn(request, self.api.limits.max_txn_ops)?;
            check_overlaps(request)
        })?;
        let _step = self.api.step(caller, "txn", || request.visit(span_attributes::txn));
        let (ExecutedTxn { mut result, succeeded, bytes }, ended) = match is_read_only(&request) {
            true => self.read_txn(caller, request, deadline).await?,
            false => self.write_txn(caller, request, &key, request_bytes, deadline).await?,
        };
        if !succeeded {
            stats.txn_failed();
        }
        stats.responded(ended, || ResponseSize { count: 0, bytes });
        self.api.record_response_cost(caller, "Txn", &key, request_bytes + bytes, &mut result);
        Ok(result)
    }

    async fn write_txn(
        &self,
        caller: &Caller,
        request: Deep<TxnRequest>,
        key: &Bytes,
        bytes: usize,
        mut deadline: Deadline,
    ) -> Result<(ExecutedTxn, Instant), Error> {
        self.check_needed_values(caller, &request, deadline).await?;
        let mut paging = None;
        if request.visit(|txn| self.api.may_return_much(txn, bytes)) {
            let memory =
                Box::pin(self.api.reserve_paging(caller, &request, bytes, deadline)).await?;
            paging = memory.map(|memory| (PagedResults::default(), memory));
            deadline = self.deadline(caller);
        }
        let proposal = self.api.reserve_proposal(caller, bytes).await?;
        if proposal.is_some() {
            deadline = self.deadline(caller);
        }
        let mut command = {
            let txn = Some(request.into_inner());
            EncodedCommand::of(&Deep::new(InternalRaftRequest { txn, ..Default::default() }))
        };
        command.paged = paging.as_ref().map(|(results, _)| results.clone());
        let (answer, ended) = if proposal.is_some() || self.api.budget().has_low_rate() {
            let write = CountedWrite { key: key.clone(), bytes, memory: proposal };
            write.propose(&self.api, caller, command, deadline).await?
        } else {
            self.api.propose_for(caller, command, &deadline).await?
        };
        let CommandResponse::Txn(mut response) = answer else {
            return Err(Error::unexpected_reply());
        };
        response.header = self.api.complete_header(response.header);
        if let Some((results, memory)) = paging {
            // The write is applied, so it counts even if its client leaves now.
            let (budget, client, key) =
                (self.api.budget().clone(), self.api.client(caller), key.clone());
            let paged = Box::pin(self.clone().paged_write_txn(response, results, memory));
            let paged = Box::pin(finish(paged, move |_| budget.charge_rates(&client, &key, bytes)));
            return Ok((paged.await?, ended));
        }
        let (succeeded, bytes) = (response.succeeded, response.visit(TxnResponse::encoded_len));
        let result = ReadResponse::Short((response, self.api.count_response(caller, bytes)));
        Ok((ExecutedTxn { result, succeeded, bytes }, ended))
    }

    async fn check_needed_values(
        &self,
        caller: &Caller,
        request: &Deep<TxnRequest>,
        deadline: Deadline,
    ) -> Result<(), Error> {
        let views = &self.api.views;
        let needed = request.visit(|txn| needed_values::of_txn(views, txn));
        let check =
            |views: &Views, user: &Identity| request.visit(|txn| views.check_txn(user, txn));
        // A caller without the permission gets its error from the proposal.
        if needed.is_empty() || Box::pin(self.api.permit(caller, deadline, check)).await.is_err() {
            return Ok(());
        }
        needed_values::check(views, needed).await
    }

    /// Makes the response of a txn that was applied, and whose key-values are still on disk.
    async fn paged_write_txn(
        self,
        reply: Deep<TxnResponse>,
        results: PagedResults,
        memory: Reservation,
    ) -> Result<ExecutedTxn, Error> {
        let header = self.api.with_leader(reply.header.unwrap_or_default());
        let lay_out =
            |results| reply.visit(|reply| response_layout::of_txn(header, reply, results));
        let response = self.api.paged_response(results, memory, lay_out).await?;
        let (bytes, succeeded) = (response.len, reply.succeeded);
        Ok(ExecutedTxn { result: ReadResponse::Long(response), succeeded, bytes })
    }

    /// Executes a read-only txn. Its duration in the metrics does not include the read index, as in etcd.
    async fn read_txn(
        &self,
        caller: &Caller,
        request: Deep<TxnRequest>,
        mut deadline: Deadline,
    ) -> Result<(ExecutedTxn, Instant), Error> {
        if !is_serializable(&request) {
            self.wait_for_read_index(caller, deadline).await?;
            deadline = deadline.begun_now();
        }
        let read = self.read_txn_now(caller, request, deadline).await;
        self.observe_read(RequestType::ReadonlyTxn, deadline, &read);
        read
    }

    async fn read_txn_now(
        &self,
        caller: &Caller,
        request: Deep<TxnRequest>,
        deadline: Deadline,
    ) -> Result<(ExecutedTxn, Instant), Error> {
        let check = |views: &Views, user: &Identity| views.check_txn(user, &request);
        let identity = self.api.permit(caller, deadline, check).await?;
        // A txn without keys needs no right.
        let names_keys = !(request.compare.is_empty()
            && request.success.is_empty()
            && request.failure.is_empty());
        let (response, keys) = match self.short_txn(caller, &request)? {
            Some(short) => short,
            None => Box::pin(self.long_txn(caller, &request)).await?,
        };
        let ended = Instant::now();
        self.api.views.figures.record_if_slow(ended - deadline.started);
        if let Some(slow) = SlowRead::detect(&self.api, ended - deadline.started, caller, &identity)
        {
            slow.log_txn(&request, response.succeeded, keys.into_iter(), response.bytes);
        }
        if names_keys || !identity.is_anonymous() {
            self.api.check_unchanged(&identity)?;
        }
        Ok((response, ended))
    }

    /// Executes a read-only txn if it is short and there is room for it. Also returns how many keys
    /// each range has.
    fn short_txn(
        &self,
        caller: &Caller,
        request: &TxnRequest,
    ) -> Result<Option<(ExecutedTxn, Vec<usize>)>, Error> {
        let Some(mut response) = self.api.short_txn(request)? else { return Ok(None) };
        response.header = self.api.complete_header(response.header);
        let (succeeded, bytes) = (response.succeeded, response.encoded_len());
        let memory = match (bytes > SMALL_BYTES).then(|| self.try_reserve(caller, bytes)) {
            Some(None) => return Ok(None),
            memory => memory.flatten(),
        };
        let keys = response.responses.iter().map(|operation| match &operation.response {
            Some(response_op::Response::ResponseRange(range)) => range.kvs.len(),
            _ => 0,
        });
        let keys = keys.collect();
        let result = ReadResponse::Short((response.into(), memory));
        Ok(Some((ExecutedTxn { result, succeeded, bytes }, keys)))
    }

    async fn long_txn(
        &self,
        caller: &Caller,
        request: &TxnRequest,
    ) -> Result<(ExecutedTxn, Vec<usize>), Error> {
        let (txn, memory) = self.api.long_txn(caller, request).await?;
        let (succeeded, keys) =
            (txn.succeeded, txn.ranges.iter().map(|range| range.kvs.keys).collect());
        let header = self.api.with_leader(self.api.header(txn.revision));
        let response = LongResponse::new(response_layout::of_read(header, txn)?, memory).await;
        Ok((
            ExecutedTxn { bytes: response.len, result: ReadResponse::Long(response), succeeded },
            keys,
        ))
    }

    /// The memory for the response of a short read. Without it, the read queues like a long one.
    fn try_reserve(&self, caller: &Caller, bytes: usize) -> Option<Reservation> {
        let mut memory = self.api.budget().reservation(Pool::Responses, self.api.client(caller));
        memory.try_resize(bytes).then_some(memory)
    }

    /// Records the duration of a read: until the time in its result, or until now if it failed.
    fn observe_read<T>(
        &self,
        request: RequestType,
        deadline: Deadline,
        read: &Result<(T, Instant), Error>,
    ) {
        let (outcome, ended) = match read {
            Ok((_, ended)) => (Outcome::Done, *ended),
            Err(_) => (Outcome::Refused, Instant::now()),
        };
        let duration = ended.saturating_duration_since(deadline.started);
        self.api.metrics.requests().observe(request, outcome, duration);
    }

    /// Executes a range. The key-values of the response stay encoded.
    pub(crate) async fn execute_range(
        &self,
        caller: &Caller,
        request: &RangeRequest,
    ) -> Result<ReadResponse<EncodedRangeResponse>, Status> {
        self.api.throttle(caller, &request.key).await?;
        let deadline = self.deadline(caller);
        let stats = self.stats(deadline, RANGE, caller, RequestSummary::Range(request));
        if !request.serializable && self.api.is_learner() {
            return Err(Error::NotSupportedForLearner.into());
        }
        check_range(request)?;
        let _step = self.api.step(caller, "range", || span_attributes::range(request));
        let read = self.read_range(caller, request, deadline).await;
        self.observe_read(RequestType::Range, deadline, &read);
        let ((mut response, RangeSummary { count, bytes, .. }), ended) = read?;
        stats.responded(ended, || ResponseSize { count, bytes });
        self.api.record_response_cost(caller, "Range", &request.key, bytes, &mut response);
        Ok(response)
    }

    async fn read_range(
        &self,
        caller: &Caller,
        request: &RangeRequest,
        deadline: Deadline,
    ) -> Result<((ReadResponse<EncodedRangeResponse>, RangeSummary), Instant), Error> {
        let waits = !request.serializable || self.api.views.auth.is_enabled();
        if !request.serializable {
            self.wait_for_read_index(caller, deadline).await?;
        }
        let (key, end) = (&request.key, &request.range_end);
        let identity = self.api.permit_read(caller, deadline, key, end).await?;
        let started = if waits { Instant::now() } else { deadline.started };
        let (mut response, summary, ended) = match self.short_range(caller, request, started)? {
            Some(short) => short,
            None => {
                let (response, summary, ended) =
                    Box::pin(self.api.long_range(caller, request)).await?;
                (ReadResponse::Long(response), summary, ended)
            }
        };
        self.api.check_unchanged(&identity)?;
        let (took, keys, bytes) = (ended - summary.started, summary.keys, summary.bytes);
        if let ReadResponse::Long(response) = &mut response
            && let Some(pages) = response.pages()
        {
            let (api, caller, request) = (self.api.clone(), caller.clone(), request.clone());
            pages.report_read_time(move |paging| {
                if let Some(slow) = SlowRead::detect(&api, took + paging, &caller, &identity) {
                    slow.log_range(&request, keys, bytes);
                    // A read whose first part was slow is counted already.
                    if took <= api.views.figures.slow_threshold() {
                        api.views.figures.record_if_slow(took + paging);
                    }
                }
            });
        } else if let Some(slow) = SlowRead::detect(&self.api, took, caller, &identity) {
            slow.log_range(request, keys, bytes);
        }
        Ok(((response, summary), ended))
    }

    /// Reads a range if it is short and there is room for it.
    fn short_range(
        &self,
        caller: &Caller,
        request: &RangeRequest,
        started: Instant,
    ) -> Result<Option<(ReadResponse<EncodedRangeResponse>, RangeSummary, Instant)>, Error> {
        let Some((result, ended)) = self.api.short_range(request, started)? else {
            return Ok(None);
        };
        let response = EncodedRangeResponse::new(
            self.api.with_leader(self.api.header(result.revision)),
            result,
        );
        let bytes = response.encoded_len();
        let summary =
            RangeSummary { keys: response.kvs.len(), count: response.count, bytes, started };
        let response = match bytes <= SMALL_BYTES {
            true => Some(ReadResponse::Short(response)),
            false => self
                .try_reserve(caller, bytes)
                .map(|memory| ReadResponse::Long(LongResponse::reserved(response, memory))),
        };
        Ok(response.map(|response| (response, summary, ended)))
    }

    /// Executes a range whose response is a stream.
    pub(crate) async fn execute_range_stream(
        &self,
        caller: Caller,
        request: RangeRequest,
    ) -> Result<Messages, Status> {
        self.api.throttle(&caller, &request.key).await?;
        let deadline = self.deadline(&caller);
        check_range(&request)?;
        range_stream::check(&request)?;
        let step =
            self.api.step(&caller, "range_streaming", || span_attributes::range_stream(&request));
        if !request.serializable {
            self.wait_for_read_index(&caller, deadline).await?;
        }
        let (key, end) = (&request.key, &request.range_end);
        let identity = self.api.permit_read(&caller, deadline, key, end).await?;
        Ok(range_stream::start(self.api.clone(), request, caller, identity, step))
    }

    /// Waits for a read index, which is a step of the trace.
    async fn wait_for_read_index(&self, caller: &Caller, deadline: Deadline) -> Result<(), Error> {
        let _step = self.api.step(caller, READ_INDEX, Vec::new);
        self.api.wait_for_read_index(deadline).await
    }

    /// Waits until revisions up to `revision` are removed.
    async fn compacted(&self, revision: i64) -> Result<(), Error> {
        let (done, is_done) = oneshot::channel();
        let callback = Box::new(move || {
            // The client may have gone.
            let _ = done.send(());
        });
        self.api.views.mvcc.on_compacted(revision, callback);
        is_done.await.map_err(|_| Error::Stopped)
    }
}

#[tonic::async_trait]
impl Kv for KvService {
    type RangeStreamStream = BoxStream<'static, Result<RangeStreamResponse, Status>>;

    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let (caller, request) = Caller::split(request);
        Ok(Response::new(match self.execute_range(&caller, &request).await? {
            ReadResponse::Short(response) => response.decode()?,
            ReadResponse::Long(response) => response.decode().await?,
        }))
    }

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        let (caller, request) = Caller::split(request);
        let messages = self.execute_range_stream(caller, request).await?;
        Ok(Response::new(Box::pin(messages.and_then(|message| message.decode()))))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let (caller, request) = Caller::split(request);
        Ok(Response::new(self.execute_put(&caller, &request).await?))
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let (caller, request) = Caller::split(request);
        Ok(Response::new(match self.execute_delete(&caller, request).await? {
            ReadResponse::Short(response) => response,
            ReadResponse::Long(response) => response.decode().await?,
        }))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (caller, request) = Caller::split(request);
        Ok(match self.execute_txn(&caller, Deep::new(request)).await? {
            ReadResponse::Short((response, memory)) => holding(response.into_inner(), memory),
            ReadResponse::Long(response) => Response::new(response.decode().await?),
        })
    }

    async fn compact(
        &self,
        request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let deadline = self.deadline(&caller);
        let CompactionRequest { revision, physical } = request;
        let _step = self.api.step(&caller, "compact", || span_attributes::compact(&request));
        self.api.permit_admin(&caller, deadline).await?;
        let compaction = Some(CompactionRequest { revision, physical });
        let command = EncodedCommand::of(&InternalRaftRequest { compaction, ..Default::default() });
        let answer =
            self.api.propose_for(&caller, command, &deadline).await.map(|(answer, _)| answer);
        match answer {
            Ok(_) if physical => self.compacted(revision).await?,
            // The revision is compacted already. Its physical removal may still be in progress.
            Err(Error::Compacted) if physical => {
                self.compacted(self.api.views.mvcc.compact_revision()).await?;
            }
            _ => {}
        }
        let CommandResponse::Compaction(mut response) = answer? else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.api.complete_header(response.header);
        Ok(Response::new(response))
    }
}
