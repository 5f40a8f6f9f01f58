//! Lays out the response to a txn or a delete whose key-values are still on disk.

use std::collections::VecDeque;
use std::sync::Arc;

use etcd_apply::FrozenTxn;
use etcd_mvcc::{FrozenRange, RangeResult};
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::{
    DeleteRangeResponse, RangeResponse, ResponseHeader, ResponseOp, TxnResponse,
};
use prost::Message as _;

use crate::Error;
use crate::call::response_header::Header;
use crate::call::scope::Scope;
use crate::kv::pager::Piece;
use crate::kv::response_stream::{Contents, field_start, range_pieces};

/// The field `responses` of `TxnResponse`.
const RESPONSES: u32 = 3;
/// The fields of `ResponseOp`.
const RESPONSE_RANGE: u32 = 1;
const RESPONSE_PUT: u32 = 2;
const RESPONSE_DELETE_RANGE: u32 = 3;
const RESPONSE_TXN: u32 = 4;

/// What a range, put or delete returns.
pub(crate) type OperationResult = Option<Box<RangeResult<FrozenRange>>>;

/// Joins the reply to a delete, without its header, and the previous key-values.
pub(crate) fn of_delete(
    header: &Header,
    reply: &DeleteRangeResponse,
    mut results: Vec<OperationResult>,
    cut: Option<&Arc<Scope>>,
) -> Result<Contents, Error> {
    let previous = results.pop().flatten().ok_or_else(Error::unexpected_reply)?.kvs.into_deleted();
    let mut head = Vec::new();
    header.put_field(&mut head);
    reply.encode_raw(&mut head);
    Ok(Contents::Paged([Piece::Encoded(head), Piece::key_values(previous, cut)].into()))
}

/// The response to a read-only txn.
pub(crate) fn of_read(
    header: Header,
    txn: FrozenTxn,
    cut: Option<&Arc<Scope>>,
) -> Result<Contents, Error> {
    let range = ResponseOp { response: Some(Response::ResponseRange(RangeResponse::default())) };
    let responses = vec![range; txn.ranges.len()];
    let reply = TxnResponse { header: None, succeeded: txn.succeeded, responses };
    of_txn(header, &reply, txn.ranges.into_iter().map(Box::new).map(Some).collect(), cut)
}

/// Joins a reply without key-values and the results of its operations. Recurses into nested txns.
pub(crate) fn of_txn(
    header: Header,
    reply: &TxnResponse,
    results: Vec<OperationResult>,
    cut: Option<&Arc<Scope>>,
) -> Result<Contents, Error> {
    let mut layout = Layout { pieces: VecDeque::new(), len: 0, results: results.into_iter(), cut };
    layout.txn(&header, reply)?;
    Ok(Contents::Paged(layout.pieces))
}

struct Layout<'c> {
    pieces: VecDeque<Piece>,
    /// The length of all pieces.
    len: usize,
    results: std::vec::IntoIter<OperationResult>,
    cut: Option<&'c Arc<Scope>>,
}

impl Layout<'_> {
    fn push(&mut self, piece: Piece) {
        self.len += piece.len();
        self.pieces.push_back(piece);
    }

    fn txn(&mut self, header: &Header, txn: &TxnResponse) -> Result<(), Error> {
        let mut head = Vec::new();
        header.put_field(&mut head);
        TxnResponse { succeeded: txn.succeeded, ..TxnResponse::default() }.encode_raw(&mut head);
        self.push(Piece::Encoded(head));
        for operation in txn.responses.iter().filter_map(|it| it.response.as_ref()) {
            // The length comes before the operation, but is known only after it.
            let (index, start) = (self.pieces.len(), self.len);
            self.push(Piece::Encoded(Vec::new()));
            let field = self.operation(operation)?;
            let len = self.len - start;
            let inner = field_start(field, len);
            let prefix = [field_start(RESPONSES, inner.len() + len), inner].concat();
            self.len += prefix.len();
            self.pieces[index] = Piece::Encoded(prefix);
        }
        Ok(())
    }

    /// Adds the response of an operation, and returns its field in `ResponseOp`.
    fn operation(&mut self, operation: &Response) -> Result<u32, Error> {
        let mut next = || self.results.next().ok_or_else(Error::unexpected_reply);
        let (field, head, previous) = match operation {
            Response::ResponseTxn(txn) => {
                return self.txn(&ResponseHeader::default().into(), txn).map(|()| RESPONSE_TXN);
            }
            Response::ResponseRange(_) => {
                let result = next()?.ok_or_else(Error::unexpected_reply)?;
                let header =
                    ResponseHeader { revision: result.revision, ..ResponseHeader::default() };
                for piece in range_pieces(Some(header.into()), *result, self.cut) {
                    self.push(piece);
                }
                return Ok(RESPONSE_RANGE);
            }
            // `prev_kv` has the same number as `kvs` of a range.
            Response::ResponsePut(put) => {
                (RESPONSE_PUT, put.encode_to_vec(), next()?.map(|it| it.kvs))
            }
            Response::ResponseDeleteRange(delete) => {
                let previous = next()?.map(|it| it.kvs.into_deleted());
                (RESPONSE_DELETE_RANGE, delete.encode_to_vec(), previous)
            }
        };
        self.push(Piece::Encoded(head));
        if let Some(previous) = previous {
            self.push(Piece::key_values(previous, self.cut));
        }
        Ok(field)
    }
}
