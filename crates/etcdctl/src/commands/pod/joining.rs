//! Decides how the server starts. A pod without data joins the cluster, and only the first one ever founds it.

use std::env;

use etcd_cli::Failure;
use etcd_proto::etcdserverpb::{MemberAddRequest, MemberListRequest};
use tokio::time::sleep;

use super::context::Context;
use super::names::Pod;
use super::peers::{Health, Member, Survey};
use super::progress::{INTERVAL, Progress};
use super::{kubernetes, placeholder};
use crate::Result;
use crate::client::method::ADD_AUTO_PROMOTE;
use crate::log::log;

const LIST: &str = "ETCD_INITIAL_CLUSTER";
const FORCE: &str = "ETCD_FORCE_NEW_CLUSTER";
const STATE: &str = "ETCD_INITIAL_CLUSTER_STATE";

/// The server ignores these settings once it has data.
#[derive(PartialEq, Eq)]
pub(super) enum Start {
    /// With the list of members that the pod's variables have.
    Restart,
    /// With this list, which has only this member.
    Found(String),
    /// With this list.
    Join(String),
}

impl Start {
    /// `None` if the volume has no data. A member with data needs nobody's answer to start.
    pub(super) fn from_volume(context: &Context) -> Result<Option<Start>> {
        let volume = &context.volume;
        // All pods have the same variables, and each would force a cluster of its own.
        if is_forced() && env::var(LIST).ok() != Some(only_own(context)) {
            return Err(Failure::error(format!(
                "{FORCE} is set, so only a pod starts that is the one member in {LIST}"
            )));
        }
        let start =
            if volume.is_founding() { Start::Found(only_own(context)) } else { Start::Restart };
        Ok(volume.has_data().then_some(start))
    }

    /// `None` unless a member answers, and lists this one.
    pub(super) async fn with_current_members(context: &Context) -> Option<Start> {
        join(context, &context.peers.survey().await)
    }

    pub(super) fn variables(&self) -> Vec<(&str, &str)> {
        match self {
            Start::Restart => vec![(STATE, "existing")],
            Start::Found(list) => vec![(STATE, "new"), (LIST, list)],
            Start::Join(list) => vec![(STATE, "existing"), (LIST, list), (FORCE, "false")],
        }
    }
}

/// Waits until a pod without data can start its server.
pub(super) async fn found_or_join(context: &Context) -> Result<Start> {
    if is_forced() {
        return Err(Failure::error(format!("{FORCE} is set, but this pod has no data")));
    }
    context.volume.mark_founding(false)?;
    let steps = async {
        let mut progress = Progress::default();
        loop {
            match step(context).await {
                Ok(start) => return start,
                Err(reason) => progress.report(format!("waiting to start: {}", reason.message)),
            }
            sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        start = steps => Ok(start),
        error = placeholder::serve() => Err(Failure::error(format!("the metrics port: {error}"))),
    }
}

/// Whether a cluster with a quorum does not have this pod as a member.
pub(super) async fn is_removed(context: &Context) -> bool {
    let survey = context.peers.survey().await;
    let is_ready = survey.ready().any(|pod| pod == context.own);
    if is_ready || survey.members.is_none() || survey.lists(context.own) {
        return false;
    }
    let Ok(client) = context.peers.client(&survey).await else { return false };
    client.timed().call(MemberListRequest { linearizable: true }).await.is_ok_and(|list| {
        list.members.iter().all(|it| context.names.pod_at(&it.peer_urls) != Some(context.own))
    })
}

/// The error says what the pod waits for.
async fn step(context: &Context) -> Result<Start> {
    let Context { names, own, peers, .. } = context;
    let survey = peers.survey().await;
    if let Some(start) = join(context, &survey) {
        return Ok(start);
    }
    let set = kubernetes::statefulset(&names.statefulset(own.is_replica)).await;
    let size = set.map_err(Failure::error)?.map_or(0, |set| set.replicas);
    if own.ordinal >= size {
        return Err(Failure::error("the StatefulSet does not want this pod"));
    }
    if survey.members.is_none() {
        check_all_empty(context, size).await?;
        context.volume.mark_founding(true)?;
        log("info", "no pod has data, so this one founds the cluster", &[]);
        return Ok(Start::Found(only_own(context)));
    }
    let client = peers.client(&survey).await?.timed();
    let add = MemberAddRequest { peer_urls: vec![names.peer_url(*own)], is_learner: true };
    match own.is_replica {
        true => client.call(add).await?,
        false => client.call_method(ADD_AUTO_PROMOTE, add).await?,
    };
    Err(Failure::error("this pod was added as a learner"))
}

/// A silent pod may have the cluster's data, so a new cluster needs an answer for each pod and each volume.
async fn check_all_empty(context: &Context, size: u32) -> Result {
    let Context { names, own, peers, .. } = context;
    if *own != Pod::voter(0) {
        return Err(Failure::error("no member answers, and only the first pod founds a cluster"));
    }
    if env::var(STATE).is_ok_and(|state| state == "existing") {
        return Err(Failure::error(format!(
            "no member answers, and {STATE} is `existing`; for a new, empty cluster delete the \
             ConfigMap {}-members, and then this pod",
            names.statefulset
        )));
    }
    for pod in Pod::voters().chain(Pod::replicas()).filter(|pod| pod != own) {
        let (name, claim) = (names.name(pod), names.claim(pod));
        let is_wanted = !pod.is_replica && pod.ordinal < size;
        if !is_wanted && !kubernetes::has_claim(&claim).await.map_err(Failure::error)? {
            continue;
        }
        if peers.health(pod).await != Health::Empty {
            return Err(Failure::error(format!(
                "no member answers, and {name} may have the cluster's data; a new cluster is \
                 founded once that pod runs without data{}",
                if is_wanted {
                    String::new()
                } else {
                    format!(", or the claim {claim} is deleted")
                }
            )));
        }
    }
    Ok(())
}

fn is_forced() -> bool {
    env::var(FORCE).is_ok_and(|value| ["1", "t", "true"].contains(&&*value.to_lowercase()))
}

fn only_own(context: &Context) -> String {
    let Context { names, own, .. } = context;
    format!("{}={}", names.name(*own), names.peer_url(*own))
}

fn join(context: &Context, survey: &Survey) -> Option<Start> {
    let entries = |member: &Member| {
        let name = member.pod.map_or(format!("{:x}", member.id), |pod| context.names.name(pod));
        Vec::from_iter(member.peer_urls.iter().map(|url| format!("{name}={url}")))
    };
    let list = Vec::from_iter(survey.members.iter().flatten().flat_map(entries));
    survey.lists(context.own).then(|| Start::Join(list.join(",")))
}
