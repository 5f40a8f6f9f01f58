//! Prints a survey and its findings.

use console::style;
use etcd_cli::{printable, printable_json, table};
use serde_json::json;

use super::finding::Finding;
use super::survey::{Health, Member, Survey};
use super::{backup, upkeep};

/// The first line, without its line break.
fn summary(survey: &Survey) -> String {
    let (serving, voters) = survey.voters();
    let unreachable =
        survey.with_health(Health::Unreachable).filter(|it| !it.record.is_learner).count();
    match survey.tolerance() {
        _ if !survey.strangers.is_empty() => {
            "The endpoints belong to different clusters. One has these members:".to_owned()
        }
        _ if !survey.has_quorum => "The cluster has no quorum.".to_owned(),
        _ if survey.is_disputed() => {
            "The cluster has a quorum, but its members have different data.".to_owned()
        }
        _ if let Some(refusal) = upkeep::refusal(survey) => {
            format!("The cluster has a quorum, but {refusal}.")
        }
        _ if unreachable > 0 => format!(
            "The cluster has a quorum, but {unreachable} of {voters} voters cannot be checked from here."
        ),
        1 => format!("The cluster can take 1 failure: {serving} of {voters} voters serve."),
        count => {
            format!("The cluster can take {count} failures: {serving} of {voters} voters serve.")
        }
    }
}

/// The report for people, with colours if stdout is a terminal.
pub(super) fn text(survey: &Survey, findings: &[Finding]) -> String {
    let summary = match (survey.has_quorum, findings.is_empty()) {
        (true, true) => style(summary(survey)).green(),
        (true, false) => style(summary(survey)).yellow(),
        (false, _) => style(summary(survey)).red(),
    };
    let mut text = format!("{summary}\n");
    let rows = survey.members.iter().map(|member| {
        vec![
            member.name(),
            format!("{:x}", member.record.id),
            role(member).to_owned(),
            state(survey.health(member)).to_owned(),
            member.last.committed().map(|index| index.to_string()).unwrap_or_default(),
            member.last.version().unwrap_or_default(),
        ]
    });
    text += &table(
        &["member", "id", "role", "state", "raft index", "version"],
        &rows.collect::<Vec<_>>(),
    );
    let unchecked = unchecked(survey);
    text.extend(unchecked.iter().map(|what| format!("Not checked: {}\n", printable(what))));
    text.extend(backup::remark(survey));
    for Finding { kind, message, advice, .. } in findings {
        text += &format!("\n{}: {}\n", style(kind).red().bold(), printable(message));
        for line in advice {
            let shown = style(printable(line));
            text += &format!("  {}\n", if line.starts_with('#') { shown } else { shown.cyan() });
        }
    }
    text + match (findings.is_empty(), unchecked.is_empty()) {
        (true, true) => "No findings.\n",
        (true, false) => "Nothing found in what could be checked.\n",
        (false, _) => "",
    }
}

pub(super) fn json(survey: &Survey, findings: &[Finding]) -> String {
    let members = survey.members.iter().map(|member| {
        json!({
            "name": member.name(),
            "id": format!("{:x}", member.record.id),
            "role": role(member),
            "state": state(survey.health(member)),
            "raftIndex": member.last.committed(),
            "version": member.last.version(),
        })
    });
    let findings = findings.iter().map(|Finding { kind, member, message, advice }| {
        json!({"kind": kind, "member": member, "message": message, "advice": advice})
    });
    let report = json!({
        "quorum": survey.has_quorum,
        "failuresTolerated": survey.tolerance(),
        "members": members.collect::<Vec<_>>(),
        "findings": findings.collect::<Vec<_>>(),
        "unchecked": unchecked(survey),
    });
    printable_json(&report.to_string()) + "\n"
}

fn role(member: &Member) -> &'static str {
    match &member.last.status {
        Some(status) if status.leader == member.record.id => "leader",
        _ if member.is_replica() => "replica",
        _ if member.record.is_learner => "learner",
        _ => "voter",
    }
}

fn state(health: Health) -> &'static str {
    match health {
        Health::Serving => "serving",
        Health::Unstarted => "unstarted",
        Health::Down => "down",
        Health::Unreachable => "unreachable",
        Health::Leaderless => "no leader",
        Health::OtherHistory => "other history",
        Health::RunsEtcd => "runs etcd",
        Health::Behind(_) => "behind",
    }
}

/// What could not be seen, so that the lack of a finding misleads nobody.
fn unchecked(survey: &Survey) -> Vec<String> {
    let mut lines = Vec::from_iter(
        survey.list_error.as_ref().map(|error| format!("the list of members: {error}")),
    );
    let mut lack_metrics = Vec::new();
    for member in survey.members.iter().filter(|member| member.last.status.is_some()) {
        if let Some(error) = &member.last.error {
            lines.push(format!("the metrics of {} (see --metrics-urls): {error}", member.name()));
        } else if !member.last.is_set("etcd_member_time_seconds") {
            lack_metrics.push(member.name());
        }
    }
    if !lack_metrics.is_empty() {
        lines.push(format!(
            "disk space, certificates and backup of {} (etcd)",
            lack_metrics.join(", ")
        ));
    }
    let is_compared = |it: &Member| {
        [&it.first, &it.last].iter().any(|sample| sample.is_set("etcd_member_checksum_agreed"))
    };
    let uncompared = survey.with_health(Health::Serving).filter(|member| !is_compared(member));
    let names: Vec<_> = uncompared.map(Member::name).collect();
    if survey.is_disputed() {
        return lines;
    } else if survey.key_hashes.is_none() && names.is_empty() {
        lines.push("keys from before an upgrade or a migration (etcdctl endpoint hashkv --cluster compares them)".to_owned());
    } else if !names.is_empty() && survey.key_hashes.as_ref().is_some_and(|it| it.len() > 1) {
        lines.push(format!(
            "whether the others have the same leases and users as {} (only the keys were compared)",
            names.join(", ")
        ));
    } else if !names.is_empty() && survey.members.len() > 1 {
        lines.push(format!(
            "whether the others have the same data as {} (etcdctl endpoint hashkv --cluster compares the keys)",
            names.join(", ")
        ));
    }
    lines
}
