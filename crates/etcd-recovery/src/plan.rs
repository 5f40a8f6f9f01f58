//! The one decision of a recovery.

use crate::clock::{MAX_SHORT_REVISION, short_revision, year};
use crate::{
    DataCopy, NewCluster, Options, Refusal, Situation, Survivor, Task, access, clock_revision,
};

/// Leaves a recovered cluster half of all revisions.
const MAX_REVISION: i64 = i64::MAX / 2;
/// What release 0.2.0 adds to a snapshot's revision if it gets a token and no bump.
const OLD_DEFAULT_BUMP: u64 = 1_000_000_000;
/// A cluster that runs confirms its timeline every minute.
const LIVE_MICROS: u64 = 90_000_000;
const DAY_MICROS: i64 = 24 * 3600 * 1_000_000;

/// What a recovery writes.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The state that is recovered.
    pub source: DataCopy,
    /// What is added to its revision. Unless that is zero, the result is marked as compacted, and leases get new ids.
    pub bump: u64,
    /// The options with every choice fixed: the state, the users, the bump, the members and the token.
    pub options: Options,
    /// What the operator must know, one sentence each.
    pub warnings: Vec<String>,
}

impl Plan {
    /// The revision of the recovered data.
    pub fn revision(&self) -> i64 {
        self.source.revision.saturating_add_unsigned(self.bump)
    }
}

/// Decides how `source` is recovered.
///
/// # Errors
/// The result could repeat revisions, open access, or differ from that of the other hosts.
pub fn plan(source: DataCopy, situation: &Situation) -> Result<Plan, Refusal> {
    let Situation { task, options: given, .. } = situation;
    let mut plan = Plan { source, bump: 0, options: given.clone(), warnings: Vec::new() };
    let mut has_other_hosts = matches!(task, Task::RestoreOne);
    match task {
        Task::Force(Survivor::Alone) => return check_alone(&plan.source, situation).map(|()| plan),
        Task::RestoreInPlace(host) => {
            let cluster = NewCluster::choose(host, situation)?;
            has_other_hosts = cluster.members.len() > 1 && given.token.is_some();
            plan.warnings.extend(host.left_out().filter(|_| given.initial_cluster.is_none()));
            plan.options.token = Some(cluster.token);
            plan.options.initial_cluster = Some(cluster.list);
        }
        _ => {}
    }
    fix_state(&plan.source, &mut plan.options)?;
    plan.warnings.extend(access::check(&plan.source, situation)?);
    if has_other_hosts && matches!(task, Task::RestoreInPlace(_)) && given.bump.is_none() {
        return Err(without_bump(plan));
    }
    plan.bump = given.bump.map_or_else(|| choose_bump(&plan.source, situation), Ok)?;
    plan.options.bump = Some(plan.bump);
    if !has_other_hosts {
        plan.warnings.extend(check_bump(&plan, highest_known(situation))?);
        return Ok(plan);
    }
    if given.bump.is_none() {
        return Err(Refusal::NeedsCommonBump(Box::new(plan.options)));
    }
    plan.warnings.extend(check_bump(&plan, highest(&situation.earlier))?);
    check_first_use(&plan, situation).map(|()| plan)
}

/// Offers no bump by the clock, since each host would print another one for the same token.
fn without_bump(Plan { source, options, .. }: Plan) -> Refusal {
    if source.timeline.is_some() {
        // Release 0.2.0 refuses this too, so it has restored no host.
        return Refusal::NeedsNewRestore("all members need the same --bump-revision".to_owned());
    }
    Refusal::TokenWithoutBump(Box::new(Options { bump: Some(OLD_DEFAULT_BUMP), ..options }))
}

/// Makes the options name exactly this state and its users.
fn fix_state(source: &DataCopy, options: &mut Options) -> Result<(), Refusal> {
    let DataCopy { name, revision, users_index, .. } = source;
    if source.timeline.is_some() {
        options.timeline.clone_from(&source.timeline);
        // An age is another time on each host, and a revision leaves out later changes of leases, users and roles. But a
        // requested revision stays, because it may lie in the middle of an entry.
        options.to_time = None;
        options.to_index = source.index.filter(|_| options.to_revision.is_none());
        let has_later_users = options.users_index.is_some() || !options.wants_old_users;
        options.users_index = has_later_users.then_some(*users_index);
        return Ok(());
    }
    if let Some(wanted) = options.to_revision.replace(*revision).filter(|it| it != revision) {
        return Err(Refusal::Unsafe(format!(
            "{name} has revision {revision}, not {wanted}, so nothing was changed: copy the file \
             that the first host has restored. The choice of another revision is for a backup"
        )));
    }
    if options.users_index.replace(*users_index).is_some_and(|it| it != *users_index) {
        return Err(Refusal::Unsafe(format!(
            "{name} may have other users or leases than the first host's snapshot, so nothing was \
             changed: copy the file that the first host has restored"
        )));
    }
    Ok(())
}

/// Goes by the clock, unless no write can be lost.
fn choose_bump(source: &DataCopy, situation: &Situation) -> Result<u64, Refusal> {
    let highest = highest_known(situation).max(source.revision);
    if matches!(situation.task, Task::Force(Survivor::InEachQuorum)) && highest == source.revision {
        return Ok(0);
    }
    let now = situation.now_micros;
    let revision = clock_revision(highest, now).ok_or_else(|| no_revision(source, highest, now))?;
    let bump = revision.abs_diff(source.revision);
    // The revision of a lost recovery may be unknown, and a clock that is behind would stay below it.
    let days_behind = source.written_micros.map_or(0, |it| it.saturating_sub(now) / DAY_MICROS);
    if days_behind > 0 {
        return Err(Refusal::Unsafe(format!(
            "the last write of this copy is ahead of this host's clock by over {} hours, so a bump by \
             the clock could lower the revision. Nothing was changed\nIf the clock is wrong, correct \
             it. If the cluster's clock was wrong, give --bump-revision={bump}",
            days_behind * 24
        )));
    }
    if let Some(reason) = situation.unreadable.first().filter(|_| revision <= MAX_SHORT_REVISION) {
        return Err(Refusal::Unsafe(format!(
            "{reason}\nThe restored cluster must begin above every revision that clients have seen, so \
             nothing was changed\nIf those had at most 14 digits, give --bump-revision={bump}. If they \
             had more, as after some restores by release 0.2.0, give --bump-revision={}",
            now.abs_diff(source.revision)
        )));
    }
    Ok(bump)
}

/// Says why the clock gives no revision above the `highest` known one.
fn no_revision(source: &DataCopy, highest: i64, now_micros: i64) -> Refusal {
    let reason = match short_revision(now_micros) {
        Some(_) => format!(
            "revision {highest} is ahead of this host's clock, so a bump by the clock could repeat revisions"
        ),
        None => format!(
            "this host's clock shows the year {}, and a bump by the clock needs one from 2026 to 2057",
            year(now_micros)
        ),
    };
    let least = match highest.abs_diff(source.revision) {
        0 => "more than".to_owned(),
        known => format!("more than {known}: add"),
    };
    Refusal::Unsafe(format!(
        "{reason}. Nothing was changed\nIf the clock is wrong, correct it. Otherwise give \
         --bump-revision with {least} all the writes and bumps that clients may have seen since"
    ))
}

/// A client that resumes a watch at a revision that is used again misses changes, and gets no error. `used` is the
/// highest one that clients may have seen.
fn check_bump(plan: &Plan, used: i64) -> Result<Option<String>, Refusal> {
    let new = plan.revision();
    if new >= MAX_REVISION {
        return Err(Refusal::Options("--bump-revision is too large".to_owned()));
    }
    match plan.bump {
        // That asks for the old revisions, which etcd's restore gives too.
        0 => Ok((new < used).then(|| served(used, new) + ": restart all clients that watch")),
        _ if new <= used => Err(Refusal::RevisionUsed(served(used, new))),
        _ => Ok(None),
    }
}

/// Refuses the command of a restore on several hosts if an earlier use of it has written to the backup. The hosts that
/// this use has restored first write there too, so nothing counts that a running cluster may have written.
fn check_first_use(plan: &Plan, situation: &Situation) -> Result<(), Refusal> {
    if plan.bump == 0 || situation.has_running_peer {
        return Ok(());
    }
    let has_ended = |copy: &&DataCopy| {
        copy.written_micros.is_some_and(|it| it.abs_diff(situation.now_micros) > LIVE_MICROS)
    };
    let ended = situation.timelines.iter().chain(&situation.others).filter(has_ended);
    let used = ended.map(|copy| copy.revision).max().unwrap_or_default();
    match plan.revision() <= used {
        true => Err(Refusal::RestoreUsed(served(used, plan.revision()))),
        false => Ok(()),
    }
}

fn served(used: i64, new: i64) -> String {
    format!("the cluster has served up to revision {used}, and would go on from {new}")
}

/// A member that is alone stays as it is. That is wrong if it runs on an earlier copy of its disk.
fn check_alone(source: &DataCopy, situation: &Situation) -> Result<(), Refusal> {
    let used = highest_known(situation);
    if used <= source.revision {
        return Ok(());
    }
    Err(Refusal::NeedsRestore(format!(
        "this member is alone already, but ends at revision {}, and clients may have seen revision {used}",
        source.revision
    )))
}

fn highest_known(Situation { earlier, timelines, others, .. }: &Situation) -> i64 {
    highest(earlier).max(highest(timelines)).max(highest(others))
}

fn highest(copies: &[DataCopy]) -> i64 {
    copies.iter().map(|copy| copy.revision).max().unwrap_or_default()
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
