//! Watches the voters' pods during an update, and evicts those that the rules of updating name.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::atomic::Ordering;
use std::time::Duration;

use etcd_client_core::log::log;
use tokio::time::{Instant, sleep};

use super::context::Context;
use super::kubernetes::{self, Error};
use super::names::Pod;
use super::objects::{Container, PodObject};
use super::progress::Progress;
use super::rules::update::{Observed, Rollout, State};
use super::survey::{Health, Survey};

/// The pauses between two checks while an outdated pod is not ready, and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_secs(2);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// Enough to see that another pod keeps crashing.
const LINGER_TIME: Duration = Duration::from_secs(120);
/// This many restarts without becoming ready show that a container keeps crashing.
const CRASHES: u64 = 2;

/// By their uids, the pods that were not ready at the last check: since when, and their restarts until then.
type Unready = BTreeMap<String, (Instant, u64)>;

/// Read replicas need none of this: the last one becomes ready without the others.
pub(super) async fn evict_outdated(context: &Context) -> ! {
    if context.own.is_replica {
        pending().await
    }
    let (mut unready, mut progress) = (Unready::new(), Progress::default());
    loop {
        // A slow API must not make the times start over.
        if let Err(error) = step(context, &mut unready).await {
            progress.report(format!("cannot replace outdated pods now: {error}"));
        }
        sleep(if unready.is_empty() { IDLE_INTERVAL } else { BUSY_INTERVAL }).await;
    }
}

/// Keeps an up-to-date pod alive after its server has refused to start, so that it can evict
/// outdated pods while no member is ready. No other pod may be running to do that. For example, the
/// server of a removed member refuses to start until a quorum confirms the removal.
pub(super) async fn linger(context: &Context) {
    let Context { names, own, peers, .. } = context;
    let is_needed = async || {
        let revision = kubernetes::statefulset(&names.statefulset).await.ok()??.pending_revision?;
        let is_current = kubernetes::pod(&names.name(*own)).await.ok()??.revision == revision;
        (is_current && peers.ready_voter().await.is_none()).then_some(())
    };
    context.is_lingering.store(true, Ordering::Relaxed);
    let start = Instant::now();
    while start.elapsed() < LINGER_TIME && is_needed().await.is_some() {
        sleep(BUSY_INTERVAL).await;
    }
}

async fn step(context: &Context, unready: &mut Unready) -> Result<(), Error> {
    let Context { names, own, peers, .. } = context;
    let set = kubernetes::statefulset(&names.statefulset).await?;
    let Some((Some(revision), set)) = set.map(|set| (set.pending_revision.clone(), set)) else {
        unready.clear();
        return Ok(());
    };
    let mut objects = Vec::new();
    for pod in Pod::voters().filter(|pod| pod.ordinal < set.replicas) {
        objects.push(kubernetes::pod(&names.name(pod)).await?);
    }
    let earlier = std::mem::take(unready);
    if objects.iter().flatten().all(|it| it.is_ready || it.revision == revision) {
        return Ok(());
    }
    let survey = peers.survey().await;
    let mut pods = Vec::new();
    for (pod, object) in Pod::voters().zip(&objects) {
        let mut observed = Observed {
            state: State::Changing,
            is_outdated: false,
            has_run: false,
            unready_for: Duration::ZERO,
        };
        if let Some(object) = object {
            let first = earlier.get(&object.uid).copied();
            let (since, restarts) = first.unwrap_or((Instant::now(), object.restarts));
            observed.state = state(object, &survey, pod, object.restarts >= restarts + CRASHES);
            if pod == *own && context.is_lingering.load(Ordering::Relaxed) {
                observed.state = State::Changing;
            }
            observed.is_outdated = object.revision != revision;
            observed.has_run = object.restarts > 0;
            observed.unready_for = since.elapsed();
            if !object.is_ready {
                unready.insert(object.uid.clone(), (since, restarts));
            }
        }
        pods.push(observed);
    }
    let (has_quorum, is_persistent) = (survey.has_quorum(), set.is_persistent);
    let target = Rollout { own: own.ordinal as usize, pods, has_quorum, is_persistent }.next();
    if let Some((pod, Some(object))) = target.and_then(|n| Pod::voters().zip(&objects).nth(n)) {
        let name = names.name(pod);
        kubernetes::evict(&name, object).await?;
        log("info", "evicted an outdated pod that ran no member", &[("pod", &name)]);
    }
    Ok(())
}

fn state(object: &PodObject, survey: &Survey, pod: Pod, keeps_crashing: bool) -> State {
    match (&object.container, survey.health.get(&pod)) {
        (_, Some(Health::Ready)) => State::Running,
        _ if object.grace_period.is_some() => State::Changing,
        // The kubelet's report may be late.
        _ if object.is_ready || survey.running.contains(&pod) => State::Running,
        (_, Some(Health::Empty | Health::Foreign)) => State::Idle,
        (Container::Running, _) => State::Running,
        (Container::Stuck(_), _) => State::Stuck,
        (Container::Ended, _) if keeps_crashing => State::Stuck,
        (Container::Ended, _) => State::Changing,
    }
}
