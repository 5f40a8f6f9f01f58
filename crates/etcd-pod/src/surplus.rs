//! Removes the members whose pods a StatefulSet no longer wants, once they serve no clients.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_cli::Failure;
use etcd_client_core::log::log;
use etcd_proto::etcdserverpb::MemberRemoveRequest;
use tokio::time::Instant;

use super::context::Context;
use super::kubernetes;
use super::names::Pod;
use super::survey::{Health, Member};
use crate::Result;

/// How long a member gets to finish its clients' requests after it has closed its ports.
const DRAIN_TIME: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Surplus {
    /// The surplus members of the last check, each with the time since which it is not ready.
    members: BTreeMap<u64, Option<Instant>>,
}

impl Surplus {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Takes one step. Any number of pods may do so at once, since the cluster refuses a removal that costs its quorum.
    /// Returns what hinders it.
    pub(super) async fn remove(&mut self, context: &Context, members: &[Member]) -> Option<String> {
        let earlier = std::mem::take(&mut self.members);
        let surplus = match find(context, members).await {
            Ok(surplus) => surplus,
            Err(error) => return Some(format!("scaling cannot work: {error}")),
        };
        let mut due = Vec::new();
        for (id, pod) in surplus {
            let since = earlier.get(&id).copied().flatten().unwrap_or_else(Instant::now);
            let is_ready = context.peers.health(pod).await == Health::Ready;
            self.members.insert(id, (!is_ready).then_some(since));
            if !is_ready && earlier.get(&id).is_some_and(|it| it.is_some_and(has_drained)) {
                due.push((id, pod));
            }
        }
        let mut hindrance = None;
        for (id, pod) in due {
            let name = context.names.name(pod);
            match remove(context, id, members).await {
                Ok(true) => log("info", "removed the member of a surplus pod", &[("pod", &name)]),
                Ok(false) => {}
                Err(failure) => {
                    hindrance = Some(format!("cannot remove {name} yet: {}", failure.message));
                }
            }
        }
        hindrance
    }
}

fn has_drained(since: Instant) -> bool {
    since.elapsed() >= DRAIN_TIME
}

/// Without voters' pods the cluster is only stopped, so nothing is surplus.
async fn find(context: &Context, members: &[Member]) -> Result<Vec<(u64, Pod)>, kubernetes::Error> {
    let size = async |is_replica| {
        let set = kubernetes::statefulset(&context.names.statefulset(is_replica)).await?;
        Ok(set.map_or(0, |set| set.replicas))
    };
    let voters = size(false).await?;
    let mut pods = Vec::from_iter(members.iter().filter_map(|it| Some((it.id, it.pod?))));
    let replicas = if pods.iter().any(|(_, pod)| pod.is_replica) { size(true).await? } else { 0 };
    pods.retain(|(_, pod)| {
        voters > 0 && pod.ordinal >= if pod.is_replica { replicas } else { voters }
    });
    Ok(pods)
}

/// Returns whether this call has removed the member.
async fn remove(context: &Context, id: u64, members: &[Member]) -> Result<bool> {
    let client = context.peers.client(&context.peers.survey().await).await?;
    // The pods may have taken seconds to answer, and the StatefulSet may have grown again.
    if find(context, members).await.map_err(Failure::error)?.iter().all(|(it, _)| *it != id) {
        return Ok(false);
    }
    match client.timed().call(MemberRemoveRequest { id }).await {
        Err(error) if error.is("member not found") => Ok(false),
        removed => Ok(removed.map(|_| true)?),
    }
}
