//! Follows the recoveries that procedures.sh has ordered, as far as their rules allow.
//!
//! A variable names each as `POD.TIME`. A volume follows it once, however late its pod starts.

use std::env;
use std::path::Path;
use std::time::Duration;

use etcd_cli::Failure;
use etcd_client_core::log::log;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::context::Context;
use super::kubernetes;
use super::names::Pod;
use super::progress::INTERVAL;
use super::rules::recovery::{Answer, Answers, Cluster, NOT_AWAITED, Role, Step, Unfinished};
use super::rules::start::{FORCE, LIST};
use super::survey::{Health, is_foreign};
use super::volume::Volume;
use crate::Result;

/// The last recovery after which only the data of its pod count.
const FINISHED: &str = "POD_RECOVERY";
/// One whose pod was not yet seen to serve.
const UNFINISHED: &str = "POD_UNFINISHED_RECOVERY";
/// One after which only the data of the other pods count.
const EMPTY: &str = "POD_EMPTY";
/// How long a pod looks for the leader or the procedure that it needs. A new pod's DNS and network may not work at once.
const TIMEOUT: Duration = Duration::from_secs(30);
const RUNBOOK: &str = "deploy/manual/runbook-lost-quorum.md#an-interrupted-recovery";

/// Changes the volume as the recoveries ask. Returns the list of members if a new cluster is to be forced.
pub(super) async fn follow(context: &Context) -> Result<Option<String>> {
    if let Some(id) = variable(EMPTY).filter(|id| is_own(context, id)) {
        follow_unfinished(context, &id, Role::Emptied).await?;
    }
    let is_forced =
        variable(FORCE).is_some_and(|it| ["1", "t", "true"].contains(&&*it.to_lowercase()));
    let mut forced_list = is_forced.then(|| variable(LIST).unwrap_or_default());
    let mut finished = variable(FINISHED);
    let mut unfinished = variable(UNFINISHED);
    // A ConfigMap outlasts upgrades, and may have only one variable for both.
    if is_forced && unfinished.is_none() {
        unfinished = finished.take();
    }
    // Whoever forces another pod by hand has given that recovery up.
    let is_meant = |id: &String| {
        forced_list.as_ref().is_none_or(|list| list.starts_with(&format!("{}=", split(id).0)))
    };
    if let Some(id) = unfinished.filter(is_meant) {
        let role = match (is_own(context, &id), is_forced) {
            (true, true) => Role::Forced,
            (true, false) => Role::Restored,
            (false, true) => Role::BesideForced,
            (false, false) => Role::BesideRestored,
        };
        if follow_unfinished(context, &id, role).await? {
            return Ok(forced_list);
        }
        forced_list = None;
    }
    if let Some(id) = finished.filter(|_| forced_list.is_none()) {
        let role = if is_own(context, &id) { Role::Restored } else { Role::BesideRestored };
        // Such a ConfigMap may also name an unfinished restore here. That still has its data on the volume.
        match context.volume.restored(&id).try_exists()? {
            true => follow_unfinished(context, &id, role).await.map(drop)?,
            false => change_volume(context, &id, role)?,
        }
    }
    Ok(forced_list)
}

/// Notes that this member serves although a recovery is announced. A pod reads its variables only when it starts, so
/// the announcement is on the StatefulSet.
pub(super) async fn note_serving(context: &Context) -> Result {
    let set = kubernetes::statefulset(&context.names.statefulset).await;
    match set.ok().flatten().and_then(|set| set.recovery) {
        Some(id) if !context.volume.has_followed(&id)? => context.volume.mark_advanced(&id),
        _ => Ok(()),
    }
}

/// The job of `call_off_recovery`, which has the volume of the recovery's pod.
///
/// # Errors
/// The volume has followed that recovery already.
pub fn call_off(data_dir: &Path, id: &str) -> Result {
    if (Volume { data_dir: data_dir.into() }).call_off(id)? {
        return Ok(());
    }
    Err(Failure::error(format!("{} has followed the recovery already: see {RUNBOOK}", split(id).0)))
}

/// Returns whether the volume has followed it. Fails if the pod must start nothing: its next start reads the variables
/// anew.
async fn follow_unfinished(context: &Context, id: &str, role: Role) -> Result<bool> {
    let volume = &context.volume;
    let pod = Unfinished {
        role,
        has_data: volume.has_data(),
        has_followed: volume.has_followed(id)?,
        has_advanced: volume.has_advanced(id)?,
        is_awaited: false,
    };
    let step = match role {
        _ if !pod.needs_answers() => pod.next(Answers::default()),
        Role::Emptied if !pod.has_advanced => pod.next(ask_until_leader(context).await),
        _ => decide(context, id, pod).await,
    };
    // The shell takes a line with the whole id to mean that the volume has followed. It reads the other two by their
    // first words.
    match step {
        Step::Follow if role.is_first() && !volume.begin(id)? => {
            Err(Failure::error(held(id, "it was just called off")))
        }
        Step::Follow => change_volume(context, id, role).map(|()| true),
        Step::Skip(reason) => {
            volume.mark_advanced(id)?;
            log("warn", &format!("skipping the recovery of {}: {reason}", split(id).1), &[]);
            Ok(false)
        }
        Step::Hold(reason) => Err(Failure::error(held(id, reason))),
    }
}

/// Asks the others. If only the procedure is missing, it asks again once that has shown itself.
async fn decide(context: &Context, id: &str, pod: Unfinished) -> Step {
    let step = pod.next(ask(context, pod.role).await);
    if step != NOT_AWAITED {
        return step;
    }
    let is_awaited = timeout(TIMEOUT, heartbeat(context, id)).await.is_ok();
    context.waiting.set(None);
    Unfinished { is_awaited, ..pod }.next(ask(context, pod.role).await)
}

/// Completes when the procedure changes its annotation. Unlike an age, that depends on no machine's clock.
async fn heartbeat(context: &Context, id: &str) {
    let mut first_seen = None;
    loop {
        let reason = match kubernetes::statefulset(&context.names.statefulset).await {
            Ok(set) => {
                let seen = set.and_then(|set| set.heartbeat).filter(|text| text.starts_with(id));
                if *first_seen.get_or_insert_with(|| seen.clone()) != seen && seen.is_some() {
                    return;
                }
                "its procedure has yet to show that it runs".to_owned()
            }
            Err(error) => error.to_string(),
        };
        context.waiting.set(Some(format!("waiting to start: {}", held(id, &reason))));
        sleep(INTERVAL).await;
    }
}

fn held(id: &str, reason: &str) -> String {
    let (_, time) = split(id);
    format!(
        "the recovery of {time} is unfinished, and this pod keeps its data: {reason}; see {RUNBOOK}"
    )
}

fn change_volume(context: &Context, id: &str, role: Role) -> Result {
    let Context { names, own, volume, .. } = context;
    let restored = volume.restored(id);
    if role == Role::Restored && restored.try_exists()? {
        volume.replace_data(&restored, &names.peer_url(*own))?;
    }
    volume.once(id, || if role.is_first() { Ok(()) } else { volume.set_aside() })?;
    log("info", "this volume has followed the recovery", &[("recovery", id)]);
    Ok(())
}

async fn ask_until_leader(context: &Context) -> Answers {
    let start = Instant::now();
    loop {
        let answers = ask(context, Role::Emptied).await;
        let has_leader = answers.earlier.max(answers.recovered) == Cluster::HasLeader;
        if has_leader || start.elapsed() >= TIMEOUT {
            return answers;
        }
        sleep(INTERVAL).await;
    }
}

async fn ask(context: &Context, role: Role) -> Answers {
    let others = Pod::voters().filter(|pod| *pod != context.own);
    Answers::new(role, join_all(others.map(|pod| ask_voter(context, pod))).await)
}

async fn ask_voter(context: &Context, pod: Pod) -> Answer {
    let Context { own, peers, .. } = context;
    let at_peer_port = async {
        let members = peers.members(pod).await.filter(|members| !is_foreign(members))?;
        let state = if peers.has_leader(pod).await { Cluster::HasLeader } else { Cluster::Runs };
        Some((state, members.iter().any(|member| member.pod == Some(*own))))
    };
    let (listed, health, is_live) =
        tokio::join!(at_peer_port, peers.health(pod), peers.is_live(pod));
    let (peer_port, lists_this_pod) = listed.unwrap_or_default();
    let metrics_port = match health {
        Health::Ready => Cluster::HasLeader,
        _ if is_live => Cluster::Runs,
        _ => Cluster::Silent,
    };
    Answer { peer_port, lists_this_pod, metrics_port }
}

pub(super) fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn is_own(context: &Context, id: &str) -> bool {
    split(id).0 == context.names.name(context.own)
}

/// The pod and the time of a recovery.
fn split(id: &str) -> (&str, &str) {
    id.split_once('.').unwrap_or((id, ""))
}
