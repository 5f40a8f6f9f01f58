//! The findings about the quorum, and about members that do not do their part.

use etcd_client_core::metrics::Completeness;

use super::backup::highest;
use super::different_data::REJOIN;
use super::endpoints::Endpoint;
use super::finding::{Finding, is_in_chart};
use super::survey::{Health, Member, Survey};
use super::unlisted::{COMPARE, renewal};

pub(super) fn check(survey: &Survey) -> Vec<Finding> {
    if !survey.strangers.is_empty() {
        return vec![different_clusters(survey)];
    }
    let members = survey.members.iter();
    let refused = members.clone().filter_map(|it| copy(survey, it).or_else(|| too_old(survey, it)));
    if !survey.has_quorum {
        // The refused process may be a member that the quorum lacks. Admitting it loses nothing, so that comes first.
        let late = survey.with_health(Health::RunsEtcd).map(runs_etcd);
        return refused.chain(late).chain([no_quorum(survey)]).collect();
    }
    let own = members.clone().filter_map(|it| check_member(survey, it));
    let mut findings: Vec<_> = refused.chain(own).collect();
    findings.extend(members.clone().filter_map(|it| peer_urls(survey, it)));
    // Otherwise the endpoint may be that of a member which has its own finding.
    if members.clone().all(|member| member.last.id().is_some()) {
        findings.extend(survey.silent_endpoints.iter().map(|Endpoint { url, sample }| {
            let error = sample.error.as_deref().unwrap_or_default();
            Finding::new("endpoint", format!("nothing answers at the endpoint {url}: {error}"))
                .note("If a member should run there, read its log: the cluster that answers does not list it.")
                .note("Otherwise correct --endpoints, here and in your clients.")
        }));
    }
    findings
}

fn different_clusters(survey: &Survey) -> Finding {
    let urls = survey.strangers.join(", ");
    Finding::new("different-clusters", format!("more than one cluster answers: compare {urls} with the other endpoints"))
        .note("If the endpoints are right, one side was restored, forced or started empty, and both may take writes.")
        .note("Keep clients away from one side, and delete nothing yet. To see the sides:")
        .run("etcdctl endpoint status --write-out table")
        .note("Run this command again with the endpoints of one side.")
}

fn copy(survey: &Survey, member: &Member) -> Option<Finding> {
    let id = member.record.id;
    let refusal = |it: &Member| it.last.metrics.of_peer("etcd_member_copy_refused", "Remote", id);
    let witness = survey.members.iter().find(|it| refusal(it) > Some(0.0))?.name();
    Some(
        Finding::about(member, "copy", "has its id used by a second process, which is refused")
            .note(&format!("The log of {witness} has the address of that process after `refused a process`."))
            .note("If it runs on a copy of the member's data, stop it for good. It could get in by restarting while the member is down.")
            .note("If it is to be the member, stop the other process, and make the peer URLs lead to this one:")
            .run(format!("etcdctl member update {id:x} --peer-urls NEW_URL")),
    )
}

fn too_old(survey: &Survey, member: &Member) -> Option<Finding> {
    let id = member.record.id;
    let refusal = |it: &Member| it.last.metrics.of_peer("etcd_member_too_old", "Remote", id);
    let witness = survey.members.iter().find(|it| refusal(it) > Some(0.0))?.name();
    let predicate = format!("runs a release that is too old for {witness}");
    Some(
        Finding::about(member, "too-old", &predicate)
            .note("A rolling upgrade works from 0.2.0. Upgrade a cluster of 0.1.7 to 0.2.0 first, or stop all members and start them with the new release.")
            .note("If its release is not old, a proxy between the members drops the header x-raft-handshake-bin."),
    )
}

fn peer_urls(survey: &Survey, member: &Member) -> Option<Finding> {
    let id = member.record.id;
    let doubt =
        |it: &Member| it.last.metrics.of_peer("etcd_member_peer_urls_unconfirmed", "Remote", id);
    let witness = survey.members.iter().find(|it| doubt(it) > Some(0.0))?.name();
    let urls = member.record.peer_urls.join(",");
    let predicate = format!("has not answered {witness} at its peer URLs ({urls})");
    Some(
        Finding::about(member, "peer-urls", &predicate)
            .note("If it is about to move there, go on. Otherwise their link works in one direction only, and cannot carry a snapshot to it.")
            .note(&format!("The log of {witness} has the reason after `prober detected unhealthy status`: a firewall, a name, a proxy or a certificate."))
            .note("If the URLs are wrong, correct them:")
            .run(format!("etcdctl member update {id:x} --peer-urls NEW_URL")),
    )
}

fn check_member(survey: &Survey, member: &Member) -> Option<Finding> {
    let (id, sample, health) = (member.record.id, &member.last, survey.health(member));
    if matches!(health, Health::Down | Health::Unreachable)
        && let Some(advice) = sample.error.as_deref().and_then(renewal)
    {
        let predicate = "cannot be checked, since a certificate has expired";
        return Some(Finding::about(member, "certificate", predicate).note(advice));
    }
    Some(match health {
        Health::Unstarted => {
            Finding::about(member, "unstarted", "was added, and has not joined yet")
                .note("Start it. If it runs, read its log: it may have the settings or the data of another cluster. If it is not wanted:")
                .run(format!("etcdctl member remove {id:x}"))
        }
        Health::Down => {
            let error = sample.error.as_deref().unwrap_or("it has no client URL");
            let mut finding = Finding::about(member, "down", &format!("does not answer: {error}"))
                .note("On its host, read its log, and start it:")
                .run_on_host("systemctl start etcd");
            // It has never served in this cluster, so it may run on the data of an earlier one.
            if member.record.client_urls.is_empty() && !is_in_chart() {
                finding = finding.note("If it has missed a restore, stop it, and run there the command that `etcdutl member restore` has printed for the other hosts.");
            }
            with_replacement(finding, "Or, if it is gone for good:", survey, member)
        }
        Health::OtherHistory => {
            Finding::about(member, "other-history", "runs on data that have another past than the cluster's")
                .note("It has missed a restore or a --force-new-cluster, or has had one of its own. Keep its data: they may have writes that the others lack.")
                .note(REJOIN)
        }
        Health::RunsEtcd => runs_etcd(member),
        Health::Unreachable => {
            let error = sample.error.as_deref().unwrap_or("it has no client URL");
            let predicate = format!("may serve, but does not answer here: {error}");
            let mut finding = Finding::about(member, "unreachable", &predicate);
            if survey.is_disputed() {
                finding = finding.note("While members differ, it may be waiting for a snapshot: read the finding different-data first.");
            }
            finding
            .note("Add a URL that reaches it to --endpoints, or run this command on its host.")
            .note("If it does not answer there either, its log says why.")
        }
        Health::Leaderless if survey.has_missed_rollback(member) => missed_rollback(member),
        Health::Leaderless => Finding::about(member, "cut-off", "runs, but hears no leader")
            .note("Let it and the others reach each other's peer URLs. Its log says what fails:")
            .run_on_host("journalctl -u etcd -n 100"),
        Health::Behind(entries) => {
            let predicate = format!("is behind by {entries} or more entries");
            let finding = Finding::about(member, "behind", &predicate)
                .note("Relieve its disk, CPUs or network.");
            with_replacement(finding, "If it does not catch up:", survey, member)
        }
        // Without its metrics it may be a read replica.
        Health::Serving
            if member.record.is_learner
                && sample.error.is_none()
                && !member.is_replica()
                && !sample.is_set("etcd_member_awaits_promotion") =>
        {
            Finding::about(member, "learner", "has caught up, but was never promoted")
                .run(format!("etcdctl member promote {id:x}"))
        }
        Health::Serving => return None,
    })
}

fn runs_etcd(member: &Member) -> Finding {
    let predicate = format!("runs etcd at {}", member.record.peer_urls.join(","));
    Finding::about(member, "runs-etcd", &predicate)
        .note("Members of etcd and of etcd-rust cannot form one cluster. If its host has missed the migration, stop etcd there.")
        .note("Then install etcd-rust, and start it on etcd's data, as on the other hosts. That loses nothing.")
        .note("If the cluster goes back to etcd, run `etcdutl rollback` on the other hosts instead.")
}

fn missed_rollback(member: &Member) -> Finding {
    Finding::about(member, "missed-rollback", "runs etcd-rust, while the others serve as etcd")
        .note("On its host, stop it, and convert its data. That prints the next step:")
        .run("systemctl stop etcd && etcdutl rollback --unit etcd")
}

/// While members differ, a replacement would discard one of the states, and add a copy of the leader's.
fn with_replacement(finding: Finding, when: &str, survey: &Survey, member: &Member) -> Finding {
    let id = member.record.id;
    if survey.has_different_data() {
        finding.note("Keep it and its data until you have chosen among the members' different data. It may have the better ones.")
    } else if member.record.is_learner {
        finding.note(when).run(format!("etcdctl member remove {id:x}"))
    } else {
        finding
            .note(when)
            .run(format!("etcdctl member replace {id:x} NEW_NAME --peer-urls NEW_URL"))
    }
}

fn no_quorum(survey: &Survey) -> Finding {
    let (survivors, silent): (Vec<_>, Vec<_>) =
        survey.members.iter().partition(|member| member.last.id().is_some());
    let finding = Finding::new("no-quorum", "writes and linearizable reads fail");
    let unreachable = survey.with_health(Health::Unreachable).filter(|it| it.last.id().is_none());
    let running = survivors.iter().copied().chain(unreachable.clone());
    let answering = running.filter(|member| !member.record.is_learner).count();
    let finding = if survey.list_error.is_some() {
        finding
            .note("Only the endpoints are compared: name every member that runs.")
            .note("Start the other members, and let all reach each other. That loses nothing.")
            .note("If they log `cluster ID mismatch`, they were started or restored with different --initial-cluster flags.")
    } else if answering > survey.voters().1 / 2 {
        return finding.note("Most voters run, so force nothing. Fix their disks, or let them reach each other's peer URLs.")
            .note("Their logs say what fails:").run_on_host("journalctl -u etcd -n 100");
    } else {
        let down = silent.iter().filter(|member| survey.health(member) != Health::Unreachable);
        let names: Vec<_> = down.map(|member| member.name()).collect();
        finding
            .note(&format!("Start {}, or fix the network. That loses nothing.", names.join(", ")))
    };
    if let Some(member) = unreachable.clone().next() {
        let name = member.name();
        return finding.note(&format!(
            "{name} runs, and may have the most writes. Add a URL that reaches it to --endpoints."
        ));
    }
    if is_in_chart() {
        return finding
            .note("Only if most voters' data are gone for good, follow deploy/manual/runbook-lost-quorum.md#with-helm.")
            .note("Other pods may have more writes than those that answer here. `force_new_cluster` compares them.");
    }
    let Some(best) = survivors.into_iter().max_by_key(|member| completeness(member)) else {
        return finding;
    };
    recovery(finding, best, survey)
}

/// The steps that recover from the copy with the most writes. Of the running members, `best` has them.
fn recovery(finding: Finding, best: &Member, survey: &Survey) -> Finding {
    let name = best.name();
    let backup = highest(survey, "etcd_backup_newest_revision").map(|(_, it)| it as u64);
    let has_backup = highest(survey, "etcd_backup_info").is_some();
    let known = match (best.last.revision(), backup) {
        (Some(own), Some(backup)) if backup > own => {
            format!(
                "The continuous backup has revision {backup}, and {name} has applied only {own}."
            )
        }
        (Some(own), Some(backup)) => {
            format!("{name} has applied revision {own}, and the continuous backup has {backup}.")
        }
        _ if has_backup => {
            format!(
                "Of the members that run, {name} has the most. The continuous backup may have more."
            )
        }
        _ => format!("Of the members that run, {name} has the most. A snapshot may have more."),
    };
    Finding { member: Some(name.clone()), ..finding }
        .note("Only if most voters' data are gone for good, recover from the copy with the most writes. Those that it lacks are lost.")
        .note(&known)
        .note("1. A member that is silent here may serve elsewhere. On the host of every member, also of those that answer:")
        .run("systemctl disable --now etcd")
        .note("2. On each host that has data, even damaged ones, compare all copies that exist:")
        .run(COMPARE)
        .note("3. Do what it says for the highest revision. `etcdutl member --help` lists the commands that do it in place.")
        .note("4. After forcing a member, add the others one by one, and run `etcdutl member empty` before you start each:")
        .run("etcdctl member add NEW_NAME --learner --auto-promote --peer-urls NEW_URL")
}

/// Its status tells the commits even if its metrics are out of reach.
fn completeness(member: &Member) -> impl Ord + use<> {
    let sample = &member.last;
    let log = Completeness {
        committed_index: sample.committed().unwrap_or(0),
        ..sample.metrics.completeness()
    };
    (!sample.is_set("etcd_state_damaged"), log, !member.record.is_learner)
}
