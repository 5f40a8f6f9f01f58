//! Txn: checks the request, and proposes it unless it only reads.

use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::{CommandResponse, PagedResults, Reply, Views, txn_cost};
use etcd_auth::Identity;
use etcd_budget::Reservation;
use etcd_grpc::deadline::Deadline;
use etcd_grpc::methods::TXN;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::{Compare, TxnRequest, TxnResponse, response_op};
use etcd_raft::RaftInternals;
use prost::Message as _;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::admission::accounting::{Admission, COMMAND_COPIES, SMALL_BYTES, holding};
use crate::admission::txn_request::ReceivedTxn;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::different_data::check_readable;
use crate::call::read_index::make_linearizable;
use crate::call::request_metrics::RequestType;
use crate::call::request_stats::{RequestStats, RequestSummary, ResponseSize};
use crate::call::response_header::ResponseHeaders;
use crate::call::scope::Scope;
use crate::call::span_attributes;
use crate::call::span_attributes::READ_INDEX;
use crate::call::txn_kinds::{is_guarded_delete, is_read_only, is_serializable, read_ranges};
use crate::kv::needed_values::ValueCheck;
use crate::kv::reader::RangeReader;
use crate::kv::request_checks::check_txn;
use crate::kv::response_bound::ResponseBound;
use crate::kv::response_layout;
use crate::kv::response_stream::{LongResponse, ReadResponse};
use crate::kv::slow_read_log::SlowRead;
use crate::kv::txn_duplicate_keys::check_overlaps;
use crate::kv::write_paging::WritePaging;
use crate::proposal::cancellation::{CountedWrite, finish};
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::command::EncodedCommand;
use crate::proposal::history_booking::BookedHistory;
use crate::proposal::history_guard::ExcessHistory;
use crate::proposal::kept_values::KeptValues;
use crate::proposal::quota::QuotaAlarm;
use crate::{Error, Limits, Metrics};

/// The response to a txn. A short one has its memory with it, unless it is small.
pub(crate) type TxnResult = ReadResponse<Response<Deep<TxnResponse>>>;

struct ExecutedTxn {
    result: TxnResult,
    succeeded: bool,
    /// The length of the response.
    bytes: usize,
}

struct TxnSizes {
    /// Those of the request.
    bytes: usize,
    /// The memory of a large request; zero for a small one.
    decoded_bytes: usize,
}

/// Serves Txn.
#[derive(Clone)]
pub(crate) struct TxnHandler {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) metrics: Metrics,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) quota: Arc<QuotaAlarm>,
    pub(super) writer: Arc<ClientWrites>,
    pub(super) reader: Arc<RangeReader>,
    pub(super) write_paging: Arc<WritePaging>,
    pub(super) value_check: Arc<ValueCheck>,
    pub(super) booked_history: BookedHistory,
}

impl TxnHandler {
    /// A handler whose txns may take so long.
    pub(crate) fn with_timeout(&self, request_timeout: std::time::Duration) -> TxnHandler {
        TxnHandler { limits: Limits { request_timeout, ..self.limits.clone() }, ..self.clone() }
    }

    /// Executes a txn of this member.
    pub(crate) async fn execute_txn(
        self: &Arc<Self>,
        caller: &Caller,
        request: Deep<TxnRequest>,
    ) -> Result<TxnResult, Status> {
        self.execute_received(caller, ReceivedTxn::Small(request)).await
    }

    /// Executes a txn, which may be nested deeply.
    pub(crate) async fn execute_received(
        self: &Arc<Self>,
        caller: &Caller,
        received: ReceivedTxn,
    ) -> Result<TxnResult, Status> {
        let (mut request, memory) = match received {
            ReceivedTxn::Small(request) => (request, None),
            ReceivedTxn::Large(large) => {
                let (request, memory) = Box::pin(large.decode(&self.admission, caller)).await?;
                (request, Some(memory))
            }
        };
        // The checks see the caller's keys, since etcd lets a txn put a key that it deletes with an open end.
        let checked = request.visit(|request| {
            check_txn(request, self.limits.max_txn_ops)?;
            check_overlaps(request)
        });
        caller.translate(&mut *request);
        caller.audit(|call| call.note_txn(&request));
        let summary = request.visit(RequestSummary::txn);
        let (key, operation_bytes) = summary.txn_cost();
        let request_bytes =
            operation_bytes + request.compare.iter().map(Compare::encoded_len).sum::<usize>();
        if !is_guarded_delete(&request) {
            let bound = |user: &str| ResponseBound::new(&self.views, user).of_txn(&request);
            self.admission.throttle(caller, &key, bound).await?;
        }
        let deadline = caller.deadline(&self.limits);
        let mut stats =
            RequestStats::new(self.limits.slow_request, deadline.started, TXN, caller, summary);
        if let Some(excess) = request.visit(|txn| ExcessHistory::of_txn(&self.views, txn)) {
            return Err(Box::pin(excess.refuse(&self.writer, caller, request_bytes, deadline))
                .await
                .into());
        }
        // As in etcd, the quota is checked before the request.
        self.quota.check_quota(request.visit(txn_cost), caller, deadline).await?;
        checked?;
        let _step = caller.step("txn", || request.visit(span_attributes::txn));
        let (ExecutedTxn { mut result, succeeded, bytes }, ended) = match is_read_only(&request) {
            true => self.read_txn(caller, request, deadline).await?,
            false => {
                // Its comparisons and its results would come from this member's data.
                check_readable(&self.raft, caller)?;
                let decoded_bytes = memory.as_ref().map_or(0, Reservation::bytes);
                let sizes = TxnSizes { bytes: request_bytes, decoded_bytes };
                self.write_txn(caller, request, &key, sizes, deadline).await?
            }
        };
        if !succeeded {
            stats.txn_failed();
        }
        stats.responded(ended, || ResponseSize { count: 0, bytes });
        result.record_cost(&self.admission, caller, "Txn", &key, request_bytes, bytes);
        Ok(result)
    }

    async fn write_txn(
        self: &Arc<Self>,
        caller: &Caller,
        request: Deep<TxnRequest>,
        key: &Bytes,
        TxnSizes { bytes, decoded_bytes }: TxnSizes,
        mut deadline: Deadline,
    ) -> Result<(ExecutedTxn, Instant), Error> {
        let mut paging = None;
        if request.visit(|txn| self.write_paging.may_return_much(txn, bytes)) {
            let memory =
                Box::pin(self.write_paging.reserve_paging(caller, &request, bytes, deadline))
                    .await?;
            paging = memory.map(|memory| (PagedResults::default(), memory));
            deadline = caller.deadline(&self.limits);
        }
        // Every member decodes it again, even if its client leaves.
        let proposed_bytes = bytes + decoded_bytes / COMMAND_COPIES;
        let mut kept = None;
        if let Some(values) = request.visit(|txn| KeptValues::of(&self.views, txn)) {
            let booking =
                values.book(&self.writer, &self.booked_history, caller, &request, proposed_bytes);
            kept = Box::pin(booking).await?;
        }
        let memory = match kept {
            Some(_) => None,
            None => self.admission.reserve_proposal(caller, proposed_bytes).await?,
        };
        let mut history = None;
        if bytes > SMALL_BYTES && self.views.tenants().has_prefixes() {
            let booking =
                self.booked_history.book_sent_values(&self.writer, caller, &request, bytes);
            history = Box::pin(booking).await?;
        }
        let is_booked = memory.is_some() || kept.is_some();
        if is_booked {
            deadline = caller.deadline(&self.limits);
        }
        self.value_check.check_needed_values(caller, &request, deadline).await?;
        let mut command = EncodedCommand::txn(request);
        command.paged = paging.as_ref().map(|(results, _)| results.clone());
        let (answer, ended) = if is_booked || self.admission.budget().has_low_rate() {
            let write = CountedWrite { key: key.clone(), bytes, memory, kept, history };
            write.propose(&self.writer, caller, command, deadline).await?
        } else {
            self.writer.propose_for(caller, command, &deadline).await?
        };
        let CommandResponse::Txn(mut response) = answer else {
            return Err(Error::unexpected_reply());
        };
        response.header = self.headers.complete_header(response.header);
        if let Some((results, memory)) = paging {
            // The write is applied, so it counts even if its client leaves now.
            let (budget, client, key) =
                (self.admission.budget().clone(), self.admission.client(caller), key.clone());
            let cut = caller.cut().cloned();
            let paged = Box::pin(Arc::clone(self).paged_write_txn(response, results, memory, cut));
            let paged = Box::pin(finish(paged, move |_| budget.charge_rates(&client, &key, bytes)));
            return Ok((paged.await?, ended));
        }
        let (succeeded, bytes) = (response.succeeded, response.visit(TxnResponse::encoded_len));
        let result =
            ReadResponse::Short(holding(response, self.admission.count_response(caller, bytes)));
        Ok((ExecutedTxn { result, succeeded, bytes }, ended))
    }

    /// Makes the response of a txn that was applied, and whose key-values are still on disk.
    async fn paged_write_txn(
        self: Arc<Self>,
        reply: Deep<TxnResponse>,
        results: PagedResults,
        memory: Reservation,
        cut: Option<Arc<Scope>>,
    ) -> Result<ExecutedTxn, Error> {
        let header = self.headers.with_leader(reply.header.unwrap_or_default());
        let lay_out = |results| {
            reply.visit(|reply| response_layout::of_txn(header, reply, results, cut.as_ref()))
        };
        let response = self.write_paging.paged_response(results, memory, lay_out).await?;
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
            let _step = caller.step(READ_INDEX, Vec::new);
            make_linearizable(&self.raft, deadline).await?;
            deadline = deadline.begun_now();
        }
        check_readable(&self.raft, caller)?;
        let read = self.read_txn_now(caller, request, deadline).await;
        self.metrics.requests().observe_read(RequestType::ReadonlyTxn, deadline, &read);
        read
    }

    async fn read_txn_now(
        &self,
        caller: &Caller,
        request: Deep<TxnRequest>,
        deadline: Deadline,
    ) -> Result<(ExecutedTxn, Instant), Error> {
        let check = |views: &Views, user: &Identity| views.check_txn(user, &request);
        let identity = self.authorizer.permit(caller, deadline, check).await?;
        // A txn without keys needs no right.
        let names_keys = !(request.compare.is_empty()
            && request.success.is_empty()
            && request.failure.is_empty());
        let floor = self.authorizer.floor(&identity);
        let (response, keys) = match self.read_short(caller, &request, floor)? {
            Some(short) => short,
            None => Box::pin(self.read_long(caller, &request, floor)).await?,
        };
        let ended = Instant::now();
        self.views.metrics().record_if_slow(ended - deadline.started);
        if let Some(slow) =
            SlowRead::detect(&self.views, ended - deadline.started, caller, &identity)
        {
            slow.log_txn(&request, response.succeeded, keys.into_iter(), response.bytes);
        }
        if names_keys || !identity.is_anonymous() {
            self.authorizer.confirm_read(caller, &identity, read_ranges(&request))?;
        }
        Ok((response, ended))
    }

    /// Executes a read-only txn if it is short and there is room for it. Also returns how many keys
    /// each range has.
    fn read_short(
        &self,
        caller: &Caller,
        request: &TxnRequest,
        floor: i64,
    ) -> Result<Option<(ExecutedTxn, Vec<usize>)>, Error> {
        let Some(mut response) = self.reader.short_txn(request, floor)? else { return Ok(None) };
        response.header = self.headers.complete_header(response.header);
        let (succeeded, bytes) = (response.succeeded, response.encoded_len());
        let memory = match (bytes > SMALL_BYTES).then(|| self.admission.try_reserve(caller, bytes))
        {
            Some(None) => return Ok(None),
            memory => memory.flatten(),
        };
        let keys = response.responses.iter().map(|operation| match &operation.response {
            Some(response_op::Response::ResponseRange(range)) => range.kvs.len(),
            _ => 0,
        });
        let keys = keys.collect();
        let result = ReadResponse::Short(holding(response.into(), memory));
        Ok(Some((ExecutedTxn { result, succeeded, bytes }, keys)))
    }

    async fn read_long(
        &self,
        caller: &Caller,
        request: &TxnRequest,
        floor: i64,
    ) -> Result<(ExecutedTxn, Vec<usize>), Error> {
        let (txn, memory) = self.reader.long_txn(caller, request, floor).await?;
        let (succeeded, keys) =
            (txn.succeeded, txn.ranges.iter().map(|range| range.kvs.keys).collect());
        let header = self.headers.with_leader(self.headers.header(txn.revision));
        let contents = response_layout::of_read(header, txn, caller.cut())?;
        let response = LongResponse::new(contents, memory).await;
        Ok((
            ExecutedTxn { bytes: response.len, result: ReadResponse::Long(response), succeeded },
            keys,
        ))
    }
}
