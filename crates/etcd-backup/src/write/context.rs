//! What all steps of the uploader use.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use etcd_proto::backuppb::{ChainEnd, Header, Point};
use tokio::sync::Notify;

use crate::authentication::AuthRecorder;
use crate::backoff::Backoff;
use crate::catalog::Catalog;
use crate::format::builder::{ObjectBuilder, Sealed};
use crate::format::name::{Name, Sequence};
use crate::format::object::Object;
use crate::known_timeline::KnownTimeline;
use crate::source::Source;
use crate::status::Status;
use crate::{Archive, Error, TimelineId};

/// How often an archive is written, and how long it is kept.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Schedule {
    /// The time between two uploads of changes.
    pub interval: Duration,
    /// How far back a restore must be able to go. With zero nothing expires.
    pub retention: Duration,
    /// If the archive has recorded this retention, a shorter one replaces it at once, not after a day.
    pub replaced_retention: Option<Duration>,
}

impl Schedule {
    /// A schedule with these durations.
    pub fn new(interval: Duration, retention: Duration) -> Schedule {
        Schedule { interval, retention, replaced_retention: None }
    }
}

pub(crate) struct Context {
    pub(crate) archive: Archive,
    pub(crate) source: Source,
    pub(crate) schedule: Schedule,
    pub(crate) status: Arc<Status>,
    /// `None` for a copy, which keeps no file between its starts.
    pub(crate) known_timeline: Option<KnownTimeline>,
    /// Ends the pause between two uploads.
    pub(crate) upload_now: Notify,
    /// Asks for a last heartbeat.
    pub(crate) is_stopping: AtomicBool,
    /// Whether the timeline that this cluster was restored from has been seen to grow.
    pub(crate) has_origin_grown: AtomicBool,
    pub(crate) auth: AuthRecorder,
}

/// The last upload of a timeline.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Head {
    pub(crate) name: Name,
    pub(crate) end: ChainEnd,
    /// The time that it has confirmed, if it had no records; otherwise zero.
    pub(crate) confirmed_micros: i64,
    /// This leader's first upload to the chain of an earlier one, unless the bucket has shown that a late upload of that
    /// one cannot replace it.
    pub(crate) contested: Option<Sequence>,
}

impl Head {
    pub(crate) fn new(name: Name, end: ChainEnd) -> Head {
        Head { name, end, confirmed_micros: 0, contested: None }
    }

    pub(crate) fn point(&self) -> Point {
        self.end.point.unwrap_or_default()
    }
}

impl Context {
    /// Adopts the timeline that was found for this state, and reports what it has lost.
    pub(crate) async fn adopt(&self, catalog: &Catalog, last: Option<&Object>) {
        let (place, is_empty) =
            ((self.archive.bucket.id, catalog.timeline), catalog.objects.is_empty());
        if self.known_timeline.as_ref().is_some_and(|known| known.is_gone(place, is_empty)) {
            self.status.report_loss();
        }
        self.status.adopt(catalog, last);
        if !is_empty {
            self.note_timeline(catalog.timeline).await;
        }
    }

    /// Notes a timeline that has an object.
    pub(crate) async fn note_timeline(&self, timeline: TimelineId) {
        if let Some(known) = &self.known_timeline {
            known.note((self.archive.bucket.id, timeline)).await;
        }
    }

    pub(crate) fn seal(
        &self,
        builder: ObjectBuilder,
        name: Name,
        chain: Option<(ChainEnd, ChainEnd)>,
    ) -> Sealed {
        let ((start, end), cluster_id) = (chain.unzip(), self.source.cluster_id);
        let header = Header { cluster_id, start, end, ..Header::default() };
        builder.seal(name, header, &self.archive.keys)
    }

    /// Creates an object in up to `attempts` attempts.
    pub(crate) async fn upload(&self, object: &Sealed, attempts: usize) -> Result<(), Error> {
        let (mut backoff, mut left) = (Backoff::up_to(Duration::from_secs(5)), attempts);
        while let Err(error) = self.archive.create(object).await {
            left -= 1;
            if left == 0 || matches!(error, Error::Conflict) {
                return Err(error);
            }
            self.status.failed(&error);
            backoff.wait().await;
        }
        self.status.uploaded_bytes.inc_by(object.chunks.iter().map(|it| it.len() as u64).sum());
        Ok(())
    }
}
