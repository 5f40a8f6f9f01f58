//! Txn: checks the request, and proposes it unless it only reads.

use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::{CommandResponse, PagedResults, Reply, Views};
use etcd_auth::Identity;
use etcd_budget::Reservation;
use etcd_grpc::deadline::Deadline;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::{TxnRequest, TxnResponse, response_op};
use etcd_raft::RaftInternals;
use prost::Message as _;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::admission::accounting::{Admission, SMALL_BYTES, holding};
use crate::admission::txn_request::ReceivedTxn;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::different_data::check_readable;
use crate::call::read_index::make_linearizable;
use crate::call::request_metrics::RequestType;
use crate::call::request_stats::ResponseSize;
use crate::call::response_header::ResponseHeaders;
use crate::call::scope::Scope;
use crate::call::span_attributes::READ_INDEX;
use crate::call::txn_kinds::{is_read_only, is_serializable, read_ranges};
use crate::kv::reader::RangeReader;
use crate::kv::response_layout;
use crate::kv::response_stream::{LongResponse, ReadResponse};
use crate::kv::slow_read_log::SlowRead;
use crate::kv::txn_admission::CheckedTxn;
use crate::kv::write_paging::WritePaging;
use crate::pipeline::room::Stored;
use crate::pipeline::write::Write;
use crate::pipeline::{Admitted, Pipeline};
use crate::proposal::cancellation::finish;
use crate::proposal::command::EncodedCommand;
use crate::{Error, Metrics};

/// The response to a txn. A short one has its memory with it, unless it is small.
pub(crate) type TxnResult = ReadResponse<Response<Deep<TxnResponse>>>;

struct ExecutedTxn {
    result: TxnResult,
    succeeded: bool,
    /// The length of the response.
    bytes: usize,
}

struct TxnCost {
    /// The key whose prefix is charged.
    key: Bytes,
    /// Those of the request.
    bytes: usize,
    /// The memory of a large request; zero for a small one.
    decoded_bytes: usize,
}

/// Serves Txn.
#[derive(Clone)]
pub(crate) struct TxnHandler {
    pub(super) pipeline: Pipeline,
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) metrics: Metrics,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) reader: Arc<RangeReader>,
    pub(super) write_paging: Arc<WritePaging>,
}

impl TxnHandler {
    /// A handler whose txns may take so long.
    pub(crate) fn with_timeout(&self, request_timeout: std::time::Duration) -> TxnHandler {
        let mut handler = self.clone();
        handler.pipeline.limits.request_timeout = request_timeout;
        handler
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
        let txn = CheckedTxn::translate(&mut request, caller, self.pipeline.limits.max_txn_ops);
        let decoded_bytes = memory.as_ref().map_or(0, Reservation::bytes);
        let cost = TxnCost { key: txn.key.clone(), bytes: txn.bytes, decoded_bytes };
        let mut admitted = self.pipeline.admit(caller, txn).await?;
        let (ExecutedTxn { mut result, succeeded, bytes }, ended) = match is_read_only(&request) {
            true => self.read_txn(caller, request, admitted.deadline).await?,
            false => self.write_txn(caller, request, &cost, &mut admitted).await?,
        };
        if !succeeded {
            admitted.txn_failed();
        }
        admitted.responded(ended, ResponseSize { count: 0, bytes }, |admission| {
            result.record_cost(admission, caller, "Txn", &cost.key, cost.bytes, bytes);
        });
        Ok(result)
    }

    async fn write_txn(
        self: &Arc<Self>,
        caller: &Caller,
        request: Deep<TxnRequest>,
        &TxnCost { ref key, bytes, decoded_bytes }: &TxnCost,
        admitted: &mut Admitted<'_>,
    ) -> Result<(ExecutedTxn, Instant), Error> {
        // Its comparisons and its results would come from this member's data.
        check_readable(&self.raft, caller)?;
        let mut paging = None;
        if request.visit(|txn| self.write_paging.may_return_much(txn, bytes)) {
            let memory =
                self.write_paging.reserve_paging(caller, &request, bytes, admitted.deadline);
            paging = Box::pin(memory).await?.map(|memory| (PagedResults::default(), memory));
            admitted.restart_deadline();
        }
        let write = Write { key, stored: Stored::Txn(&request, bytes), decoded_bytes };
        let booked = admitted.book(&write).await?;
        let mut command = EncodedCommand::txn(request);
        command.paged = paging.as_ref().map(|(results, _)| results.clone());
        let (answer, ended) = admitted.propose(booked, command).await?;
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
