//! Lets the history service read the backup's archive.

use etcd_api::{Archive, ArchiveRead};
use etcd_backup::{Backup, Error, HistoryQuery};
use etcd_proto::historypb::{self as pb, ArchivedRangeResponse as Range, ChangesResponse};

pub(super) struct ArchivedHistory(pub(super) Backup);

impl Archive for ArchivedHistory {
    fn changes(&self, of: pb::ChangesRequest, bytes: usize) -> ArchiveRead<'_, ChangesResponse> {
        let mut query = HistoryQuery::default();
        (query.key, query.range_end, query.max_bytes) = (of.key, of.range_end, bytes);
        (query.from_revision, query.to_revision) = (of.first_revision, of.last_revision);
        Box::pin(async move { Ok(self.0.history(query).await?.to_response()?) })
    }

    fn revision_at(&self, time_micros: i64) -> ArchiveRead<'_, Option<i64>> {
        Box::pin(async move { Ok(self.0.revision_at(time_micros).await?) })
    }

    fn range(&self, of: pb::ArchivedRangeRequest, bytes: usize) -> ArchiveRead<'_, Option<Range>> {
        let read = self.0.range_at(of.key, of.range_end, of.revision, bytes);
        Box::pin(async move {
            let (records, more) = match read.await {
                Err(Error::NotRestorable(_)) => return Ok(None),
                page => page?,
            };
            let kvs = records.into_iter().map(prost::Message::decode).collect::<Result<_, _>>()?;
            Ok(Some(Range { header: None, kvs, more }))
        })
    }
}
