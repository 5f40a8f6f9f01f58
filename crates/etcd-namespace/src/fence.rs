//! The comparison that ties a txn of a restore to the closure of its keyspace.
//!
//! It has only etcd's fields, so no proxy drops it. For etcd it compares the values of an empty range, which never holds.
//! So a server that does not know it writes nothing.

use bytes::Bytes;
use etcd_proto::etcdserverpb::Compare;
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

/// The value of the comparison is this, and the epoch in eight bytes.
const MARK: &[u8] = b"keyspace is closed at ";

/// One closure of a keyspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fence<'f> {
    /// The keyspace.
    pub prefix: &'f str,
    /// The epoch that its closure has returned.
    pub epoch: u64,
}

impl Fence<'_> {
    /// The fence that a comparison is; `None` for all others.
    pub fn of(compare: &Compare) -> Option<Fence<'_>> {
        let Some(TargetUnion::Value(value)) = &compare.target_union else { return None };
        let epoch = u64::from_be_bytes(value.strip_prefix(MARK)?.try_into().ok()?);
        let fence = Fence { prefix: std::str::from_utf8(&compare.key).ok()?, epoch };
        (fence.compare() == *compare).then_some(fence)
    }

    /// A member refuses a txn whose last comparison is this one, once the closure has ended.
    pub fn compare(self) -> Compare {
        let key = Bytes::copy_from_slice(self.prefix.as_bytes());
        let value = [MARK, &self.epoch.to_be_bytes()].concat();
        Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Value.into(),
            range_end: key.clone(),
            key,
            target_union: Some(TargetUnion::Value(value.into())),
        }
    }
}
