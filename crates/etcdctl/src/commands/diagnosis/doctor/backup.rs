//! The findings about the continuous backup.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_cli::time;

use super::finding::Finding;
use super::sample::now;
use super::survey::{Member, Survey};
use super::upkeep::DAY_SECONDS;

const DESCRIBE: &str = "etcdutl backup describe BACKUP_URL";
const UPLOADER: &str = "etcd_backup_is_uploader";
/// The label `key` of a member without a key file. A file that chooses no key gives `none`.
const NO_KEY_FILE: &str = "0000000000000000";
/// The labels of `etcd_backup_info`, each with its flag.
const SETTINGS: [(&str, &str); 3] = [
    ("url_hash", "--backup-url"),
    ("key", "first key of --backup-key-file"),
    ("retention", "--backup-retention"),
];

pub(super) fn check(survey: &Survey, max_lag: Duration) -> Vec<Finding> {
    let limit = max_lag.as_secs_f64();
    let mut findings = Vec::from_iter(lag(survey, limit));
    findings.extend(survey.members.iter().filter_map(|member| failing(member, limit)));
    if findings.is_empty() {
        findings.extend(survey.members.iter().find_map(never_worked));
    }
    findings.extend(survey.members.iter().filter_map(|member| turned_off(survey, member)));
    findings.extend(SETTINGS.iter().filter_map(|(label, flag)| setting(survey, label, flag)));
    findings.extend(shorter_retention(survey));
    findings.extend(longer_timeline(survey));
    findings.extend(last_gap(survey).filter(|found| now() - found < DAY_SECONDS).map(gap));
    findings.extend(unencrypted(survey));
    findings
}

/// Nothing mends a gap, so after a day it is only mentioned, for as long as the retention covers it.
pub(super) fn remark(survey: &Survey) -> Option<String> {
    let found = last_gap(survey).filter(|found| now() - found >= DAY_SECONDS)?;
    Some(format!("The backup has a gap before {}: see `{DESCRIBE}`.\n", format_time(found)))
}

pub(super) fn highest<'s>(survey: &'s Survey, metric: &str) -> Option<(&'s Member, f64)> {
    let values = survey.members.iter().filter_map(|it| Some((it, it.last.metrics.total(metric)?)));
    values.filter(|(_, value)| *value > 0.0).max_by(|one, other| one.1.total_cmp(&other.1))
}

fn lag(survey: &Survey, limit: f64) -> Option<Finding> {
    let (member, lag) = highest(survey, "etcd_backup_lag_seconds").filter(|it| it.1 > limit)?;
    let predicate = format!("has changes that have waited {lag:.0} s for the backup");
    Some(
        Finding::about(member, "old-backup", &predicate)
            .note("Let the leader write to the --backup-url again; its log says what fails. Then check the archive:")
            .run(DESCRIBE),
    )
}

fn failing(member: &Member, limit: f64) -> Option<Finding> {
    let seconds =
        member.last.metrics.total("etcd_backup_failing_seconds").filter(|it| *it > limit)?;
    let predicate = match member.last.is_set(UPLOADER) {
        true => format!("has failed for {seconds:.0} s to make a base, merge or expire"),
        false => format!("has found for {seconds:.0} s that it could not continue the backup"),
    };
    let advice = "Its log has the cause after `a step of the backup failed`.";
    Some(Finding::about(member, "backup-fails", &predicate).note(advice))
}

/// A wrong URL or credential needs no patience: the leader fails, and has never seen a base.
fn never_worked(member: &Member) -> Option<Finding> {
    let sample = &member.last;
    let failures = sample.metrics.total("etcd_backup_failures_total").filter(|it| *it > 0.0)?;
    let has_worked = sample.is_set("etcd_backup_revision")
        || sample.is_set("etcd_backup_oldest_restorable_timestamp_seconds");
    (sample.is_set(UPLOADER) && !has_worked).then(|| {
        let predicate = format!("has backed nothing up since its start; failed steps: {failures}");
        Finding::about(member, "backup-fails", &predicate)
            .note("Check its --backup-url and the bucket's variables. Its log has the cause after `a step of the backup failed`.")
    })
}

/// A read replica never leads, so it needs no backup.
fn turned_off(survey: &Survey, member: &Member) -> Option<Finding> {
    let has_backup = |it: &Member| it.last.metrics.total(UPLOADER).is_some();
    let is_off = member.last.metrics.member_id().is_some() && !has_backup(member);
    let other = survey.members.iter().find(|it| has_backup(it))?;
    (is_off && !member.is_replica()).then(|| {
        let predicate = match member.last.leads() {
            true => "leads without a --backup-url, so nothing is backed up",
            false => "has no --backup-url, so the backup stops if it comes to lead",
        };
        Finding::about(member, "backup-off", predicate).note(&format!(
            "Restart it with the backup's flags, key file and variables, as {} has them.",
            other.name()
        ))
    })
}

fn setting(survey: &Survey, label: &str, flag: &str) -> Option<Finding> {
    let members = survey.members.iter();
    let values = members.filter_map(|it| Some((it, it.last.label("etcd_backup_info", label)?)));
    (BTreeSet::from_iter(values.clone().map(|(_, value)| value)).len() > 1).then(|| {
        let values = Vec::from_iter(values.map(|(it, value)| format!("{} has {value}", it.name())));
        let message = format!("the members differ in the {flag}: {}", values.join(", "));
        Finding::new("backup-settings", message)
            .note("Give all members the same, and restart them one at a time.")
    })
}

fn unencrypted(survey: &Survey) -> Option<Finding> {
    let lacks_key = |it: &&Member| it.last.label("etcd_backup_info", "key") == Some(NO_KEY_FILE);
    let voters = survey.members.iter().filter(|it| !it.is_replica());
    let names = Vec::from_iter(voters.filter(lacks_key).map(Member::name));
    (!names.is_empty()).then(|| {
        let message = format!(
            "whoever reads the backup can read all data: there is no --backup-key-file on {}",
            names.join(", ")
        );
        Finding::new("backup-unencrypted", message)
            .note("Give all members a key: see deploy/manual/continuous-backup.md#an-archive-without-a-key")
            .note("To leave the backup unencrypted, give them a key file with only the word none.")
    })
}

fn shorter_retention(survey: &Survey) -> Option<Finding> {
    let (member, at) = highest(survey, "etcd_backup_shorter_retention_timestamp_seconds")?;
    let retention = member.last.label("etcd_backup_info", "retention")?;
    let predicate =
        format!("deletes all but the last {retention} of the backup from {} on", format_time(at));
    Some(
        Finding::about(member, "backup-shrinks", &predicate)
            .note("Its --backup-retention is shorter than the archive's. If that is a mistake, correct it before then."),
    )
}

/// A member that was behind the backup has been forced, or has started on an old copy of its data.
fn longer_timeline(survey: &Survey) -> Option<Finding> {
    let found = highest(survey, "etcd_backup_longer_timeline_timestamp_seconds");
    let (member, at) = found.filter(|(_, at)| now() - at < DAY_SECONDS)?;
    let predicate =
        format!("found at {} that the backup has writes which the cluster lacks", format_time(at));
    Some(
        Finding::about(member, "backup-has-more", &predicate)
            .note("They are in an earlier timeline. If they are wanted, restore that one, or take the keys from it:")
            .run(DESCRIBE)
            .note("This finding ends after a day, or when that member restarts."),
    )
}

fn last_gap(survey: &Survey) -> Option<f64> {
    Some(highest(survey, "etcd_backup_gap_timestamp_seconds")?.1)
}

fn gap(found: f64) -> Finding {
    Finding::new("backup-gap", format!("the backup lacks states from before {}", format_time(found)))
        .note("The leader's log says whether uploads failed, or objects were deleted or damaged. See what can be restored:")
        .run(DESCRIBE)
        .note("This finding ends after a day.")
}

fn format_time(seconds: f64) -> String {
    time::format((seconds * 1e6) as i64)
}
