//! Looks after a member that runs.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::authentication::check_password;
use super::context::Context;
use super::progress::INTERVAL;
use super::rules::start::HAS_SERVED;
use super::surplus::Surplus;
use super::survey::{Health, is_foreign};
use super::{joining, kubernetes, recovery};
use crate::Result;

/// The pauses between two checks of a member that is not ready, and of one that has nothing to do.
const UNREADY_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The pause while it founds the cluster, which takes writes before a check has seen it serve and set the mark.
const FOUNDING_INTERVAL: Duration = Duration::from_millis(20);
/// A tool that replaces the ConfigMap removes its mark.
const MARK_RENEWAL: Duration = Duration::from_secs(600);
/// A member says why it is not ready only after this time, which is longer than a normal start or
/// election.
const QUIET_TIME: Duration = Duration::from_secs(15);

/// Why a member must not run in this pod.
pub(super) enum Misplaced {
    /// The cluster does not list it.
    Removed,
    /// Its data are a copy of the member with this peer URL. That could not be seen on the volume
    /// before the start.
    Copied(String),
}

/// Removes surplus members while this one is ready, and says why if it is not.
pub(super) async fn look_after(context: &Context, has_served: &mut bool) -> Misplaced {
    let Context { own, peers, waiting, .. } = context;
    let (mut surplus, mut last_ready) = (Surplus::default(), Instant::now());
    let mut password = String::new();
    let mut last_marked = None;
    loop {
        if peers.health(*own).await != Health::Ready {
            if context.volume.is_founding() && last_ready.elapsed() < QUIET_TIME {
                sleep(FOUNDING_INTERVAL).await;
                continue;
            }
            if joining::is_removed(context).await {
                return Misplaced::Removed;
            }
            if last_ready.elapsed() >= QUIET_TIME {
                waiting.set(Some(format!("waiting to serve: {}", joining::advice(context).await)));
            }
            sleep(UNREADY_INTERVAL).await;
            continue;
        }
        *has_served = true;
        let unmarked = mark_installation(context, &mut last_marked).await;
        let members = peers.members(*own).await;
        if let Some(members) = members.as_deref().filter(|members| is_foreign(members)) {
            return Misplaced::Copied(members[0].peer_urls.join(","));
        }
        let marked = mark_volume(context, members.is_some());
        let noted = recovery::note_serving(context).await;
        let mut hindrance = marked.and(noted).err().map(|it| it.message);
        if let Some(members) = members.filter(|_| !own.is_replica) {
            hindrance = surplus.remove(context, &members).await.or(hindrance);
        }
        waiting.set(check_password(context, &mut password).await.or(hindrance).or(unmarked));
        sleep(if surplus.is_empty() { IDLE_INTERVAL } else { INTERVAL }).await;
        last_ready = Instant::now();
    }
}

/// Records what a ready member shows. `is_listed` says that its members are pods of this release.
fn mark_volume(context: &Context, is_listed: bool) -> Result {
    let volume = &context.volume;
    volume.mark_founding(false)?;
    volume.mark_protected(context.enables_auth)?;
    if is_listed { volume.record_peer_url(&context.names.peer_url(context.own)) } else { Ok(()) }
}

/// Records outside of the volumes that a cluster has served, so that the pods found no empty one after losing them.
/// Without persistence, the chart has no such ConfigMap. Returns what keeps this pod from writing it.
async fn mark_installation(context: &Context, last_marked: &mut Option<Instant>) -> Option<String> {
    if last_marked.is_some_and(|time| time.elapsed() < MARK_RENEWAL) {
        return None;
    }
    let name = format!("{}-served", context.names.statefulset);
    let written = kubernetes::set_entry(&name, HAS_SERVED, "true").await;
    *last_marked = written.is_ok().then(Instant::now);
    let risk = "so the pods may bootstrap an empty cluster if they lose all volumes";
    written.err().map(|error| format!("cannot mark the ConfigMap {name}, {risk}: {error}"))
}
