//! Decides whether the cluster's revision must be raised, so that a tenant's clients see none fall.

use etcd_cli::{Failure, print_error};
use etcd_console::Result;
use etcd_proto::historypb::RevisionAtRequest;
use etcd_recovery::clock_revision;

use super::keyspace::count;
use crate::past::keys::Keys;
use crate::past::reader::PastReader;

/// The revision to bump the cluster to; `None` if it has reached that of the source. It is the one that a recovery
/// would choose now, which is so high that later sources need no bump.
pub(super) async fn plan(
    reader: &PastReader,
    source_revision: i64,
    doubts: &mut Vec<String>,
) -> Result<Option<i64>> {
    let now = reader.call(RevisionAtRequest { time_micros: i64::MAX, age_micros: 0 }).await?;
    let current = now.header.unwrap_or_default().revision;
    if source_revision <= current {
        return Ok(None);
    }
    let revision = clock_revision(source_revision, now.now_micros).ok_or_else(|| {
        Failure::error(format!(
            "nothing was written: the source's revision {source_revision} is beyond the clock by which recoveries \
             choose revisions, so a later recovery of this cluster could repeat some. Check the leader's time"
        ))
    })?;
    print_error(&format!(
        "The cluster's revision {current} is below the source's, and will be bumped to {revision}.\n"
    ));
    if count(reader, Keys::with_prefix(b"")).await? > 0 {
        let doubt = "the bump makes all watchers of the cluster list again, and compacts the history of all tenants";
        doubts.push(doubt.to_owned());
    }
    Ok(Some(revision))
}
