//! `--namespace`: adds a prefix to the keys of requests, and removes it from those of responses.

use bytes::{Buf as _, Bytes};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::historypb::{UsageRequest, UsageResponse};
use etcd_proto::mvccpb::KeyValue;

use crate::grpc::key_range::prefix_end;

/// A prefix of keys. An empty one changes nothing.
#[derive(Clone)]
pub(crate) struct Namespace {
    prefix: Bytes,
    end: Bytes,
}

impl Namespace {
    pub(crate) fn new(prefix: &str) -> Namespace {
        Namespace { prefix: prefix.to_owned().into(), end: prefix_end(prefix) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.prefix.is_empty()
    }

    /// Moves a range into the namespace. An empty key stays empty, so that the member refuses it.
    pub(crate) fn prefix_range(&self, key: &mut Bytes, end: &mut Bytes) {
        if self.is_empty() || key.is_empty() {
            return;
        }
        *key = [&self.prefix[..], &key[..]].concat().into();
        *end = match &end[..] {
            [] => Bytes::new(),
            [0] => self.end.clone(),
            end => [&self.prefix[..], end].concat().into(),
        };
    }

    /// Recurses into txns, whose depth the caller has limited.
    pub(crate) fn prefix_request(&self, request: &mut Request) {
        match request {
            Request::RequestRange(range) => self.prefix_range(&mut range.key, &mut range.range_end),
            Request::RequestPut(put) => self.prefix_range(&mut put.key, &mut Bytes::new()),
            Request::RequestDeleteRange(delete) => {
                self.prefix_range(&mut delete.key, &mut delete.range_end);
            }
            Request::RequestTxn(txn) => {
                for compare in &mut txn.compare {
                    self.prefix_range(&mut compare.key, &mut compare.range_end);
                }
                let operations = txn.success.iter_mut().chain(&mut txn.failure);
                operations.flat_map(|op| &mut op.request).for_each(|op| self.prefix_request(op));
            }
        }
    }

    /// The slashes of the namespace end no level.
    pub(crate) fn prefix_usage(&self, request: &mut UsageRequest) {
        self.prefix_range(&mut request.key, &mut request.range_end);
        request.root_length = request.root_length.saturating_add(self.prefix.len() as u32);
    }

    pub(crate) fn strip_usage(&self, page: &mut UsageResponse) {
        for sum in page.prefixes.iter_mut().chain(&mut page.heaviest_keys) {
            self.strip(&mut sum.name);
        }
        self.strip(&mut page.next_key);
    }

    /// Removes the prefix. Returns whether the key had it.
    pub(crate) fn strip(&self, key: &mut Bytes) -> bool {
        let is_inside = key.starts_with(&self.prefix);
        if is_inside {
            key.advance(self.prefix.len());
        }
        is_inside
    }

    pub(crate) fn strip_all<'k>(&self, kvs: impl IntoIterator<Item = &'k mut KeyValue>) {
        for kv in kvs {
            self.strip(&mut kv.key);
        }
    }

    pub(crate) fn strip_response(&self, response: &mut Response) {
        match response {
            Response::ResponseRange(range) => self.strip_all(&mut range.kvs),
            Response::ResponsePut(put) => self.strip_all(&mut put.prev_kv),
            Response::ResponseDeleteRange(delete) => self.strip_all(&mut delete.prev_kvs),
            Response::ResponseTxn(txn) => {
                let responses = txn.responses.iter_mut().flat_map(|op| &mut op.response);
                responses.for_each(|response| self.strip_response(response));
            }
        }
    }
}
