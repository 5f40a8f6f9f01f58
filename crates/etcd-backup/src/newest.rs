//! Tells an operator if the archive has more than this member, as after the loss of the other members.

use std::time::{Duration, Instant};

use etcd_proto::backuppb::Point;
use etcd_recovery::has_later_writes;
use tokio::time::sleep;

use crate::read::damage::Damage;
use crate::source::Source;
use crate::status::Status;
use crate::{Archive, Error, Moment, Timeline, TimelineId, now_micros};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A shorter time without a leader is an ordinary election.
const ELECTION_TIME: Duration = Duration::from_secs(2);
/// The time between two readings of the archive. The other members may still be writing it.
const READ_INTERVAL: Duration = Duration::from_secs(30);

/// Keeps the archive's last revision in its metric while there is no leader.
pub(crate) async fn watch(archive: &Archive, source: &Source, status: &Status) {
    let mut read_at = Instant::now() + ELECTION_TIME;
    loop {
        sleep(POLL_INTERVAL).await;
        if source.consensus.has_leader() {
            status.newest_revision.set(0);
            read_at = Instant::now() + ELECTION_TIME;
        } else if Instant::now() >= read_at {
            // After a failure the revision is unknown, and doctor says that the backup may have more.
            let ends = ends(archive, source, |id| id.owner == source.owner()).await;
            let newest = ends.into_iter().flatten().max_by_key(|(_, end)| end.revision);
            status.newest_revision.set(newest.map_or(0, |(_, end)| end.revision));
            read_at = Instant::now() + READ_INTERVAL;
        }
    }
}

/// Reports if a timeline of this cluster has later revisions than the member that begins a new one. That follows
/// `--force-new-cluster` on a member that was behind, or the loss of all disks.
pub(crate) async fn warn_of_longer_timeline(
    archive: &Archive,
    source: &Source,
    status: &Status,
    own: TimelineId,
    Point { index, revision, .. }: Point,
) {
    let ends = ends(archive, source, |id| *id != own).await.into_iter().flatten();
    let later =
        ends.filter(|(_, end)| has_later_writes((end.index, end.revision), (index, revision)));
    if let Some((timeline, end)) = later.max_by_key(|(_, end)| end.revision) {
        status.longer_timeline_found.set(now_micros() / 1_000_000);
        tracing::error!(
            revision,
            backup_revision = end.revision,
            %timeline,
            "the backup has writes that this cluster lacks; restore that timeline if they are wanted"
        );
    }
}

/// The ends of those timelines of this cluster that are `wanted`.
async fn ends(
    archive: &Archive,
    source: &Source,
    wanted: impl Fn(&TimelineId) -> bool,
) -> Result<Vec<(TimelineId, Moment)>, Error> {
    let mut ends = Vec::new();
    for id in archive.bucket.timelines().await? {
        if wanted(&id) {
            let timeline = Timeline::load(archive, id, &Damage::new()).await?;
            let end = timeline.end().filter(|_| timeline.cluster_id == source.cluster_id);
            ends.extend(end.map(|end| (id, end)));
        }
    }
    Ok(ends)
}
