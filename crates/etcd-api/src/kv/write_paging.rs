//! Pages the key-values that a write returns. Their memory is reserved before the write is proposed, since a
//! committed command cannot wait.

use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::{PagedResults, Views};
use etcd_auth::Identity;
use etcd_budget::{Pool, Reservation};
use etcd_grpc::deadline::Deadline;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, TxnRequest};
use tokio::time::Instant;

use crate::admission::accounting::Admission;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::txn_kinds::operations;
use crate::kv::estimates::{are_short, returned_keys};
use crate::kv::reader::{FIRST_BYTES, Reader};
use crate::kv::response_layout::OperationResult;
use crate::kv::response_stream::{Contents, LongResponse};
use crate::{Api, Error};

/// Each range of a txn may return the txn's own puts. It is paged if they could add up to this.
const OWN_PUTS_BYTES: usize = 4 << 20;

/// Decides whether the response to a write is paged, and makes it.
pub(crate) struct WritePaging {
    views: Views,
    authorizer: Arc<Authorizer>,
    admission: Arc<Admission>,
    reader: Arc<Reader>,
}

impl WritePaging {
    pub(crate) fn new(api: &Api) -> Arc<WritePaging> {
        Arc::new(WritePaging {
            views: api.views.clone(),
            authorizer: Authorizer::new(api),
            admission: Admission::new(api),
            reader: Reader::new(api),
        })
    }

    /// Waits for the memory to page the previous key-values of a delete; `None` if they are short.
    pub(crate) async fn reserve_deleted(
        &self,
        caller: &Caller,
        range: &RangeRequest,
        deadline: Deadline,
    ) -> Result<Option<Reservation>, Error> {
        if let Err(error) =
            self.authorizer.permit_read(caller, deadline, &range.key, &range.range_end).await
        {
            return self.reserve_without_permission(caller, error, deadline).map(Some);
        }
        let ranges = vec![range.clone()];
        if are_short(&self.views, ranges.iter()) {
            return Ok(None);
        }
        self.reserve_selections(caller, ranges).await.map(Some)
    }

    /// Whether the response to a txn of `bytes` may need pages. Reads only the index.
    pub(crate) fn may_return_much(&self, txn: &TxnRequest, bytes: usize) -> bool {
        let (mut ranges, mut keys) = (0, 0);
        returned_ranges(txn, &mut |range| {
            ranges += 1;
            keys += returned_keys(&self.views, range);
        });
        keys > self.reader.inline_keys() || ranges * bytes > OWN_PUTS_BYTES
    }

    /// Waits for the memory to page the response to a txn of `bytes`; `None` if it is short.
    pub(crate) async fn reserve_paging(
        &self,
        caller: &Caller,
        txn: &Deep<TxnRequest>,
        bytes: usize,
        deadline: Deadline,
    ) -> Result<Option<Reservation>, Error> {
        let check = |views: &Views, user: &Identity| txn.visit(|txn| views.check_txn(user, txn));
        if let Err(error) = self.authorizer.permit(caller, deadline, check).await {
            return self.reserve_without_permission(caller, error, deadline).map(Some);
        }
        let mut ranges = Vec::new();
        txn.visit(|txn| returned_ranges(txn, &mut |range| ranges.push(range.clone())));
        if ranges.len() * bytes <= OWN_PUTS_BYTES && are_short(&self.views, ranges.iter()) {
            return Ok(None);
        }
        self.reserve_selections(caller, ranges).await.map(Some)
    }

    /// An empty reservation, after a failed permission check. The command is still proposed, because this member may
    /// not have applied a new permission yet. Returns `error` if the check has used up the deadline.
    fn reserve_without_permission(
        &self,
        caller: &Caller,
        error: Error,
        deadline: Deadline,
    ) -> Result<Reservation, Error> {
        if Instant::now() >= deadline.at {
            return Err(error);
        }
        Ok(self.admission.budget().reservation(Pool::Lists, self.admission.client(caller)))
    }

    /// Waits for the memory to find the keys of `ranges`.
    async fn reserve_selections(
        &self,
        caller: &Caller,
        ranges: Vec<RangeRequest>,
    ) -> Result<Reservation, Error> {
        let bytes = FIRST_BYTES + self.reader.selections_bytes(caller, ranges).await?;
        let client = self.admission.client(caller);
        Ok(self.admission.budget().reserve(Pool::Lists, &client, bytes).await?)
    }

    /// Measures what a write has returned, and makes a response of it.
    pub(crate) async fn paged_response(
        &self,
        results: PagedResults,
        memory: Reservation,
        lay_out: impl FnOnce(Vec<OperationResult>) -> Result<Contents, Error>,
    ) -> Result<Box<LongResponse>, Error> {
        let measured = self.admission.budget().read(move || (results.measure(), memory));
        let (results, memory) = measured.await.ok_or(Error::Stopped)?;
        Ok(LongResponse::new(lay_out(results?)?, memory).await)
    }
}

/// The range that has the previous key-values of a put or a delete.
pub(crate) fn previous(key: &Bytes, range_end: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() }
}

/// Calls `visit` with each range whose key-values a txn may return.
fn returned_ranges(txn: &TxnRequest, visit: &mut impl FnMut(&RangeRequest)) {
    for operation in operations(txn) {
        match &operation.request {
            Some(Request::RequestRange(range)) => visit(range),
            Some(Request::RequestPut(put)) if put.prev_kv => {
                visit(&previous(&put.key, &Bytes::new()))
            }
            Some(Request::RequestDeleteRange(delete)) if delete.prev_kv => {
                visit(&previous(&delete.key, &delete.range_end))
            }
            Some(Request::RequestTxn(txn)) => returned_ranges(txn, visit),
            _ => {}
        }
    }
}
