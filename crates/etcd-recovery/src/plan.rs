//! The one decision of a recovery.

use crate::{
    DataCopy, NewCluster, Options, Refusal, Situation, Survivor, Task, access, clock_revision,
};

/// Leaves a recovered cluster half of all revisions.
const MAX_REVISION: i64 = i64::MAX / 2;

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
    plan.bump = given.bump.map_or_else(|| choose_bump(&plan.source, situation), Ok)?;
    plan.options.bump = Some(plan.bump);
    plan.warnings.extend(check_bump(&plan, situation)?);
    match has_other_hosts && given.bump.is_none() {
        true => Err(Refusal::NeedsCommonBump(Box::new(plan.options))),
        false => Ok(plan),
    }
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
    let revision = clock_revision(highest, situation.now_micros).ok_or_else(|| {
        Refusal::Unsafe(format!(
            "revision {highest} is ahead of this host's clock, so a bump by the clock could repeat \
             revisions. Nothing was changed\nIf the clock is wrong, correct it. Otherwise give \
             --bump-revision with more than {}: add all the writes that clients may have seen \
             since, also after other recoveries",
            highest.abs_diff(source.revision)
        ))
    })?;
    Ok(revision.abs_diff(source.revision))
}

/// A client that resumes a watch at a revision that is used again misses changes, and gets no error.
fn check_bump(plan: &Plan, situation: &Situation) -> Result<Option<String>, Refusal> {
    let new = plan.revision();
    if new >= MAX_REVISION {
        return Err(Refusal::Options("--bump-revision is too large".to_owned()));
    }
    let used = match situation.task {
        Task::Force(_) => highest_known(situation),
        Task::RestoreInPlace(_) if situation.options.token.is_none() => highest_known(situation),
        // The hosts that were restored first may write to the backup already.
        _ => highest(&situation.earlier),
    };
    let reason =
        format!("the cluster has served up to revision {used}, and would go on from {new}");
    match plan.bump {
        // That asks for the old revisions, which etcd's restore gives too.
        0 => Ok((new < used).then(|| format!("{reason}: restart all clients that watch"))),
        _ if new <= used => Err(Refusal::RevisionUsed(reason)),
        _ => Ok(None),
    }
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
