//! The source of the history that the store has compacted.

use etcd_proto::historypb::{
    ArchivedRangeRequest, ArchivedRangeResponse, ChangesRequest, ChangesResponse,
};
use futures_util::future::BoxFuture;

/// A read of an [`Archive`]. Its error is logged, and not shown to the client.
pub type ArchiveRead<'a, T> = BoxFuture<'a, Result<T, Box<dyn std::error::Error + Send + Sync>>>;

/// Answers the calls of the service, without headers. The rights of the caller are checked already.
pub trait Archive: Send + Sync {
    /// A page of about `max_bytes`. Both revisions of the request are set.
    fn changes(
        &self,
        request: ChangesRequest,
        max_bytes: usize,
    ) -> ArchiveRead<'_, ChangesResponse>;

    /// The revision that was the newest at a Unix time; `None` if the archive does not know it. The client
    /// gets the error if it is an [`UnclearTime`](etcd_mvcc::UnclearTime).
    fn revision_at(&self, time_micros: i64) -> ArchiveRead<'_, Option<i64>>;

    /// A page of about `max_bytes`; `None` if the archive lacks the revision.
    fn range(
        &self,
        request: ArchivedRangeRequest,
        max_bytes: usize,
    ) -> ArchiveRead<'_, Option<ArchivedRangeResponse>>;
}
