//! The end of a timeline, from its last upload alone.

use std::fmt;

use crate::format::name::Sequence;
use crate::format::state::is_recent;
use crate::{Archive, Error, Moment, Origin, TimelineId};

/// What the last upload of a timeline says. It is found quickly, and whatever became of older objects.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct TimelineEnd {
    /// The timeline.
    pub id: TimelineId,
    /// Its cluster.
    pub cluster_id: u64,
    /// The last state that was uploaded. It need not be restorable.
    pub moment: Moment,
    /// All changes from before this Unix time were uploaded.
    pub complete_micros: i64,
    /// The restore with which the timeline began.
    pub origin: Option<Origin>,
}

/// A timeline whose last uploads cannot be read.
#[derive(Debug)]
#[non_exhaustive]
pub struct UnreadableEnd {
    /// The timeline.
    pub id: TimelineId,
    /// The cause.
    pub error: Error,
}

impl TimelineEnd {
    /// The ends of all timelines that have an upload, and the timelines whose end cannot be read.
    ///
    /// # Errors
    /// `Bucket` if the timelines cannot be listed.
    pub async fn all(archive: &Archive) -> Result<(Vec<TimelineEnd>, Vec<UnreadableEnd>), Error> {
        let mut ends = Vec::new();
        let mut unreadable = Vec::new();
        for id in archive.bucket.timelines().await? {
            match TimelineEnd::load(archive, id).await {
                Ok(end) => ends.extend(end),
                Err(error) => unreadable.push(UnreadableEnd { id, error }),
            }
        }
        Ok((ends, unreadable))
    }

    /// `None` if the timeline has no upload.
    pub(crate) async fn load(
        archive: &Archive,
        id: TimelineId,
    ) -> Result<Option<TimelineEnd>, Error> {
        let catalog = archive.bucket.list_end(id, Sequence::default()).await?;
        Ok(archive.last_header(&catalog).await?.map(|last| TimelineEnd {
            id,
            cluster_id: last.header.cluster_id,
            moment: Moment::of(last.end_point()),
            complete_micros: last.complete_micros(),
            origin: Origin::parse(&last.state.origin),
        }))
    }

    /// Whether a cluster has written to it just now, by this machine's clock.
    pub fn is_live(&self) -> bool {
        is_recent(self.complete_micros)
    }
}

impl fmt::Display for UnreadableEnd {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let UnreadableEnd { id, error } = self;
        write!(formatter, "the last revision of timeline {id} cannot be read: {error}")
    }
}
