//! The service KV.

use std::sync::Arc;

use etcd_apply::{CommandResponse, Outcome, Views, put_cost, txn_cost};
use etcd_auth::Identity;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::kv_server::Kv;
use etcd_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
    InternalRaftRequest, PutRequest, PutResponse, RangeRequest, RangeResponse, TxnRequest,
    TxnResponse,
};
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use crate::caller::Caller;
use crate::deadline::Deadline;
use crate::encoded_command::EncodedCommand;
use crate::encoded_range_response::EncodedRangeResponse;
use crate::methods::{DELETE_RANGE, PUT, RANGE, TXN};
use crate::metrics::RequestType;
use crate::range_stream::{self, DecodedMessages, Messages};
use crate::reads::{is_read_only, is_serializable};
use crate::request_checks::{check_delete_range, check_put, check_range, check_txn};
use crate::request_stats::{RequestStats, RequestSummary, ResponseSize};
use crate::slow_read::SlowRead;
use crate::span_attributes::{self, READ_INDEX};
use crate::txn_duplicate_keys::check_overlaps;
use crate::{Api, Error};

#[derive(Clone)]
pub(crate) struct KvService {
    api: Arc<Api>,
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
        let deadline = self.deadline(caller);
        let stats = self.stats(deadline, PUT, caller, RequestSummary::Put(request));
        self.api.check_quota(put_cost(request), caller, deadline).await?;
        check_put(request)?;
        let _step = self.api.step(caller, "put", || span_attributes::put(request));
        let command = EncodedCommand::put(request);
        let (answer, ended) = self.api.propose_for(caller, command, &deadline).await?;
        let CommandResponse::Put(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.api.complete_header(response.header);
        stats.responded(ended, || ResponseSize { count: 0, bytes: response.encoded_len() });
        Ok(response)
    }

    /// Executes a txn, which may be nested deeply.
    pub(crate) async fn execute_txn(
        &self,
        caller: &Caller,
        request: Deep<TxnRequest>,
    ) -> Result<Deep<TxnResponse>, Status> {
        let deadline = self.deadline(caller);
        let summary = request.visit(RequestSummary::txn);
        let stats = self.stats(deadline, TXN, caller, summary);
        // As in etcd, the quota is checked before the request.
        self.api.check_quota(request.visit(txn_cost), caller, deadline).await?;
        request.visit(|request| {
            check_txn(request, self.api.limits.max_txn_ops)?;
            check_overlaps(request)
        })?;
        let _step = self.api.step(caller, "txn", || request.visit(span_attributes::txn));
        let (mut response, ended) = if is_read_only(&request) {
            let (response, ended) = self.read_txn(caller, request, deadline).await?;
            (response.into(), ended)
        } else {
            let txn = Some(request.into_inner());
            let command = InternalRaftRequest { txn, ..Default::default() };
            let command = EncodedCommand::of(&Deep::new(command));
            match self.api.propose_for(caller, command, &deadline).await? {
                (CommandResponse::Txn(response), ended) => (response, ended),
                _ => return Err(Error::unexpected_reply().into()),
            }
        };
        response.header = self.api.complete_header(response.header);
        let bytes = || response.visit(TxnResponse::encoded_len);
        stats.responded(ended, || ResponseSize { count: 0, bytes: bytes() });
        Ok(response)
    }

    /// Executes a read-only txn. Its duration in the metrics does not include the read index, as in etcd.
    async fn read_txn(
        &self,
        caller: &Caller,
        request: Deep<TxnRequest>,
        mut deadline: Deadline,
    ) -> Result<(TxnResponse, Instant), Error> {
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
    ) -> Result<(TxnResponse, Instant), Error> {
        let check = |views: &Views, user: &Identity| views.check_txn(user, &request);
        let identity = self.api.permit(caller, deadline, check).await?;
        // A txn without keys needs no right.
        let names_keys = !(request.compare.is_empty()
            && request.success.is_empty()
            && request.failure.is_empty());
        let (request, response, ended) =
            self.api.read_txn(request.into_inner(), deadline.started).await?;
        if let Some(slow) = SlowRead::detect(&self.api, ended - deadline.started, caller, &identity)
        {
            slow.log_txn(&request, &response);
        }
        if names_keys || !identity.is_anonymous() {
            self.api.check_unchanged(&identity)?;
        }
        Ok((response, ended))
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
    ) -> Result<EncodedRangeResponse, Status> {
        let deadline = self.deadline(caller);
        let stats = self.stats(deadline, RANGE, caller, RequestSummary::Range(request));
        if !request.serializable && self.api.is_learner() {
            return Err(Error::NotSupportedForLearner.into());
        }
        check_range(request)?;
        let _step = self.api.step(caller, "range", || span_attributes::range(request));
        let read = self.read_range(caller, request, deadline).await;
        self.observe_read(RequestType::Range, deadline, &read);
        let (response, ended) = read?;
        let size = || ResponseSize { count: response.count, bytes: response.encoded_len() };
        stats.responded(ended, size);
        Ok(response)
    }

    async fn read_range(
        &self,
        caller: &Caller,
        request: &RangeRequest,
        deadline: Deadline,
    ) -> Result<(EncodedRangeResponse, Instant), Error> {
        let waits = !request.serializable || self.api.views.auth.is_enabled();
        if !request.serializable {
            self.wait_for_read_index(caller, deadline).await?;
        }
        let (key, end) = (&request.key, &request.range_end);
        let identity = self.api.permit_read(caller, deadline, key, end).await?;
        let started = if waits { Instant::now() } else { deadline.started };
        let (result, ended) = self.api.read_range(request, started).await?;
        self.api.check_unchanged(&identity)?;
        let response = EncodedRangeResponse::new(self.api.header(result.revision), result);
        if let Some(slow) = SlowRead::detect(&self.api, ended - started, caller, &identity) {
            slow.log_range(request, response.kvs.len(), response.encoded_len());
        }
        Ok((response, ended))
    }

    /// Executes a range whose response is a stream.
    pub(crate) async fn execute_range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Messages, Status> {
        let (caller, request) = Caller::split(request);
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
    type RangeStreamStream = DecodedMessages;

    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let (caller, request) = Caller::split(request);
        Ok(Response::new(self.execute_range(&caller, &request).await?.decode()?))
    }

    async fn range_stream(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<DecodedMessages>, Status> {
        let messages = self.execute_range_stream(request).await?;
        Ok(Response::new(range_stream::decoded(messages)))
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
        let deadline = self.deadline(&caller);
        let summary = RequestSummary::delete_range(&request);
        let stats = self.stats(deadline, DELETE_RANGE, &caller, summary);
        check_delete_range(&request)?;
        let _step =
            self.api.step(&caller, "delete_range", || span_attributes::delete_range(&request));
        let delete_range = Some(request);
        let command =
            EncodedCommand::of(&InternalRaftRequest { delete_range, ..Default::default() });
        let (answer, ended) = self.api.propose_for(&caller, command, &deadline).await?;
        let CommandResponse::DeleteRange(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.api.complete_header(response.header);
        stats.responded(ended, || ResponseSize {
            count: response.deleted,
            bytes: response.encoded_len(),
        });
        Ok(Response::new(response))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let (caller, request) = Caller::split(request);
        let response = self.execute_txn(&caller, Deep::new(request)).await?;
        Ok(Response::new(response.into_inner()))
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
