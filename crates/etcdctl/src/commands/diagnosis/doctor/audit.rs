//! The findings about the audit log.

use super::finding::Finding;
use super::sample::now;
use super::survey::{Member, Survey};
use super::upkeep::DAY_SECONDS;

pub(super) fn check(survey: &Survey) -> Vec<Finding> {
    survey.members.iter().flat_map(|it| [dropped_lines(it), slow(it)]).flatten().collect()
}

/// Nothing brings the lines back, so the finding ends after a day.
fn dropped_lines(member: &Member) -> Option<Finding> {
    let last_drop = member.last.metrics.total("etcd_audit_last_drop_timestamp_seconds")?;
    let lines = member.last.metrics.total("etcd_audit_dropped_lines_total")?;
    (now() - last_drop < DAY_SECONDS).then(|| {
        let predicate = format!("has dropped lines of its audit log, at least {lines}");
        Finding::about(member, "audit-gap", &predicate)
            .note("Check that the disk of --audit-log has space, or that its pipe has a reader. The member needs no restart.")
            .note("`etcdctl history` still shows who has changed keys meanwhile.")
    })
}

fn slow(member: &Member) -> Option<Finding> {
    let name = "etcd_audit_early_responses_total";
    let responses = member.last.metrics.total(name)? - member.first.metrics.total(name)?;
    (responses > 0.0).then(|| {
        Finding::about(member, "audit-slow", "responds before its audit log has the lines")
            .note("A crash can lose them. Move --audit-log to a faster disk, or check the reader of its pipe.")
    })
}
