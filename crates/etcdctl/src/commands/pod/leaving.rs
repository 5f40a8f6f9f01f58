//! Gathers what the rules of stopping need, and takes their steps.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::context::Context;
use super::kubernetes::{self, Error};
use super::names::Pod;
use super::progress::INTERVAL;
use super::rules::stop::{Api, Situation, Step};
use super::server::{STOP_TIMEOUT, Server};
use super::surplus::Surplus;
use super::survey::Survey;
use crate::Result;

/// A member counts as unwell once it has failed this many checks and has not been ready for
/// `UNREADY_TIME`.
const UNREADY_CHECKS: u32 = 3;
const UNREADY_TIME: Duration = Duration::from_secs(10);

/// Keeps a [`Situation`] up to date.
struct Observer {
    situation: Situation,
    /// The time of the kubelet's signal.
    start: Instant,
    /// When the server must stop, if the Kubernetes API has told.
    deadline: Option<Instant>,
    last_change: Instant,
    last_ready: Instant,
    failed_checks: u32,
}

/// Completes when the server may stop, or has exited. Returns why.
pub(super) async fn wait_for_turn(context: &Context, server: &mut Server) -> Result<&'static str> {
    if context.own.is_replica {
        return Ok("a read replica has no vote");
    }
    let (mut observer, mut surplus) = (Observer::new(context.own), Surplus::default());
    while !server.has_exited()? {
        // The pods come before their health, so that a pod that was just replaced does not count as ready.
        let api_error = observer.ask_kubernetes(context).await;
        let survey = match observer.situation.api {
            Api::Deleted | Api::Silent => context.peers.survey().await,
            Api::NotDeleted | Api::AllStop | Api::Uninstalled => Survey::default(),
        };
        observer.note(&survey);
        let reason = match observer.situation.next(&context.names) {
            Step::Stop(reason) => return Ok(reason),
            Step::Drain => {
                server.drain()?;
                observer.situation.is_drained = true;
                "this member sends its clients away".to_owned()
            }
            Step::Wait(reason) => reason,
        };
        let hindrance = match api_error {
            Some(error) => Some(format!("cannot read this pod: {error}")),
            None => surplus.remove(context, survey.members.as_deref().unwrap_or_default()).await,
        };
        let hindrance = hindrance.map_or(String::new(), |it| format!("; {it}"));
        context.waiting.set(Some(format!("waiting to stop: {reason}{hindrance}")));
        sleep(INTERVAL).await;
    }
    Ok("the server has ended")
}

impl Observer {
    fn new(own: Pod) -> Observer {
        let now = Instant::now();
        Observer {
            situation: Situation { own: own.ordinal, ..Situation::default() },
            start: now,
            deadline: None,
            last_change: now,
            last_ready: now,
            failed_checks: 0,
        }
    }

    async fn ask_kubernetes(&mut self, context: &Context) -> Option<Error> {
        let (api, error) = match self.read_objects(context).await {
            Ok(api) => (api, None),
            Err(Error::Refused(_)) if is_service_gone(context).await => (Api::Uninstalled, None),
            Err(error) => (Api::Silent, Some(error)),
        };
        self.situation.api = api;
        self.situation.is_out_of_time = self.deadline.is_some_and(|it| Instant::now() >= it);
        error
    }

    async fn read_objects(&mut self, context: &Context) -> Result<Api, Error> {
        let Context { names, own, peers, .. } = context;
        let set = kubernetes::statefulset(&names.statefulset).await?;
        let Some(set) = set.filter(|set| set.replicas > 0) else { return Ok(Api::AllStop) };
        if kubernetes::is_namespace_deleted().await? {
            return Ok(Api::AllStop);
        }
        let mut terminating = BTreeSet::new();
        for pod in Pod::voters().filter(|pod| pod > own) {
            if kubernetes::grace_period(&names.name(pod)).await?.is_some() {
                terminating.insert(pod.ordinal);
            }
        }
        // A second deletion can shorten the grace period, but the kubelet keeps to the first.
        let grace_period = kubernetes::grace_period(&names.name(*own)).await?;
        let Some(grace_period) = grace_period else { return Ok(Api::NotDeleted) };
        self.deadline = self.start.checked_add(grace_period.saturating_sub(STOP_TIMEOUT));
        let situation = &mut self.situation;
        situation.size = set.replicas;
        situation.terminating = terminating;
        situation.changes_urls = set.peer_scheme.is_some_and(|it| it != names.peer_scheme);
        situation.lacks_password = set.has_password && !peers.has_password();
        Ok(Api::Deleted)
    }

    fn note(&mut self, survey: &Survey) {
        let situation = &mut self.situation;
        let ready: BTreeSet<u32> = survey.ready().map(|pod| pod.ordinal).collect();
        let running: BTreeSet<u32> = survey.running.iter().map(|pod| pod.ordinal).collect();
        if ready != situation.ready || running != situation.running {
            self.last_change = Instant::now();
        }
        self.failed_checks += 1;
        if ready.contains(&situation.own) {
            self.last_ready = Instant::now();
            self.failed_checks = 0;
        }
        situation.ready = ready;
        situation.running = running;
        situation.steady_for = self.last_change.elapsed();
        situation.is_unwell =
            self.failed_checks >= UNREADY_CHECKS && self.last_ready.elapsed() >= UNREADY_TIME;
        situation.voters = survey.members.as_ref().map(|members| {
            let pods = members.iter().filter(|it| !it.is_learner).filter_map(|it| it.pod);
            pods.filter(|pod| !pod.is_replica).map(|pod| pod.ordinal).collect()
        });
        let own = Some(Pod::voter(situation.own));
        situation.is_learner =
            survey.members.iter().flatten().any(|it| it.is_learner && it.pod == own);
    }
}

/// Whether DNS works, and does not know the members' Service.
async fn is_service_gone(context: &Context) -> bool {
    let service = context.names.domain.clone();
    let is_known = |host: &str| etcd_srv::resolve_host(host, 0).is_ok();
    // DNS may come back between two lookups.
    let look_up =
        move || !is_known(&service) && is_known("kubernetes.default.svc") && !is_known(&service);
    spawn_blocking(look_up).await.unwrap_or(false)
}
