//! The cluster that is backed up, and the search for its timeline.

use std::time::Duration;

use etcd_journal::{Journal, Relation};
use etcd_proto::backuppb::ChainEnd;
use etcd_raft::Raft;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::archive::Extent;
use crate::catalog::{Catalog, is_changes};
use crate::{Archive, Error, TimelineId};

const READ_INDEX_TIMEOUT: Duration = Duration::from_secs(5);
/// How many damaged objects at the end of a timeline are skipped in search of its last point.
const MAX_DAMAGED_HEADS: usize = 16;

/// What the backup must know of the process that keeps the journal.
pub(crate) trait Consensus: Send + Sync {
    /// Only the leader writes to the archive.
    fn is_leader(&self) -> bool;
    /// Tells apart clusters with the same id.
    fn history_id(&self) -> u64;
    /// Waits until the journal has everything that any member can have uploaded.
    fn catch_up(&self) -> BoxFuture<'_, Result<(), Error>>;
}

impl<R: Send + 'static> Consensus for Raft<R> {
    fn is_leader(&self) -> bool {
        self.status().is_leader()
    }

    fn history_id(&self) -> u64 {
        Raft::history_id(self)
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), Error>> {
        let read = self.wait_for_read_index(Instant::now() + READ_INDEX_TIMEOUT);
        read.map(|read| read.map_err(|error| Error::Unavailable(error.to_string()))).boxed()
    }
}

/// A process that keeps a copy of a cluster, and is no member of it.
pub(crate) struct Standalone;

impl Consensus for Standalone {
    fn is_leader(&self) -> bool {
        true
    }

    fn history_id(&self) -> u64 {
        u64::MAX
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), Error>> {
        std::future::ready(Ok(())).boxed()
    }
}

pub(crate) struct Source {
    pub(crate) cluster_id: u64,
    pub(crate) journal: Journal,
    pub(crate) consensus: Box<dyn Consensus>,
}

impl Source {
    /// Returns the timeline of this state, which is empty if the archive has none. Also returns the end
    /// of its last chain if the journal can continue that.
    pub(crate) async fn find_timeline(
        &self,
        archive: &Archive,
    ) -> Result<(Catalog, Option<ChainEnd>), Error> {
        self.consensus.catch_up().await?;
        let owner = self.cluster_id ^ self.consensus.history_id();
        let mut forks = archive.bucket.timelines().await?;
        forks.retain(|id| id.owner == owner);
        let mut after_gap = None;
        for id in forks.iter().rev() {
            let catalog = archive.bucket.list(*id).await?;
            match self.relate(archive, &catalog).await? {
                (Relation::Within, end) => return Ok((catalog, end)),
                // An older fork was left because it had diverged.
                (Relation::Before, _) if Some(id) == forks.last() => after_gap = Some(catalog),
                _ => {}
            }
        }
        let fork = forks.last().map_or(1, |id| id.fork.saturating_add(1));
        Ok((after_gap.unwrap_or_else(|| Catalog::new(TimelineId { owner, fork })), None))
    }

    /// Compares the last point of a timeline with the journal.
    async fn relate(
        &self,
        archive: &Archive,
        catalog: &Catalog,
    ) -> Result<(Relation, Option<ChainEnd>), Error> {
        let names = [catalog.bases(), catalog.changes()].concat();
        for name in names.into_iter().rev().take(MAX_DAMAGED_HEADS) {
            let head = match archive.fetch(name, Extent::Header).await {
                Err(error) if error.is_damage() => continue,
                head => head?,
            };
            self.consensus.catch_up().await?;
            let (journal, point) = (self.journal.clone(), head.end_point());
            let relation = spawn_blocking(move || journal.relate(point)).await??;
            let is_last = is_changes(&name) && name.sequence == catalog.tail();
            let is_usable = match head.authenticate(&archive.keys) {
                // A member that lacks the flag must not put the state there in clear.
                Err(error @ Error::WrongKey(_)) if archive.keys.current_id() == 0 => {
                    return Err(error);
                }
                Err(error) => {
                    tracing::error!(%error, "cannot continue the backup; give all members the same keys");
                    false
                }
                Ok(_) => is_last,
            };
            return Ok((relation, is_usable.then(|| head.end())));
        }
        Ok((if catalog.objects.is_empty() { Relation::Before } else { Relation::Diverged }, None))
    }

    /// Whether the disk needs the room of replaced files that are still open. May block.
    pub(crate) fn needs_disk_space(&self) -> bool {
        let storage = self.journal.storage();
        let disk = || storage.disk(&storage.scratch_directory("."));
        storage.borrowed_bytes() > 0 && disk().is_ok_and(|disk| disk.free < 3 * disk.low_bytes())
    }
}
