//! Txns and their operations. A client chooses their depth, so they are walked without recursion.

use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::{Compare, RequestOp, ResponseOp, TxnRequest, TxnResponse};

use crate::keyed::MAX_LENGTH_GAIN;
use crate::{Keyed, Namespace};

impl Keyed for TxnRequest {
    fn add_prefix(&mut self, namespace: &Namespace) -> usize {
        let mut gain = 0;
        let mut nested = Vec::new();
        let mut next = Some(self);
        while let Some(TxnRequest { compare, success, failure }) = next {
            for Compare { result: _, target: _, key, range_end, target_union: _ } in compare {
                gain += namespace.prefix_range(key, range_end);
                gain += MAX_LENGTH_GAIN;
            }
            let operations = success.iter_mut().chain(failure);
            for request in operations.flat_map(|RequestOp { request }| request) {
                // The operation has a length, and so has its request.
                gain += 2 * MAX_LENGTH_GAIN;
                match request {
                    Request::RequestTxn(inner) => nested.push(inner),
                    leaf => gain += leaf.add_prefix(namespace),
                }
            }
            next = nested.pop();
        }
        gain
    }
}

impl Keyed for TxnResponse {
    fn strip_prefix(&mut self, namespace: &Namespace) {
        let mut nested = Vec::new();
        let mut next = Some(self);
        while let Some(TxnResponse { header: _, succeeded: _, responses }) = next {
            for response in responses.iter_mut().flat_map(|ResponseOp { response }| response) {
                match response {
                    Response::ResponseTxn(inner) => nested.push(inner),
                    leaf => leaf.strip_prefix(namespace),
                }
            }
            next = nested.pop();
        }
    }
}

impl Keyed for Request {
    fn add_prefix(&mut self, namespace: &Namespace) -> usize {
        match self {
            Request::RequestRange(range) => range.add_prefix(namespace),
            Request::RequestPut(put) => put.add_prefix(namespace),
            Request::RequestDeleteRange(delete) => delete.add_prefix(namespace),
            Request::RequestTxn(txn) => txn.add_prefix(namespace),
        }
    }
}

impl Keyed for Response {
    fn strip_prefix(&mut self, namespace: &Namespace) {
        match self {
            Response::ResponseRange(range) => range.strip_prefix(namespace),
            Response::ResponsePut(put) => put.strip_prefix(namespace),
            Response::ResponseDeleteRange(delete) => delete.strip_prefix(namespace),
            Response::ResponseTxn(txn) => txn.strip_prefix(namespace),
        }
    }
}
