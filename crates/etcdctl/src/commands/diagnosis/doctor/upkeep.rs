//! The findings about data, disks, clocks, certificates and versions.

use std::collections::BTreeSet;

use etcd_cli::size;
use etcd_client_core::metrics::label;
use etcd_proto::{CHECKSUM_ALARM_ID, FENCE_MARK};

use super::different_data::{self, REJOIN};
use super::finding::{Finding, is_in_chart};
use super::sample::now;
use super::survey::{Health, Member, Survey};

pub(super) const DAY_SECONDS: f64 = 86_400.0;
/// These three are the limits of the chart's alerts.
const QUOTA_SHARE: f64 = 0.85;
const SYNC_SECONDS: f64 = 0.25;
pub(super) const CERTIFICATE_DAYS: f64 = 21.0;
/// Beyond these two a member logs a warning.
const WRITE_SECONDS: f64 = 1.0;
const DRIFT_SECONDS: f64 = 1.0;
/// With less, a member begins to save space.
const FREE_BYTES: u64 = 256 << 20;
/// With less, a leader may refuse puts. The exact limit depends on the size of the disk, which no member reports.
const PUT_FREE_BYTES: f64 = (60 << 20) as f64;
/// Fewer syncs say nothing about a disk.
const MIN_SYNCS: f64 = 2.0;

pub(super) fn check(survey: &Survey, max_history: u64) -> Vec<Finding> {
    let mut alarmed = alarms(survey, "CORRUPT");
    let is_disputed = alarmed.remove(&CHECKSUM_ALARM_ID) || survey.is_disputed();
    let mut findings = Vec::from_iter(
        is_disputed.then(|| different_data::disputed(survey, stopped_voters(survey))),
    );
    findings
        .extend(different_data::uncompared(survey).filter(|_| !is_disputed && alarmed.is_empty()));
    // Each host of a live move raises an alarm of its own.
    let mut alarmed = Vec::from_iter(alarmed);
    alarmed.dedup_by(|one, other| is_fence(survey, *one) && is_fence(survey, *other));
    findings.extend(alarmed.into_iter().map(|id| corrupt(survey, id)));
    findings.extend(space(survey).or_else(|| history(survey, max_history)));
    for member in &survey.members {
        findings.extend(damage(survey, member));
        findings.extend(different_data::kept(member));
        let checks = [full_disk, slow_disk, certificates, unusable_files];
        findings.extend(checks.iter().filter_map(|check| check(member)));
        findings.extend(clock(survey, member));
    }
    if !survey.members.iter().any(|member| survey.has_missed_rollback(member)) {
        findings.extend(versions(survey));
    }
    findings
}

/// Why clients cannot write although the cluster has a quorum.
pub(super) fn refusal(survey: &Survey) -> Option<&'static str> {
    let voters = survey.with_health(Health::Serving).filter(|it| !it.record.is_learner);
    let free = voters.map(|it| it.last.metrics.total("etcd_member_disk_free_bytes"));
    let most_free = free.map(|bytes| bytes.unwrap_or(f64::INFINITY)).reduce(f64::max);
    if !alarms(survey, "CORRUPT").is_empty() {
        Some("it refuses writes: the alarm CORRUPT is raised")
    } else if !alarms(survey, "NOSPACE").is_empty() {
        Some("it refuses puts: the alarm NOSPACE is raised")
    } else if most_free.is_some_and(|bytes| bytes < PUT_FREE_BYTES) {
        Some("no voter that serves has disk space left, so puts fail or soon will")
    } else {
        None
    }
}

/// The ids in the alarms of a kind. They come from the statuses, since a list of the alarms needs a quorum.
fn alarms(survey: &Survey, kind: &str) -> BTreeSet<u64> {
    let errors = survey.members.iter().flat_map(|it| &it.last.status).flat_map(|it| &it.errors);
    let id = |text: &str| text.strip_prefix("memberID:")?.split_whitespace().next()?.parse().ok();
    errors.filter(|text| text.contains(kind)).map(|text| id(text).unwrap_or(0)).collect()
}

/// The names of the voters that do not run.
fn stopped_voters(survey: &Survey) -> Option<String> {
    let stopped = survey.with_health(Health::Down).chain(survey.with_health(Health::Unstarted));
    let names: Vec<_> = stopped.filter(|it| !it.record.is_learner).map(Member::name).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn is_fence(survey: &Survey, id: u64) -> bool {
    id >> 40 == FENCE_MARK && survey.members.iter().all(|member| member.record.id != id)
}

fn corrupt(survey: &Survey, id: u64) -> Finding {
    let finding = match survey.members.iter().find(|member| member.record.id == id) {
        Some(member) => Finding::about(member, "corrupt", "has the alarm CORRUPT"),
        None if is_fence(survey, id) => {
            return Finding::new("fenced", "a live migration has fenced this cluster, so writes fail").note(
                "Point the clients at the new cluster. Disarm the alarm only to abandon the migration, and stop the new cluster first.",
            );
        }
        None => Finding::new("corrupt", "the alarm CORRUPT is raised"),
    };
    finding
        .note("Find the member whose hash differs:")
        .run("etcdctl endpoint hashkv --cluster")
        .note(REJOIN)
        .run("etcdctl alarm disarm")
}

/// Whether the data of a member take so much of its quota that room must be made.
pub(super) fn needs_room(survey: &Survey) -> bool {
    used_share(survey) > QUOTA_SHARE
}

/// The share of its quota that the fullest member uses.
fn used_share(survey: &Survey) -> f64 {
    let share = |member: &Member| {
        let status = member.last.status.as_ref()?;
        let quota = member
            .last
            .metrics
            .total("etcd_server_quota_backend_bytes")
            .unwrap_or(status.db_size_quota as f64);
        // This server counts only what is in use.
        let used = if member.last.is_set("etcd_build_info") {
            status.db_size_in_use
        } else {
            status.db_size
        };
        (quota > 0.0).then(|| used as f64 / quota)
    };
    survey.members.iter().filter_map(share).fold(0.0, f64::max)
}

fn space(survey: &Survey) -> Option<Finding> {
    let has_alarm = !alarms(survey, "NOSPACE").is_empty();
    let mut finding = match used_share(survey) {
        // A member that was removed since may have raised it.
        share if has_alarm && share <= QUOTA_SHARE => {
            let message = format!(
                "the alarm NOSPACE is raised, although only {:.0}% of the quota are used",
                share * 100.0
            );
            return Some(disarm(survey, Finding::new("no-space", message)));
        }
        _ if has_alarm => Finding::new("no-space", "the alarm NOSPACE is raised, so puts fail"),
        share if share > QUOTA_SHARE => {
            Finding::new("quota", format!("{:.0}% of the quota are used", share * 100.0))
        }
        _ => return None,
    };
    finding = finding.note("Raising --quota-backend-bytes on all members loses nothing. If no undo needs the history, discard it:");
    if revision(survey) > compacted(survey).unwrap_or(0) {
        finding = finding
            .run(format!("etcdctl compact {} --physical --command-timeout 10m", revision(survey)));
    }
    finding = finding.run("etcdctl defrag --cluster --command-timeout 10m");
    Some(if has_alarm { disarm(survey, finding) } else { finding })
}

/// The command disarms all alarms.
fn disarm(survey: &Survey, finding: Finding) -> Finding {
    match alarms(survey, "CORRUPT").is_empty() {
        true => finding.run("etcdctl alarm disarm"),
        false => finding.note("Disarm it only after the alarm CORRUPT is dealt with."),
    }
}

fn revision(survey: &Survey) -> u64 {
    let headers = survey.members.iter().filter_map(|member| member.last.status.as_ref()?.header);
    headers.map(|header| header.revision.unsigned_abs()).max().unwrap_or(0)
}

fn compacted(survey: &Survey) -> Option<u64> {
    values(survey, "etcd_debugging_mvcc_compact_revision").map(|it| it as u64).max()
}

fn values(survey: &Survey, metric: &str) -> impl Iterator<Item = f64> {
    survey.members.iter().filter_map(move |member| member.last.metrics.total(metric))
}

/// A client may compact, as Kubernetes does. Members remember the time of that only since their start.
fn history(survey: &Survey, limit: u64) -> Option<Finding> {
    let (revision, compacted) = (revision(survey), compacted(survey)?);
    let started = values(survey, "process_start_time_seconds").fold(now(), f64::min);
    let last = values(survey, "etcd_debugging_mvcc_db_compaction_last").reduce(f64::max);
    let is_recent =
        compacted > 0 && last.is_none_or(|last| now() - last.max(started) < DAY_SECONDS);
    let is_automatic = values(survey, "etcd_member_auto_compaction").any(|it| it > 0.0);
    let kept = revision.saturating_sub(compacted);
    (kept > limit && !is_recent && !is_automatic).then(|| {
        Finding::new(
            "no-compaction",
            format!("{kept} revisions have piled up without a compaction"),
        )
        .note(
            "Start the members with --auto-compaction-retention=1h. To discard the older ones now:",
        )
        .run(format!("etcdctl compact {}", revision - limit / 10))
    })
}

/// A damaged member gets the others' data by itself, once those have a quorum without it.
fn damage(survey: &Survey, member: &Member) -> Option<Finding> {
    let is_damaged = |it: &Member| it.last.is_set("etcd_state_damaged");
    let is_history_only = member.last.is_set("etcd_state_lost_superseded_values")
        && !member.last.is_set("etcd_state_lost_current_values");
    let predicate = match is_history_only {
        true => "cannot read some earlier values of keys",
        false => "cannot read some values",
    };
    let finding = is_damaged(member).then(|| Finding::about(member, "damaged", predicate))?;
    let mut others = survey.members.iter().filter(|it| it.record.id != member.record.id);
    let has_intact_peer = others.any(|other| !is_damaged(other));
    let finding = match stopped_voters(survey) {
        Some(names) => {
            return Some(finding.note(&format!(
                "Start {names}. {} then gets intact data by itself. Until then, leave the keys that its log names alone.",
                member.name()
            )));
        }
        None if has_intact_peer => finding
            .note("It gets intact data by itself once the others have a quorum without it. Only if they are too few for that, go on."),
        None => finding,
    };
    if is_history_only {
        return Some(
            finding
                .note("The current values are intact, so put nothing again. Discard the history:")
                .run(format!(
                    "etcdctl compact {} --physical --command-timeout 10m",
                    revision(survey)
                )),
        );
    }
    let finding = finding.note("Its log names the keys. Put only those again for which `etcdctl get KEY` fails on that member.");
    let finding = match has_intact_peer {
        true => finding.note("Get their values from another member."),
        false if member.last.is_set("etcd_backup_info") => finding
            .note("The continuous backup has the very values:")
            .run(format!("etcdctl undo KEY --to-revision {}", revision(survey))),
        false => with_salvage(finding)
            .note("Only for the others use an earlier snapshot, which may have an older value. Delete only keys of which no copy is left."),
    };
    Some(finding.note("Then run this command again, for the compaction that ends the damage."))
}

fn with_salvage(finding: Finding) -> Finding {
    if is_in_chart() {
        return finding
            .note("Its Raft log may still have the very values. Scale the StatefulSet to 0. In a pod of your own with the member's image, user and volume:")
            .run("etcdutl salvage /var/lib/etcd/data --to /var/lib/etcd/salvaged.db")
            .note("Delete that pod, and scale the StatefulSet back. For each key that salvage does not call lost:")
            .run("etcdctl undo KEY --from-snapshot /var/lib/etcd/salvaged.db");
    }
    finding
        .note("Its Raft log may still have the very values. On its host:")
        .run("systemctl stop etcd")
        .run("etcdutl salvage DATA_DIR --to salvaged.db")
        .run("systemctl start etcd")
        .note("For each key that salvage does not call lost:")
        .run("etcdctl undo KEY --from-snapshot salvaged.db")
}

fn full_disk(member: &Member) -> Option<Finding> {
    let free = member.last.metrics.total("etcd_member_disk_free_bytes")? as u64;
    (free < FREE_BYTES).then(|| {
        Finding::about(member, "full-disk", &format!("has only {} of disk space left", size(free)))
            .note("Delete other files on that disk, or enlarge it. The member needs no restart.")
    })
}

fn slow_disk(member: &Member) -> Option<Finding> {
    let increase = |part| {
        let name = format!("etcd_disk_wal_fsync_duration_seconds_{part}");
        Some(member.last.metrics.total(&name)? - member.first.metrics.total(&name)?)
    };
    let (seconds, syncs) = (increase("sum")?, increase("count")?);
    let mean = Some(seconds / syncs).filter(|mean| syncs >= MIN_SYNCS && *mean > SYNC_SECONDS);
    let writing = member.last.metrics.total("etcd_member_log_write_seconds");
    let slow = writing.filter(|seconds| *seconds > WRITE_SECONDS).or(mean)?;
    let finding =
        Finding::about(member, "slow-disk", &format!("takes {slow:.1} s to sync its log"));
    Some(finding.note("Stop what else uses that disk, or move the member to a faster one."))
}

fn certificates(member: &Member) -> Option<Finding> {
    let ends = member.last.metrics.series("etcd_tls_certificate_expiration_timestamp_seconds");
    let days = ends
        .filter_map(|(labels, end)| Some((label(labels, "file")?, (end - now()) / DAY_SECONDS)));
    let (flags, days): (Vec<_>, Vec<_>) = days.filter(|(_, days)| *days < CERTIFICATE_DAYS).unzip();
    let predicate = match days.into_iter().reduce(f64::min)? {
        ..=0.0 => "has an expired certificate".to_owned(),
        days => format!("has a certificate that expires in {days:.1} days"),
    };
    let advice =
        format!("Renew the file of --{}. The member needs no restart.", flags.join(", --"));
    Some(Finding::about(member, "certificate", &predicate).note(&advice))
}

fn unusable_files(member: &Member) -> Option<Finding> {
    let series = member.last.metrics.series("etcd_member_unusable_files");
    let kinds = series.filter(|(_, it)| *it > 0.0).filter_map(|(labels, _)| label(labels, "kind"));
    let kinds = Vec::from_iter(kinds);
    (!kinds.is_empty()).then(|| {
        let predicate = format!("would not start again with its files for {}", kinds.join(", "));
        Finding::about(member, "unusable-file", &predicate).note(
            "Its log line `a file would stop the next start` names the file and the mistake. Fix that before any member restarts.",
        )
    })
}

/// A clock is wrong if it certainly differs from at least half of all.
fn clock(survey: &Survey, member: &Member) -> Option<Finding> {
    let (least, most) = member.last.clock?;
    let clocks = survey.members.iter().filter_map(|other| other.last.clock);
    let drifts = clocks.clone().map(|other| f64::max(least - other.1, other.0 - most));
    let drifts: Vec<_> = drifts.filter(|drift| *drift > DRIFT_SECONDS).collect();
    let drift = drifts.first().filter(|_| drifts.len() * 2 >= clocks.count())?;
    let predicate = format!("has a clock that differs from the others by {drift:.0} s");
    Some(
        Finding::about(member, "clock", &predicate)
            .note("On its host:")
            .run("timedatectl set-ntp true"),
    )
}

fn versions(survey: &Survey) -> Option<Finding> {
    let samples = || survey.members.iter().map(|member| &member.last);
    let of_etcd: BTreeSet<_> = samples().flat_map(|it| &it.status).map(|it| &it.version).collect();
    let complete: BTreeSet<_> =
        samples().filter(|it| it.error.is_none()).filter_map(|it| it.version()).collect();
    (of_etcd.len() > 1 || complete.len() > 1).then(|| {
        let finding = Finding::new("mixed-versions", "the members run different versions");
        if is_in_chart() {
            return finding.note("Finish the update. `kubectl describe pod` says what it waits for.");
        }
        finding
            .note("Finish the upgrade. On one host at a time, install the version of the others, and:")
            .run("systemctl restart etcd")
    })
}
