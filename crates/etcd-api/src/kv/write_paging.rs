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

use crate::Error;
use crate::admission::accounting::Admission;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::txn_kinds::operations;
use crate::kv::estimates::{are_short, returned_keys};
use crate::kv::reader::{FIRST_BYTES, RangeReader};
use crate::kv::response_layout::OperationResult;
use crate::kv::response_stream::{Contents, LongResponse};

/// Each range of a txn may return the txn's own puts. It is paged if they could add up to this.
const OWN_PUTS_BYTES: usize = 4 << 20;

/// Decides whether the response to a write is paged, and makes it.
pub(crate) struct WritePaging {
    pub(super) views: Views,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) reader: Arc<RangeReader>,
}

impl WritePaging {
    /// Waits for the memory to page the previous key-values of a delete; `None` if they are short.
    pub(crate) async fn reserve_deleted(
        &self,
        caller: &Caller,
        range: &RangeRequest,
        deadline: Deadline,
    ) -> Result<Option<Reservation>, Error> {
        let permit = self.authorizer.permit_read(caller, deadline, &range.key, &range.range_end);
        let ranges = permit.await.map(|_| vec![range.clone()]);
        self.reserve(caller, ranges, 0, deadline).await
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
        let ranges = self.authorizer.permit(caller, deadline, check).await.map(|_| {
            let mut ranges = Vec::new();
            txn.visit(|txn| returned_ranges(txn, &mut |range| ranges.push(range.clone())));
            ranges
        });
        self.reserve(caller, ranges, bytes, deadline).await
    }

    /// Waits for the memory to find the keys of the `permitted` ranges of a write that puts up to `put_bytes`.
    ///
    /// After a failed permission check the reservation is empty. The command is still proposed, because this member may
    /// not have applied a new permission yet. The check's error is returned if it has used up the deadline.
    async fn reserve(
        &self,
        caller: &Caller,
        permitted: Result<Vec<RangeRequest>, Error>,
        put_bytes: usize,
        deadline: Deadline,
    ) -> Result<Option<Reservation>, Error> {
        let (budget, client) = (self.admission.budget(), || self.admission.client(caller));
        let ranges = match permitted {
            Ok(ranges) => ranges,
            Err(error) if Instant::now() >= deadline.at => return Err(error),
            Err(_) => return Ok(Some(budget.reservation(Pool::Lists, client()))),
        };
        if ranges.len() * put_bytes <= OWN_PUTS_BYTES && are_short(&self.views, ranges.iter()) {
            return Ok(None);
        }
        let bytes = FIRST_BYTES + self.reader.selections_bytes(caller, ranges).await?;
        Ok(Some(budget.reserve(Pool::Lists, &client(), bytes).await?))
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
