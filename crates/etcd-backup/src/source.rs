//! The cluster that is backed up, and the search for its timeline.

use std::time::Duration;

use etcd_journal::{Journal, Relation};
use etcd_proto::backuppb::Point;
use etcd_raft::{Agreement, RaftInternals, RunningChecksum};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use crate::catalog::{Catalog, is_changes};
use crate::format::name::Sequence;
use crate::format::object::Object;
use crate::read::contradiction::is_contradicted;
use crate::{Archive, Error, TimelineId, now_micros};

const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a new uploader waits for its checksum, and for the comparison with those of the other members.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(30);
/// A lone member's own peer URL may lead nowhere, which must not keep its backup waiting.
const ORIGINAL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const ORIGINAL_RUNS: &str = "another process answers as this member at its peer URLs, so this one runs on a \
    copy of its data, and backs nothing up: restore those data as a cluster of their own";

/// What the backup must know of the process that keeps the journal.
pub(crate) trait Consensus: Send + Sync {
    /// Only the leader writes to the archive.
    fn is_leader(&self) -> bool;
    /// Whether the cluster has a leader. Without one, nothing is uploaded.
    fn has_leader(&self) -> bool {
        true
    }
    /// Whether the journal is that of a copy, which begins anew with each start.
    fn is_copy(&self) -> bool {
        false
    }
    /// Tells apart clusters with the same id.
    fn history_id(&self) -> u64;
    /// Waits until the journal has everything that any member can have uploaded.
    fn catch_up(&self) -> BoxFuture<'_, Result<(), Error>>;
    /// A recent time before which the journal has every acknowledged command.
    fn complete_micros(&self) -> BoxFuture<'_, Option<i64>> {
        let now = now_micros();
        self.catch_up().map(move |result| result.ok().map(|()| now)).boxed()
    }
    /// Takes that time from a process that keeps a copy.
    fn set_complete_micros(&self, _time: i64) {}
    /// The checksum of the state; empty if there is none.
    fn checksum(&self) -> Vec<u8> {
        Vec::new()
    }
    /// Whether the checksum of another uploader proves that it had other data.
    fn differs_from(&self, _checksum: &[u8]) -> bool {
        false
    }
    /// Fails if the state is not the cluster's: the other members outvote it, or it is a copy whose original runs. It
    /// waits only briefly for a proof.
    fn check_state(&self) -> BoxFuture<'_, Result<(), Error>> {
        std::future::ready(Ok(())).boxed()
    }
}

impl<R: Send + 'static> Consensus for RaftInternals<R> {
    fn is_leader(&self) -> bool {
        self.status().is_leader()
    }

    fn has_leader(&self) -> bool {
        self.status().leader.is_some()
    }

    fn history_id(&self) -> u64 {
        RaftInternals::history_id(self)
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), Error>> {
        let read = self.wait_for_read_index(Instant::now() + READ_INDEX_TIMEOUT);
        read.map(|read| read.map_err(|error| Error::Unavailable(error.to_string()))).boxed()
    }

    fn checksum(&self) -> Vec<u8> {
        RaftInternals::checksum(self).unwrap_or_default()
    }

    fn differs_from(&self, checksum: &[u8]) -> bool {
        RaftInternals::differs_from(self, checksum)
    }

    fn check_state(&self) -> BoxFuture<'_, Result<(), Error>> {
        let comparison = async move {
            // After an import the members hash their states first. A lone one does not.
            while RaftInternals::checksum(self).is_none() && self.members().len() > 1 {
                sleep(POLL_INTERVAL).await;
            }
            self.compare_checksums().await
        };
        Box::pin(async move {
            let is_alone = self.members().len() == 1;
            if is_alone && timeout(ORIGINAL_TIMEOUT, self.finds_original()).await == Ok(true) {
                return Err(Error::Options(ORIGINAL_RUNS.to_owned()));
            }
            match timeout(COMPARISON_TIMEOUT, comparison).await {
                Ok(Agreement::Outvoted | Agreement::Disputed) => {
                    Err(Error::Unavailable("the other members have other data".to_owned()))
                }
                _ => Ok(()),
            }
        })
    }
}

/// A process that keeps a copy of a cluster, and is no member of it.
#[derive(Default)]
pub(crate) struct Standalone {
    complete_micros: Mutex<Option<i64>>,
}

impl Consensus for Standalone {
    fn is_leader(&self) -> bool {
        true
    }

    fn is_copy(&self) -> bool {
        true
    }

    fn history_id(&self) -> u64 {
        TimelineId::HISTORY_OF_COPY
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), Error>> {
        std::future::ready(Ok(())).boxed()
    }

    fn complete_micros(&self) -> BoxFuture<'_, Option<i64>> {
        std::future::ready(self.complete_micros.lock().take()).boxed()
    }

    fn set_complete_micros(&self, time: i64) {
        *self.complete_micros.lock() = Some(time);
    }
}

/// The timeline of a state.
pub(crate) struct Found {
    /// Empty if the archive has none. It may have only the newest objects.
    pub(crate) catalog: Catalog,
    /// The last readable header.
    pub(crate) last: Option<Object>,
    /// Whether that is the last upload, and the journal has all entries after it.
    pub(crate) is_continuable: bool,
    /// If it ends before the journal begins, the timeline to begin should it be that of another cluster.
    pub(crate) next_fork: Option<TimelineId>,
}

impl Found {
    fn empty(id: TimelineId) -> Found {
        Found { catalog: Catalog::new(id), last: None, is_continuable: false, next_fork: None }
    }
}

pub(crate) struct Source {
    pub(crate) cluster_id: u64,
    pub(crate) journal: Journal,
    pub(crate) consensus: Box<dyn Consensus>,
    /// Where the next search begins, in a timeline that was too slow to list whole.
    recent: Mutex<Option<(TimelineId, Sequence)>>,
}

impl Source {
    pub(crate) fn new(cluster_id: u64, journal: Journal, consensus: Box<dyn Consensus>) -> Source {
        Source { cluster_id, journal, consensus, recent: Mutex::default() }
    }

    pub(crate) async fn find_timeline(&self, archive: &Archive) -> Result<Found, Error> {
        self.consensus.catch_up().await?;
        let owner = self.owner();
        let mut forks = archive.bucket.timelines().await?;
        forks.retain(|id| id.owner == owner);
        let mut after_gap = None;
        for id in forks.iter().rev() {
            let mut catalog = self.list_end(archive, *id).await?;
            let (mut relation, mut last) = self.relate(archive, &catalog).await?;
            if last.is_none() && !catalog.is_whole() {
                catalog = archive.bucket.list(*id).await?;
                (relation, last) = self.relate(archive, &catalog).await?;
            }
            let is_last = |it: &Object| is_changes(&it.name) && it.name.sequence == catalog.tail();
            let is_continuable = relation == Relation::Within && last.as_ref().is_some_and(is_last);
            let found = Found { catalog, last, is_continuable, next_fork: None };
            match relation {
                Relation::Within => return Ok(found),
                // An older fork was left because it had diverged.
                Relation::Before if Some(id) == forks.last() => after_gap = Some(found),
                _ => {}
            }
        }
        let fork = forks.last().map_or(1, |id| id.fork.saturating_add(1));
        let new = TimelineId { owner, fork };
        Ok(after_gap.map_or(Found::empty(new), |found| Found { next_fork: Some(new), ..found }))
    }

    /// Replaces a timeline by a new one if it is that of another cluster with the same id. Only the keys can show that
    /// where no history id tells the two apart, and the journal does not reach back to the last upload.
    pub(crate) async fn leave_if_foreign(
        &self,
        archive: &Archive,
        found: Found,
    ) -> Result<Found, Error> {
        let has_history_id =
            ![0, TimelineId::HISTORY_OF_COPY].contains(&self.consensus.history_id());
        let Some(new) = found.next_fork.filter(|_| !has_history_id) else { return Ok(found) };
        let timeline = found.catalog.timeline;
        match is_contradicted(archive, timeline, self.journal.storage()).await {
            Ok(true) => {
                tracing::warn!(%timeline, "the keys contradict this timeline of the backup, so a new one begins");
                Ok(Found::empty(new))
            }
            Err(error) if !error.is_unreadable() => Err(error),
            _ => Ok(found),
        }
    }

    /// Whether an upload proves that its member had other data than this one.
    pub(crate) async fn differs_from(&self, upload: &Object) -> Result<bool, Error> {
        let journal = self.journal.clone();
        let index = upload.end_point().index;
        let own = spawn_blocking(move || journal.checksum_digest(index)).await??;
        Ok(RunningChecksum::digests_differ(own, upload.state.checksum_digest)
            || self.consensus.differs_from(&upload.state.checksum))
    }

    /// The part of a timeline's id that names this cluster and its history.
    pub(crate) fn owner(&self) -> u64 {
        self.cluster_id ^ self.consensus.history_id()
    }

    pub(crate) async fn last_point(&self) -> Result<Point, Error> {
        let journal = self.journal.clone();
        Ok(spawn_blocking(move || journal.last_point()).await??)
    }

    async fn list_end(&self, archive: &Archive, id: TimelineId) -> Result<Catalog, Error> {
        let known = self.recent.lock().filter(|(timeline, _)| *timeline == id);
        let from = known.map(|(_, from)| from).unwrap_or_default();
        let catalog = archive.bucket.list_end(id, from).await?;
        *self.recent.lock() = (!catalog.is_whole()).then(|| (id, catalog.recent_start()));
        Ok(catalog)
    }

    /// Compares the last point of a timeline with the journal.
    async fn relate(
        &self,
        archive: &Archive,
        catalog: &Catalog,
    ) -> Result<(Relation, Option<Object>), Error> {
        let last = match archive.last_header(catalog).await {
            Ok(Some(last)) => last,
            Err(error) if !error.is_damage() => return Err(error),
            _ if catalog.objects.is_empty() => return Ok((Relation::Before, None)),
            _ => return Ok((Relation::Diverged, None)),
        };
        self.consensus.catch_up().await?;
        let journal = self.journal.clone();
        let point = last.end_point();
        Ok((spawn_blocking(move || journal.relate(point)).await??, Some(last)))
    }

    /// Whether the disk needs the room of replaced files that are still open. May block.
    pub(crate) fn needs_disk_space(&self) -> bool {
        let storage = self.journal.storage();
        let disk = || storage.internals().disk(&storage.scratch_directory("."));
        storage.internals().borrowed_bytes() > 0
            && disk().is_ok_and(|disk| disk.free < 3 * disk.low_bytes())
    }
}
