//! Revisions that are relative to the store's state when a request is sent, so that a request keeps
//! its meaning when shrinking removes earlier ones.

use etcd_proto::etcdserverpb::compare::TargetUnion;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, TxnRequest};

/// `NEWEST + n` stands for the store's newest revision plus `n`, which may be negative.
pub const NEWEST: i64 = 1 << 40;
/// `COMPACTED + n` stands for the revision of the last compaction plus `n`.
pub const COMPACTED: i64 = 1 << 41;

/// A number within this distance of a placeholder is relative to it.
const MAX_OFFSET: i64 = 1 << 20;

/// The newest and the compacted revision of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The newest revision.
    pub newest: i64,
    /// The revision of the last compaction; 0 when there was none.
    pub compacted: i64,
}

impl Position {
    /// The position of a new store.
    pub const EMPTY: Position = Position { newest: 1, compacted: 0 };

    /// Converts a relative revision to an absolute one. Other numbers are unchanged.
    pub fn resolve(self, number: i64) -> i64 {
        let is_near = |base| (base - MAX_OFFSET..base + MAX_OFFSET).contains(&number);
        if is_near(NEWEST) {
            self.newest + (number - NEWEST)
        } else if is_near(COMPACTED) {
            self.compacted + (number - COMPACTED)
        } else {
            number
        }
    }

    pub(crate) fn resolve_range(self, range: &mut RangeRequest) {
        for number in [
            &mut range.revision,
            &mut range.min_mod_revision,
            &mut range.max_mod_revision,
            &mut range.min_create_revision,
            &mut range.max_create_revision,
        ] {
            *number = self.resolve(*number);
        }
    }

    pub(crate) fn resolve_txn(self, txn: &mut TxnRequest) {
        for compare in &mut txn.compare {
            if let Some(
                TargetUnion::Version(number)
                | TargetUnion::CreateRevision(number)
                | TargetUnion::ModRevision(number)
                | TargetUnion::Lease(number),
            ) = &mut compare.target_union
            {
                *number = self.resolve(*number);
            }
        }
        for operation in txn.success.iter_mut().chain(&mut txn.failure) {
            match &mut operation.request {
                Some(Request::RequestRange(range)) => self.resolve_range(range),
                Some(Request::RequestTxn(nested)) => self.resolve_txn(nested),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_relative_revisions_are_resolved() {
        let position = Position { newest: 20, compacted: 7 };
        let numbers = [NEWEST, NEWEST - 5, NEWEST + 1, COMPACTED, COMPACTED - 1, 0, i64::MIN, 9];
        assert_eq!(
            numbers.map(|number| position.resolve(number)),
            [20, 15, 21, 7, 6, 0, i64::MIN, 9]
        );
    }
}
