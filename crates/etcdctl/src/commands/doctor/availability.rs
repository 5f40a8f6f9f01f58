//! The findings about the quorum, and about members that do not do their part.

use super::finding::Finding;
use super::survey::{Health, Member, Survey};

pub(super) fn check(survey: &Survey) -> Vec<Finding> {
    match survey.has_quorum {
        true => {
            survey.members.iter().filter_map(|it| check_member(it, survey.health(it))).collect()
        }
        false => vec![no_quorum(survey)],
    }
}

fn check_member(member: &Member, health: Health) -> Option<Finding> {
    let (id, sample) = (member.record.id, &member.last);
    let remove = format!("etcdctl member remove {id:x}");
    let replace = match member.record.is_learner {
        true => remove.clone(),
        false => format!("etcdctl member replace {id:x} NEW_NAME --peer-urls NEW_URL"),
    };
    Some(match health {
        Health::Unstarted => {
            Finding::about(member, "unstarted", "was added, and has not joined yet")
                .note("Start it. If it is not wanted:")
                .run(remove)
        }
        Health::Down => {
            let error = sample.error.as_deref().unwrap_or("it has no client URL");
            Finding::about(member, "down", &format!("does not answer: {error}"))
                .note("On its host, read its log, and start it:")
                .run("systemctl start etcd")
                .note("Or, if it is gone for good:")
                .run(replace)
        }
        Health::Leaderless => Finding::about(member, "cut-off", "runs, but hears no leader")
            .note("Let it and the others reach each other's peer URLs. Its log says what fails:")
            .run("journalctl -u etcd -n 100"),
        Health::Behind(entries) => {
            Finding::about(member, "behind", &format!("is behind by {entries} or more entries"))
                .note("Relieve its disk, processors or network. If it does not catch up:")
                .run(replace)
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

fn no_quorum(survey: &Survey) -> Finding {
    let (survivors, silent): (Vec<_>, Vec<_>) =
        survey.members.iter().partition(|member| member.last.id().is_some());
    let finding = Finding::new("no-quorum", "writes and linearizable reads fail");
    let answering = survivors.iter().filter(|member| !member.record.is_learner).count();
    let finding = if survey.list_error.is_some() {
        finding
            .note("Only the endpoints are compared: name every member that runs.")
            .note("Start the other members, and let all reach each other. That loses nothing.")
    } else if answering > survey.voters().1 / 2 {
        return finding.note("Most voters run, so force nothing. Mend their disks, or let them reach each other's peer URLs.")
            .note("Their logs say what fails:").run("journalctl -u etcd -n 100");
    } else {
        let names: Vec<_> = silent.iter().map(|member| member.name()).collect();
        finding
            .note(&format!("Start {}, or mend the network. That loses nothing.", names.join(", ")))
    };
    let Some(best) = survivors.into_iter().max_by_key(|member| completeness(member)) else {
        return finding;
    };
    let name = best.name();
    Finding { member: Some(name.clone()), ..finding }
        .note(&format!("Only if most voters' data are gone for good, recover from {name}. Writes that it lacks are lost."))
        .note("1. A member that is silent here may serve elsewhere. On every other member's host:")
        .run("systemctl disable --now etcd")
        .note(&format!("2. Stop {name}, copy its data directory, and start it once with --force-new-cluster."))
        .note("3. Take that flag out. Add the others one by one, without their data:")
        .run("etcdctl member add NEW_NAME --learner --peer-urls NEW_URL").run("etcdctl member promote NEW_ID")
}

/// A longer log counts only among equal commits: its end may be entries that a later leader has replaced.
fn completeness(member: &Member) -> impl Ord + use<> {
    let sample = &member.last;
    let log = sample.metrics.total("etcd_raft_log_last_index").map(|index| index as u64);
    (!sample.is_set("etcd_state_damaged"), sample.committed(), log, !member.record.is_learner)
}
