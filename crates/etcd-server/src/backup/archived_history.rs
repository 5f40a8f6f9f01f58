//! Lets the history service read the backup's archive.

use etcd_api::{Archive, ArchiveRead};
use etcd_backup::{Backup, Error};
use etcd_proto::historypb::{self as pb, ArchivedRangeResponse as Range, ChangesResponse};

pub(super) struct ArchivedHistory(pub(super) Backup);

impl Archive for ArchivedHistory {
    fn changes(&self, of: pb::ChangesRequest, bytes: usize) -> ArchiveRead<'_, ChangesResponse> {
        Box::pin(async move { Ok(self.0.history(&of, bytes).await?) })
    }

    fn revision_at(&self, time_micros: i64) -> ArchiveRead<'_, Option<i64>> {
        Box::pin(async move {
            match self.0.revision_at(time_micros).await {
                Err(Error::UnclearTime(unclear)) => Err(unclear.into()),
                revision => Ok(revision?),
            }
        })
    }

    fn range(&self, of: pb::ArchivedRangeRequest, bytes: usize) -> ArchiveRead<'_, Option<Range>> {
        Box::pin(async move { Ok(self.0.range_at(&of, bytes).await?) })
    }
}
