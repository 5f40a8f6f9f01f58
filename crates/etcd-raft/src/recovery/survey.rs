//! What a member that has lost data concludes from the reports of the others, if no leader can commit without it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::member_status::MemberStatus;
use crate::Position;

/// What a member reports about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) status: MemberStatus,
    pub(crate) term: u64,
    /// The end of its log.
    pub(crate) last: Position,
    /// The voters of its committed membership and of its latest one.
    pub(crate) voters: [BTreeSet<u64>; 2],
    /// All members of both. One without a vote may have got it by an entry that this log lacks.
    pub(crate) members: BTreeSet<u64>,
    /// Whether it has led until the processes of its followers ended, and knows of no later leader.
    pub(crate) is_last_leader: bool,
}

/// Upper bounds of what a member has forgotten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RejoinPoint {
    /// None of its votes in a later term can elect a leader.
    pub(crate) term: u64,
    /// See [`MemberStatus::CatchingUp`].
    pub(crate) floor: Position,
}

/// Why the reports give no rejoin point.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Undecided {
    /// No member that has its data has reported.
    NoData,
    /// These members have not reported. Of the others, `best` has the longest log.
    Silent { members: BTreeSet<u64>, best: u64 },
    /// A quorum has lost data, so committed entries may be gone. `best` has the longest log.
    QuorumLost { best: u64 },
}

/// The rejoin point of a member. `reports` include its own, and all were made after it lost its data. `expected` are members
/// that it knows of itself.
pub(crate) fn rejoin_point(
    reports: &BTreeMap<u64, Report>,
    expected: &BTreeSet<u64>,
) -> Result<RejoinPoint, Undecided> {
    let intact = reports.iter().filter(|(_, report)| report.status == MemberStatus::Active);
    let (&best, latest) = intact.clone().max_by_key(|(_, it)| it.last).ok_or(Undecided::NoData)?;
    check_all_report(reports, expected, best)?;
    let is_intact = |id: u64| intact.clone().any(|(other, _)| *other == id);
    let is_lost = |id: &&u64| match reports.get(id).map(|report| report.status) {
        Some(MemberStatus::Rejoining { witness: Some(leader) }) => !is_intact(leader),
        _ => !is_intact(**id),
    };
    let has_lost_quorum = |ids: &BTreeSet<u64>| ids.iter().filter(is_lost).count() > ids.len() / 2;
    let has_last_leader = intact.clone().any(|(_, it)| it.is_last_leader && it.last == latest.last);
    // The log of a learner may be longer than that of any candidate.
    let voters = intact.clone().filter(|(id, _)| latest.voters.iter().any(|ids| ids.contains(id)));
    match voters.map(|(_, report)| report.last).max() {
        Some(floor) if has_last_leader || !latest.voters.iter().any(has_lost_quorum) => {
            Ok(RejoinPoint { term: highest_term(reports), floor })
        }
        _ => Err(Undecided::QuorumLost { best }),
    }
}

/// The rejoin point of a new member in a cluster that has had no leader, as after a restore on some of its hosts. All
/// members must report that they have never led or followed. The new member then counts as one of the founders.
pub(crate) fn founding_point(
    reports: &BTreeMap<u64, Report>,
    expected: &BTreeSet<u64>,
) -> Result<RejoinPoint, Undecided> {
    let is_founder = |it: &Report| it.status == MemberStatus::Joining && it.last.index > 0;
    let founders = reports.iter().filter(|(_, report)| is_founder(report));
    let (&best, founder) = founders.max_by_key(|(_, it)| it.last).ok_or(Undecided::NoData)?;
    let knows_a_leader = |report: &Report| match report.status {
        MemberStatus::Joining | MemberStatus::Rejoining { witness: None } => false,
        MemberStatus::CatchingUp { floor } => floor > founder.last,
        _ => true,
    };
    if reports.values().any(knows_a_leader) {
        return Err(Undecided::NoData);
    }
    check_all_report(reports, expected, best)?;
    Ok(RejoinPoint { term: highest_term(reports), floor: founder.last })
}

/// Fails unless the members in the log of `best` and the `expected` ones have reported.
fn check_all_report(
    reports: &BTreeMap<u64, Report>,
    expected: &BTreeSet<u64>,
    best: u64,
) -> Result<(), Undecided> {
    let silent = reports[&best].members.union(expected).filter(|id| !reports.contains_key(id));
    let members: BTreeSet<u64> = silent.copied().collect();
    if members.is_empty() { Ok(()) } else { Err(Undecided::Silent { members, best }) }
}

fn highest_term(reports: &BTreeMap<u64, Report>) -> u64 {
    reports.values().map(|report| report.term).fold(0, u64::max)
}
