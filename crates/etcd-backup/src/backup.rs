//! The continuous backup of one member.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use etcd_journal::Journal;
use etcd_proto::historypb::{
    ArchivedRangeRequest, ArchivedRangeResponse, ChangesRequest, ChangesResponse,
};
use etcd_raft::RaftInternals;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::authentication::AuthRecorder;
use crate::backoff::Backoff;
use crate::catalog::Catalog;
use crate::format::keys::NO_KEY;
use crate::format::state::{retention_micros, retention_text};
use crate::known_timeline::{self, KnownTimeline};
use crate::read::damage::Damage;
use crate::read::time_search::{plans_for_time, state_at};
use crate::read::timeline::LISTINGS;
use crate::read::{history, range};
use crate::source::{Source, Standalone};
use crate::status::Status;
use crate::write::changes::{find_head, upload_changes};
use crate::write::context::{Context, Head, Schedule};
use crate::write::maintenance::Maintenance;
use crate::{Archive, Error, Timeline, newest, standby};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// How long a stopping member waits for its last upload.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long after it was written a compacted revision stays on the leader's disk for a failing bucket.
const LEADER_PIN_TIME: Duration = Duration::from_secs(15 * 60);
/// The same for a follower, which does not know what is uploaded, but may lead soon.
const FOLLOWER_PIN_TIME: Duration = Duration::from_secs(30);
/// A retention below this is probably a mistake, and causes a warning.
const SHORT_RETENTION: Duration = Duration::from_secs(3600);
/// Each reader of the history holds a few objects in memory.
const MAX_READERS: usize = 2;

/// Uploads a journal to an archive, and reads that archive by key. It is cheap to clone.
#[derive(Clone)]
pub struct Backup {
    pub(crate) context: Arc<Context>,
    readers: Arc<Semaphore>,
    /// The listing for the next page of a history.
    listing: Arc<Mutex<Option<Arc<Catalog>>>>,
}

impl Backup {
    /// The backup of a member. It uploads while that member leads. In the small file `timeline_file` it remembers
    /// its timeline, to notice if that is deleted. From now on that member [needs no key file](Archive::needs_key_file)
    /// that it lacks. Blocks.
    pub fn of_member<R: Send + 'static>(
        archive: Archive,
        schedule: Schedule,
        cluster_id: u64,
        journal: Journal,
        raft: RaftInternals<R>,
        timeline_file: PathBuf,
    ) -> Backup {
        if archive.needs_key_file(&timeline_file)
            && let Err(error) = known_timeline::note_bucket(&timeline_file, archive.bucket.id)
        {
            tracing::warn!(path = %timeline_file.display(), %error, "cannot note the bucket of the backup");
        }
        let source = Source::new(cluster_id, journal, Box::new(raft));
        Backup::new(archive, schedule, source, Some(KnownTimeline::load(timeline_file)))
    }

    /// The backup of a copy that this process keeps of a cluster.
    pub fn of_copy(
        archive: Archive,
        schedule: Schedule,
        cluster_id: u64,
        journal: Journal,
    ) -> Backup {
        let consensus = Box::new(Standalone::default());
        Backup::new(archive, schedule, Source::new(cluster_id, journal, consensus), None)
    }

    fn new(
        archive: Archive,
        schedule: Schedule,
        source: Source,
        known_timeline: Option<KnownTimeline>,
    ) -> Backup {
        let status = Arc::new(Status::new(schedule.interval));
        let context = Context {
            auth: AuthRecorder::default(),
            archive,
            source,
            schedule,
            status,
            known_timeline,
            upload_now: Notify::new(),
            is_stopping: false.into(),
            has_origin_grown: false.into(),
        };
        let retention = schedule.retention;
        if !retention.is_zero() && retention < SHORT_RETENTION {
            tracing::warn!(
                ?retention,
                "--backup-retention is very short: m is minutes, M is months"
            );
        }
        Backup {
            context: Arc::new(context),
            readers: Arc::new(Semaphore::new(MAX_READERS)),
            listing: Arc::default(),
        }
    }

    /// Adds the metrics of the backup.
    pub fn register(&self, registry: &Registry) {
        let Context { archive, schedule, status, .. } = &*self.context;
        let key = match archive.keys.current_id() {
            0 if archive.has_key_file => NO_KEY.to_owned(),
            id => format!("{id:016x}"),
        };
        let settings = [
            ("url_hash", format!("{:08x}", archive.bucket.id)),
            ("key", key),
            ("retention", retention_text(retention_micros(schedule.retention))),
        ];
        status.register(registry, settings);
    }

    /// Tells the backup [of a copy](Backup::of_copy) that its journal has all changes from before this
    /// Unix time. Without that, the archive is known to be complete only up to its last change.
    pub fn confirm_copy(&self, time_micros: i64) {
        self.context.source.consensus.set_complete_micros(time_micros);
    }

    /// The last revision that this process has made restorable; zero if there is none.
    pub fn restorable_revision(&self) -> i64 {
        self.context.status.revision.get()
    }

    /// Runs until it is dropped. Every failure is logged, counted and tried again.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Context { source, status, .. } = &*self.context;
            let uploading = async {
                loop {
                    tokio::select! {
                        _ = standby::run(&self.context) => {}
                        () = until(|| source.consensus.is_leader()) => {}
                    }
                    status.set_uploader(true);
                    tokio::select! {
                        () = self.upload() => {}
                        () = until(|| !source.consensus.is_leader()) => {}
                    }
                    status.set_uploader(false);
                    if source
                        .last_point()
                        .await
                        .is_ok_and(|it| it.revision <= status.revision.get())
                    {
                        status.clear_lag();
                    }
                }
            };
            tokio::select! {
                () = uploading => {}
                () = self.monitor() => {}
            }
        })
    }

    /// Exports the archive's last revision as a metric while the member has no leader.
    /// `etcdctl doctor` compares it with the surviving members. Runs until it is dropped, and needs
    /// no quorum.
    pub fn report_newest(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Context { archive, source, status, .. } = &*self.context;
            newest::watch(archive, source, status).await;
        })
    }

    /// Waits a few seconds at most until all changes so far are restorable. Returns whether they are,
    /// or another member is the one to upload them.
    pub fn flush(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Context { source, status, is_stopping, upload_now, .. } = &*self.context;
            is_stopping.store(true, Ordering::Relaxed);
            let now = Instant::now();
            upload_now.notify_one();
            let is_done = || match status.is_uploader() {
                true => status.restorable_until() >= Some(now) && self.restorable_revision() > 0,
                false => !source.consensus.is_leader(),
            };
            timeout(FLUSH_TIMEOUT, until(is_done)).await.is_ok()
        })
    }

    /// Reads about `max_bytes` of the archived changes of a range. The last revision must be set.
    ///
    /// # Errors
    /// The archive cannot be read, or the cluster has no quorum.
    pub fn history<'a>(
        &'a self,
        request: &'a ChangesRequest,
        max_bytes: usize,
    ) -> BoxFuture<'a, Result<ChangesResponse, Error>> {
        Box::pin(async move {
            let archive = &self.context.archive;
            let mut listings = 0;
            let _permit = self.readers.acquire().await;
            let mut earlier = self.listing.lock().clone();
            loop {
                let catalog = if let Some(catalog) = earlier.take() {
                    catalog
                } else {
                    listings += 1;
                    Arc::new(self.catalog().await?)
                };
                match history::page(archive, &catalog, request, max_bytes).await {
                    // Objects never change, so an old listing can only be wrong about what is absent.
                    Ok(ChangesResponse { gap: Some(_), .. }) | Err(_) if listings == 0 => {}
                    Err(Error::Missing(_)) if listings < LISTINGS => {}
                    page => {
                        let has_next = page.as_ref().is_ok_and(|page| page.next_revision != 0);
                        *self.listing.lock() = has_next.then_some(catalog);
                        return page;
                    }
                }
            }
        })
    }

    /// The revision at a Unix time; `None` if the archive does not know it.
    ///
    /// # Errors
    /// `UnclearTime`, or as [`Backup::history`].
    pub fn revision_at(&self, time_micros: i64) -> BoxFuture<'_, Result<Option<i64>, Error>> {
        Box::pin(async move {
            let _permit = self.readers.acquire().await;
            let mut listings = 1;
            loop {
                match self.find_revision(time_micros).await {
                    Err(Error::Missing(_)) if listings < LISTINGS => listings += 1,
                    revision => return revision,
                }
            }
        })
    }

    async fn find_revision(&self, time: i64) -> Result<Option<i64>, Error> {
        let (archive, last) = (&self.context.archive, self.context.source.last_point().await?);
        let timeline = [self.timeline().await?];
        let plan = match plans_for_time(archive, &timeline, time).await {
            Err(Error::NotRestorable(_)) => return timeline[0].check_intact().map(|()| None),
            Ok((_, Some(found))) => return Ok(Some(found.revision)),
            plans => plans?.0[0],
        };
        if plan.span.complete_micros < time && plan.span.end.revision < last.revision {
            return Ok(None);
        }
        Ok(Some(state_at(archive, plan, time).await?.revision))
    }

    /// Reads about `max_bytes` of a range at a revision; `None` if the archive is intact, but lacks it.
    ///
    /// # Errors
    /// As [`Backup::history`].
    pub fn range_at<'a>(
        &'a self,
        request: &'a ArchivedRangeRequest,
        max_bytes: usize,
    ) -> BoxFuture<'a, Result<Option<ArchivedRangeResponse>, Error>> {
        Box::pin(async move {
            let (archive, mut listings) = (&self.context.archive, 1);
            let _permit = self.readers.acquire().await;
            loop {
                match range::page(archive, &self.timeline().await?, request, max_bytes).await {
                    Err(Error::Missing(_)) if listings < LISTINGS => listings += 1,
                    page => return page,
                }
            }
        })
    }

    async fn timeline(&self) -> Result<Timeline, Error> {
        let Context { archive, source, .. } = &*self.context;
        let id = source.find_timeline(archive).await?.catalog.timeline;
        Timeline::load(archive, id, &Damage::new()).await
    }

    async fn catalog(&self) -> Result<Catalog, Error> {
        let Context { archive, source, .. } = &*self.context;
        let catalog = source.find_timeline(archive).await?.catalog;
        if catalog.is_whole() { Ok(catalog) } else { archive.bucket.list(catalog.timeline).await }
    }

    async fn upload(&self) {
        let (context, mut backoff) = (&self.context, Backoff::up_to(MAX_BACKOFF));
        loop {
            let error = match find_head(context).await {
                Ok((head, catalog)) => self.upload_after(head, catalog).await,
                Err(error) => error,
            };
            context.status.set_has_base(false);
            context.status.failed(&error);
            backoff.wait().await;
        }
    }

    async fn upload_after(&self, first: Head, catalog: Catalog) -> Error {
        let Context { archive, source, status, .. } = &*self.context;
        let is_new = catalog.objects.is_empty();
        let own = catalog.timeline;
        let comparing = async {
            if is_new {
                newest::warn_of_longer_timeline(archive, source, status, own, first.point()).await;
            }
            std::future::pending().await
        };
        let head = watch::Sender::new(first);
        tokio::select! {
            Err(error) = upload_changes(&self.context, &head) => error,
            error = Maintenance::new(&self.context, &head, catalog).run() => error,
            never = comparing => never,
        }
    }

    /// Logs a lag, and bounds how long compacted revisions wait on the disk for their upload.
    async fn monitor(&self) {
        let mut revisions = VecDeque::new();
        loop {
            sleep(Duration::from_secs(1)).await;
            self.context.status.log_lag();
            let context = Arc::clone(&self.context);
            let releasing = spawn_blocking(move || {
                release_old_revisions(&context, &mut revisions);
                revisions
            });
            revisions = releasing.await.unwrap_or_default();
        }
    }
}

/// `revisions` has the revision at each earlier call that is not released yet. Blocks.
fn release_old_revisions(context: &Context, revisions: &mut VecDeque<(Instant, i64)>) {
    let Context { source, schedule, .. } = context;
    let pin_time = match source.consensus.is_leader() {
        _ if source.needs_disk_space() => Duration::ZERO,
        true => LEADER_PIN_TIME + schedule.interval,
        false => FOLLOWER_PIN_TIME + schedule.interval,
    };
    while let Some((_, revision)) = revisions.pop_front_if(|(at, _)| at.elapsed() >= pin_time) {
        source.journal.release(revision);
    }
    revisions.extend(source.journal.last_point().map(|point| (Instant::now(), point.revision)));
}

async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(POLL_INTERVAL).await;
    }
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Backup").field("status", &self.context.status).finish()
    }
}
