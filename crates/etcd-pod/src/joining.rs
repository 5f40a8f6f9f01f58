//! Gathers what the rules of starting need, and takes their steps.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::{env, fs};

use etcd_cli::Failure;
use etcd_client_core::log::log;
use etcd_client_core::method::ADD_AUTO_PROMOTE;
use etcd_proto::etcdserverpb::{MemberAddRequest, MemberListRequest};
use tokio::time::sleep;

use super::context::Context;
use super::names::Pod;
use super::peers::{FOREIGN_DATA, NO_DATA};
use super::progress::INTERVAL;
use super::rules::start::{EmptyPod, HAS_SERVED, Local, STATE, Start, Step, why_unready};
use super::server::Server;
use super::survey::{Health, Survey};
use super::{kubernetes, placeholder, recovery};
use crate::Result;

/// The `--bump-revision` of a force, for a revision that is ahead of the clock.
const BUMP: &str = "POD_BUMP_REVISION";

/// Waits until the server can start.
pub(super) async fn wait_for_start(context: &Context) -> Result<Start> {
    let volume = &context.volume;
    let forced_list = recovery::follow(context).await?;
    let local = Local {
        has_data: volume.has_data(),
        is_founding: volume.is_founding(),
        peer_urls: volume.peer_urls(),
        forced_list,
        has_backup: env::var_os("ETCD_BACKUP_URL").is_some_and(|url| !url.is_empty()),
    };
    let first = local.next(&context.names, context.own);
    if let Step::Ask = first {
        volume.mark_founding(false)?;
        volume.record_peer_url(&context.names.peer_url(context.own))?;
    }
    let answer = if local.has_data { FOREIGN_DATA } else { NO_DATA };
    let start = tokio::select! {
        biased;
        start = take_steps(context, &local) => start,
        error = placeholder::serve(answer, None) => Err(Failure::error(format!("the metrics port: {error}"))),
    };
    context.waiting.set(None);
    start
}

/// `None` unless a member answers, and lists this one.
pub(super) async fn with_current_members(context: &Context) -> Option<Start> {
    Start::join(&context.names, context.own, &context.peers.survey().await.members?)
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

/// What to do about a member that has not been ready for a while.
pub(super) async fn advice(context: &Context) -> String {
    let members = context.peers.members(context.own).await.unwrap_or_default();
    let set = kubernetes::statefulset(&context.names.statefulset).await;
    why_unready(&members, set.ok().flatten().map(|set| set.replicas))
}

async fn take_steps(context: &Context, local: &Local) -> Result<Start> {
    let mut survey = Survey::default();
    let mut step = local.next(&context.names, context.own);
    loop {
        let reason = match step {
            Step::Ask => {
                survey = context.peers.survey().await;
                step = look_around(context, &survey).await.next(&context.names);
                continue;
            }
            Step::Start(start @ Start::Found(_)) if !local.has_data => {
                context.volume.mark_founding(true)?;
                log("info", "no pod has data, so this one bootstraps the cluster", &[]);
                return Ok(start);
            }
            Step::Start(start) => return Ok(start),
            Step::Force => return force(context).await.map(|()| Start::Restart),
            Step::Separate => return separate(context).await.map(|()| Start::Restart),
            Step::Fail(reason) => return Err(Failure::error(reason)),
            Step::Add => match add(context, &survey).await {
                Ok(()) => "this pod was added as a learner".to_owned(),
                Err(failure) => failure.message,
            },
            Step::Wait(reason) => reason,
        };
        context.waiting.set(Some(format!("waiting to start: {reason}")));
        sleep(INTERVAL).await;
        step = local.next(&context.names, context.own);
    }
}

async fn look_around(context: &Context, survey: &Survey) -> EmptyPod {
    let Context { names, own, .. } = context;
    let set = kubernetes::statefulset(&names.statefulset(own.is_replica)).await;
    let size = set.map(|set| set.map_or(0, |set| set.replicas)).map_err(|it| it.to_string());
    // Checking the volumes takes many calls, so only the pod that may found the cluster does it.
    let volumes = match size {
        Ok(size) if survey.members.is_none() && *own == Pod::voter(0) => {
            volumes(context, size).await.map_err(|error| error.to_string())
        }
        _ => Err("the volumes were not checked".to_owned()),
    };
    let is_existing =
        env::var_os(HAS_SERVED).is_some() || env::var(STATE).is_ok_and(|it| it == "existing");
    EmptyPod { own: *own, members: survey.members.clone(), size, is_existing, volumes }
}

async fn volumes(context: &Context, size: u32) -> Result<BTreeMap<Pod, Health>, kubernetes::Error> {
    let mut volumes = BTreeMap::new();
    for pod in Pod::voters().chain(Pod::replicas()).filter(|pod| *pod != context.own) {
        let is_wanted = !pod.is_replica && pod.ordinal < size;
        if is_wanted || kubernetes::has_claim(&context.names.claim(pod)).await? {
            volumes.insert(pod, context.peers.health(pod).await);
        }
    }
    Ok(volumes)
}

async fn add(context: &Context, survey: &Survey) -> Result {
    let client = context.peers.client(survey).await?.timed();
    let peer_urls = vec![context.names.peer_url(context.own)];
    let add = MemberAddRequest { peer_urls, is_learner: true };
    match context.own.is_replica {
        true => client.call(add).await?,
        false => client.call_method(ADD_AUTO_PROMOTE, add).await?,
    };
    Ok(())
}

/// Unlike the server's flag, this uses no revision or lease id again that the lost members may have given out. It does
/// nothing to data that are forced already.
async fn force(context: &Context) -> Result {
    if !recover(context, vec!["force-new-cluster".into()], &context.volume.data_dir).await? {
        return Err(Failure::error("the member could not be forced"));
    }
    context.volume.move_replaced_out()
}

/// Restores the data as a cluster with new ids. A server on the data themselves would dial the original's members.
async fn separate(context: &Context) -> Result {
    let Context { names, own, volume, .. } = context;
    let restored = volume.cleared("new")?;
    let members = format!("--initial-cluster={}", names.entry(*own));
    let arguments = vec!["restore".into(), volume.data_dir.clone().into(), members.into()];
    if !recover(context, arguments, &restored).await? {
        return Err(Failure::error("the data could not be restored, and are unchanged"));
    }
    volume.replace_data(&restored, &names.peer_url(*own))?;
    log("info", "the data are now those of a separate cluster", &[]);
    Ok(())
}

/// Runs `etcdutl member` on `data_dir`, with the member's other variables. Returns whether it has succeeded.
async fn recover(context: &Context, arguments: Vec<OsString>, data_dir: &Path) -> Result<bool> {
    let program = Path::new(&context.command[0]).with_file_name("etcdutl");
    let mut command = [vec![program.into(), "member".into()], arguments].concat();
    command.extend(recovery::variable(BUMP).map(|bump| format!("--bump-revision={bump}").into()));
    // Only the volume is writable.
    let scratch = context.volume.cleared("tmp")?;
    fs::create_dir(&scratch).map_err(|error| Failure::io("mkdir", &scratch, &error))?;
    let [scratch, data_dir] = [&scratch, data_dir].map(Path::to_string_lossy);
    let mut process =
        Server::start(&command, &[("TMPDIR", &scratch), ("ETCD_DATA_DIR", &data_dir)])?;
    let status = process.exited().await?;
    context.volume.cleared("tmp").map(|_| status.success())
}
