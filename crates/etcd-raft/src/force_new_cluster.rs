//! Starts a new cluster with the data of one member, when the others are lost (`--force-new-cluster`).

use etcd_membership::MemberId;
use etcd_storage::{Log, LogOperation, Storage};
use tokio::sync::oneshot;

use crate::divergence::purge_if_diverged;
use crate::log_records::{LogEnd, encode_entry};
use crate::openraft_types::{RaftEntry, RaftPayload};
use crate::{Applied, Error, Membership, RaftMember};

/// Removes all other members from the data of a member that does not run, by an entry at the end of its log. All
/// entries of the log stay, committed or not: no other member is left that knows which are. Has no effect if the
/// member is alone already, or its log is empty.
///
/// The others must never start again: there would be two clusters with one id.
///
/// # Errors
/// The log or the state cannot be read or written.
pub async fn force_new_cluster(
    log: &Log,
    storage: &Storage,
    member: MemberId,
) -> Result<(), Error> {
    let Applied { position, membership: applied, .. } = Applied::load(storage)?;
    purge_if_diverged(log, position).await?;
    let Some(end) = LogEnd::read(log)? else { return Ok(()) };
    let latest = match end.membership {
        Some(latest) if latest.position.index > applied.position.index => latest,
        _ => applied,
    };
    let known = latest.members.get(&member).cloned().unwrap_or_default();
    if latest.members.len() == 1 && known.votes() {
        return Ok(());
    }
    let voter = RaftMember { peer_urls: known.peer_urls, ..RaftMember::default() };
    let membership = Membership { members: [(member, voter)].into(), ..Membership::default() };
    let mut log_id = end.last;
    log_id.index += 1;
    let payload = RaftPayload::Membership(membership.to_openraft());
    let record = encode_entry(&RaftEntry { log_id, payload });
    let append = LogOperation::Append { first_index: log_id.index, records: vec![record] };
    let (done, written) = oneshot::channel();
    let done = Box::new(move |result| {
        // The caller may be gone.
        let _ = done.send(result);
    });
    log.submit(vec![append], Some(done));
    written.await.map_err(|_| Error::Stopped("the raft log closed".to_owned()))??;
    for id in latest.members.keys().filter(|id| **id != member) {
        tracing::warn!(removed = %id, "removed a member to force a new cluster");
    }
    Ok(())
}
