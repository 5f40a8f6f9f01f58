//! Starts a new cluster with the data of one member, when the others are lost (`--force-new-cluster`).

use etcd_membership::MemberId;
use etcd_storage::{Log, Storage};

use crate::log::divergence::purge_if_diverged;
use crate::log::records::{
    LogEnd, committed_operation, membership_operation, purge_operations, vote_operations, write,
};
use crate::log::status_record::StatusRecord;
use crate::recovery::history::{History, Origin, first_term};
use crate::recovery::member_status::MemberStatus;
use crate::types::openraft_types::Vote;
use crate::{Applied, Error, HardState, Membership, Position, RaftMember};

/// Removes all other members from the data of a member that does not run, by an entry at the end of its log. All
/// entries of the log stay, committed or not: no other member is left that knows which are. Has no effect if the
/// member is alone already, or its log is empty.
///
/// The member begins a new history. It tells the others that they were removed when they reach it; until then they
/// may go on as a second cluster with the same id.
///
/// # Errors
/// The log or the state cannot be read or written, or the member has applied its own removal.
pub async fn force_new_cluster(
    log: &Log,
    storage: &Storage,
    member: MemberId,
) -> Result<(), Error> {
    force_new_cluster_at(log, storage, member, 0).await
}

/// As [`force_new_cluster`], and skips to the [`first_term`] of this Unix time: the lost members may have had later
/// terms than this one.
///
/// # Errors
/// As [`force_new_cluster`].
pub async fn force_new_cluster_at(
    log: &Log,
    storage: &Storage,
    member: MemberId,
    now_micros: i64,
) -> Result<(), Error> {
    force(log, storage, member, now_micros, IfAlone::Stay).await
}

/// As [`force_new_cluster_at`], but a member that is alone begins a new history too. A caller needs that before it
/// changes the state outside of the log.
///
/// # Errors
/// As [`force_new_cluster`].
pub async fn force_new_history(
    log: &Log,
    storage: &Storage,
    member: MemberId,
    now_micros: i64,
) -> Result<(), Error> {
    force(log, storage, member, now_micros, IfAlone::BeginHistory).await
}

/// What a member does that has no others to remove.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfAlone {
    Stay,
    BeginHistory,
}

async fn force(
    log: &Log,
    storage: &Storage,
    member: MemberId,
    now_micros: i64,
    if_alone: IfAlone,
) -> Result<(), Error> {
    let Applied { position, membership: applied, .. } = Applied::load(storage)?;
    purge_if_diverged(log, position).await?;
    let Some(end) = LogEnd::read(log)? else { return Ok(()) };
    let StatusRecord { status, history } = StatusRecord::load(log)?;
    let own = applied.members.get(&member).cloned();
    if status == MemberStatus::Removed && own.is_none() {
        let reason = "this member has applied its own removal; force a new cluster on another one";
        return Err(Error::Stopped(reason.to_owned()));
    }
    let latest = match end.membership {
        Some(latest) if latest.position.index > applied.position.index => latest,
        _ => applied,
    };
    let known = latest.members.get(&member).cloned().or(own).unwrap_or_default();

    let is_alone = latest.members.keys().eq([&member]) && known.votes() && status.may_campaign();
    if is_alone && if_alone == IfAlone::Stay {
        return Ok(());
    }
    let voter = RaftMember { peer_urls: known.peer_urls, ..RaftMember::default() };
    // The entry is committed from the start, so no leader of the others can replace it.
    let last = Position::of(Some(end.last));
    let term = HardState::load(log)?.term.max(last.term).max(first_term(now_micros)) + 1;
    let position = Position { term, index: last.index + 1 };
    let history = history.following(History::of(Origin::Bootstrap));
    let history = History { fork: rand::random_range(1..=u64::MAX), is_mixed: false, ..history };
    let mut operations = vote_operations(&Vote::new(term, member.0));
    operations.extend([
        StatusRecord { status: MemberStatus::Active, history }.save(),
        membership_operation(&Membership { position, members: [(member, voter)].into() }),
        committed_operation(position.log_id()),
    ]);
    write(log, operations).await?;
    for id in latest.members.keys().filter(|id| **id != member) {
        tracing::warn!(removed = %id, "removed a member to force a new cluster");
    }
    Ok(())
}

/// Whether each quorum has included this member, so that [`force_new_cluster`] loses no committed entry. That holds for
/// one of at most two voters. A member that awaits its vote counts too, since it may have got that without this one.
///
/// # Errors
/// The log or the state cannot be read.
pub fn was_in_each_quorum(log: &Log, storage: &Storage, member: MemberId) -> Result<bool, Error> {
    let applied = Applied::load(storage)?.membership;
    let latest = LogEnd::read(log)?.and_then(|end| end.membership);
    let latest = latest.filter(|it| it.position.index > applied.position.index);
    // The others may never have got the latest membership.
    let mut possible =
        [Some(applied), latest].into_iter().flatten().filter(|it| !it.members.is_empty());
    let needs_member = |membership: Membership| {
        let voters = membership.members.values().filter(|it| it.votes() || it.awaits_vote);
        voters.count() <= 2 && membership.voters().any(|id| id == member)
    };
    Ok(StatusRecord::load(log)?.status.may_campaign() && possible.all(needs_member))
}

/// Purges the entries that a flushed state has applied. Call it after you have changed that state outside of the log:
/// new members then get a snapshot, since the entries would lead them to another state.
///
/// # Errors
/// The state cannot be read, or the log cannot be written.
pub async fn purge_applied(log: &Log, storage: &Storage) -> Result<(), Error> {
    match Applied::load(storage)?.position.log_id() {
        Some(last) => write(log, purge_operations(last).into()).await,
        None => Ok(()),
    }
}
