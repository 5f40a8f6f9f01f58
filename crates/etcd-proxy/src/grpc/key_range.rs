//! The ranges of keys that requests name.

use bytes::Bytes;
use etcd_nesting::Nested as _;
use etcd_proto::etcdserverpb::TxnRequest;
use etcd_proto::etcdserverpb::request_op::Request;

/// The `range_end` that means all keys from `key` on. It is also the least key.
pub(crate) const UNBOUNDED: Bytes = Bytes::from_static(b"\0");

/// A `key` and a `range_end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub(crate) key: Bytes,
    pub(crate) end: Bytes,
}

impl KeyRange {
    pub(crate) const ALL: KeyRange = KeyRange { key: Bytes::new(), end: UNBOUNDED };

    /// The ranges that an operation may write, in either branch and at any depth.
    pub(crate) fn written_by(operation: &Request) -> Vec<KeyRange> {
        match operation {
            Request::RequestRange(_) => Vec::new(),
            Request::RequestPut(put) => vec![KeyRange { key: put.key.clone(), end: Bytes::new() }],
            Request::RequestDeleteRange(delete) => {
                vec![KeyRange { key: delete.key.clone(), end: delete.range_end.clone() }]
            }
            Request::RequestTxn(txn) => KeyRange::written_by_txn(txn),
        }
    }

    pub(crate) fn written_by_txn(txn: &TxnRequest) -> Vec<KeyRange> {
        let (mut open, mut ranges) = (vec![txn], Vec::new());
        while let Some(txn) = open.pop() {
            let operations = txn.success.iter().chain(&txn.failure).flat_map(|op| &op.request);
            let leaves =
                operations.filter(|operation| !matches!(operation, Request::RequestTxn(_)));
            ranges.extend(leaves.flat_map(KeyRange::written_by));
            open.extend(txn.inner());
        }
        ranges
    }

    /// Whether the range has a key in common with another.
    pub(crate) fn overlaps(&self, key: &[u8], end: &[u8]) -> bool {
        contains(&self.key, &self.end, key) || contains(key, end, &self.key)
    }
}

pub(crate) fn contains(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    match end {
        [] => key == start,
        [0] => key >= start,
        _ => key >= start && key < end,
    }
}
