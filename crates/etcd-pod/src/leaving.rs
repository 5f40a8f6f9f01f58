//! Gathers what the rules of stopping need, and takes their steps.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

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
    /// That of the values, until the Kubernetes API tells that of the deletion.
    grace_period: Duration,
    last_ready: Instant,
    failed_checks: u32,
}

/// Completes when the server may stop, or has exited. Returns why.
pub(super) async fn wait_for_turn(context: &Context, server: &mut Server) -> Result<&'static str> {
    if context.own.is_replica {
        return Ok("a read replica has no vote");
    }
    let (mut observer, mut surplus) = (Observer::new(context), Surplus::default());
    while !server.has_exited()? {
        let left = observer.grace_period.saturating_sub(STOP_TIMEOUT + observer.start.elapsed());
        let step = timeout(left, take_step(context, server, &mut observer, &mut surplus)).await;
        if let Some(reason) = step.unwrap_or(Ok(Some("the grace period ends")))? {
            return Ok(reason);
        }
    }
    Ok("the server has ended")
}

/// Returns why the server may stop, if it may.
async fn take_step(
    context: &Context,
    server: &mut Server,
    observer: &mut Observer,
    surplus: &mut Surplus,
) -> Result<Option<&'static str>> {
    // The pods come before their health, so that a pod that was just replaced does not count as ready.
    let (api, api_error) = match observer.read_objects(context).await {
        Ok(api) => (api, None),
        Err(Error::Unauthorized) => (Api::Unauthorized, None),
        Err(error) => (Api::Silent, Some(error)),
    };
    let survey = match api {
        Api::Deleted | Api::Silent => context.peers.survey().await,
        Api::NotDeleted | Api::AllStop | Api::Unauthorized => Survey::default(),
    };
    observer.note(api, &survey);
    let reason = match observer.situation.next(&context.names) {
        Step::Stop(reason) => return Ok(Some(reason)),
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
    Ok(None)
}

impl Observer {
    fn new(context: &Context) -> Observer {
        let situation = Situation { own: context.own.ordinal, ..Situation::default() };
        let (start, grace_period) = (Instant::now(), context.grace_period);
        Observer { situation, start, grace_period, last_ready: start, failed_checks: 0 }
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
        self.grace_period = grace_period;
        let situation = &mut self.situation;
        situation.size = set.replicas;
        situation.terminating = terminating;
        situation.changes_urls = set.peer_scheme.is_some_and(|it| it != names.peer_scheme);
        situation.lacks_password = set.has_password && !peers.has_password();
        Ok(Api::Deleted)
    }

    fn note(&mut self, api: Api, survey: &Survey) {
        let situation = &mut self.situation;
        situation.api = api;
        situation.ready = survey.ready().map(|pod| pod.ordinal).collect();
        situation.running = survey.running.iter().map(|pod| pod.ordinal).collect();
        self.failed_checks += 1;
        if situation.ready.contains(&situation.own) {
            self.last_ready = Instant::now();
            self.failed_checks = 0;
        }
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
