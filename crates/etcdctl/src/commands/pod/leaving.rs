//! Decides when the server of a deleted pod may stop. Kubernetes deletes pods without regard to the quorum: several at
//! once when it scales down, and one while another is down when it updates them.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::context::Context;
use super::kubernetes::{self, Error};
use super::names::{Names, Pod};
use super::progress::{INTERVAL, Progress};
use super::server::{STOP_TIMEOUT, Server};
use super::surplus::Surplus;
use crate::Result;

/// A member that has not been ready for so long, and in so many checks, is of no use to its cluster.
const UNREADY_CHECKS: u32 = 3;
const UNREADY_TIME: Duration = Duration::from_secs(10);
/// Longer than a check takes when nothing answers.
const HEAD_START: Duration = Duration::from_secs(30);

/// What a deleted pod of the voters' StatefulSet knows. Pods are given by their ordinals.
#[derive(Default)]
struct Situation {
    own: u32,
    /// The size of the StatefulSet, or 0 until the Kubernetes API has answered.
    size: u32,
    /// Whether the StatefulSet's template has other peer URLs.
    changes_urls: bool,
    /// `None` if no member answers.
    voters: Option<BTreeSet<u32>>,
    is_learner: bool,
    ready: BTreeSet<u32>,
    /// The pods that answer at their peer port.
    running: BTreeSet<u32>,
    /// Since the kubelet's signal.
    waited: Duration,
    /// The deleted pods with a higher ordinal.
    terminating: BTreeSet<u32>,
    /// Whether this member has not been ready for a while.
    is_unwell: bool,
    is_drained: bool,
}

#[derive(Debug)]
enum Step {
    Stop,
    /// Send the clients away, so that the member can be removed without failing their calls.
    Drain,
    Wait(String),
}

impl Situation {
    fn next(&self, names: &Names) -> Step {
        let mut others = self.voters.clone().unwrap_or((0..self.size).chain([self.own]).collect());
        let is_voter = others.remove(&self.own);
        let name = |ordinal: &u32| names.name(Pod::voter(*ordinal));
        match self.own < self.size {
            _ if self.size == 0 && is_voter && !self.is_unwell => self.stop_unasked(&others, name),
            _ if self.size == 0 => Step::Stop,
            true if is_voter => self.restart(&others, name),
            // A learner may be promoted at any moment.
            false if self.is_learner || is_voter && self.is_drained => {
                Step::Wait("this member is being removed".to_owned())
            }
            false if is_voter => self.leave(&others, name),
            _ => Step::Stop,
        }
    }

    /// Without the Kubernetes API, other pods may be ending too. So the higher ones get a head start, and a member stops
    /// only while all others run. A rollback of the chart takes the API away, and closes the metrics ports.
    fn stop_unasked(&self, others: &BTreeSet<u32>, name: impl Fn(&u32) -> String) -> Step {
        let turn = others.range(self.own..).fold(HEAD_START, |turn, _| turn + HEAD_START);
        if others.is_empty() {
            Step::Stop
        } else if self.waited < turn {
            Step::Wait("the Kubernetes API does not say why".to_owned())
        } else if let Some(silent) = others.difference(&self.running).next() {
            Step::Wait(format!("{} does not answer, nor does the Kubernetes API", name(silent)))
        } else {
            Step::Stop
        }
    }

    /// One voter leaves at a time, and only if those that stay have a quorum without it.
    fn leave(&self, others: &BTreeSet<u32>, name: impl Fn(&u32) -> String) -> Step {
        let is_ready = |it: &u32| self.ready.contains(it);
        let staying = others.range(..self.size).filter(|it| is_ready(it)).count();
        match others.range(self.size..).rfind(|it| **it > self.own || !is_ready(it)) {
            Some(first) => Step::Wait(format!("{} is removed first", name(first))),
            None if staying <= self.size as usize / 2 => Step::Wait(format!(
                "only {staying} of the {} members that stay are ready",
                self.size
            )),
            None => Step::Drain,
        }
    }

    fn restart(&self, others: &BTreeSet<u32>, name: impl Fn(&u32) -> String) -> Step {
        // A cluster of one or two has no quorum without this member.
        let missing = (0..self.size).find(|it| *it != self.own && !others.contains(it));
        let missing = missing.filter(|_| others.len() < 2 && self.size > 2);
        if self.is_unwell && !self.is_drained {
            Step::Stop
        } else if self.changes_urls {
            Step::Wait("TLS between the members cannot be turned on or off: undo that".to_owned())
        } else if let Some(missing) = missing {
            Step::Wait(format!("{} joins first", name(&missing)))
        } else if self.is_drained {
            Step::Stop
        } else if let Some(surplus) = others.range(self.size..).next_back() {
            Step::Wait(format!("{} is removed first", name(surplus)))
        } else if let Some(unready) = others.difference(&self.ready).next() {
            Step::Wait(format!("{} is not ready", name(unready)))
        } else if let Some(first) = others.intersection(&self.terminating).last() {
            Step::Wait(format!("{} restarts first", name(first)))
        } else {
            Step::Stop
        }
    }

    /// Returns the grace period if this pod was deleted while its StatefulSet wants pods. Otherwise the kubelet restarts
    /// the container or shuts the node down, or the whole cluster stops.
    async fn read_kubernetes(&mut self, names: &Names) -> Result<Option<Duration>, Error> {
        let set = kubernetes::statefulset(&names.statefulset).await?;
        let Some(set) = set.filter(|set| set.replicas > 0) else { return Ok(None) };
        if kubernetes::is_namespace_deleted().await? {
            return Ok(None);
        }
        let mut terminating = BTreeSet::new();
        for pod in Pod::voters().filter(|pod| pod.ordinal > self.own) {
            if kubernetes::grace_period(&names.name(pod)).await?.is_some() {
                terminating.insert(pod.ordinal);
            }
        }
        let grace_period = kubernetes::grace_period(&names.name(Pod::voter(self.own))).await?;
        (self.size, self.terminating) = (set.replicas, terminating);
        self.changes_urls = set.peer_scheme.is_some_and(|scheme| scheme != names.peer_scheme);
        Ok(grace_period)
    }
}

/// Completes when the server may stop, or has exited.
pub(super) async fn wait_for_turn(context: &Context, server: &mut Server) -> Result {
    let Context { names, own, peers, .. } = context;
    let mut situation = Situation { own: own.ordinal, ..Situation::default() };
    let (mut progress, mut api_errors) = (Progress::default(), Progress::default());
    let mut surplus = Surplus::default();
    let (start, mut last_ready, mut failed_checks) = (Instant::now(), Instant::now(), 0);
    while !own.is_replica && !server.has_exited()? {
        // The pods come before their health, so that a pod that was just replaced does not count as ready.
        match situation.read_kubernetes(names).await {
            // A second deletion can shorten the grace period, but the kubelet keeps to the first.
            Ok(Some(grace_period)) if start.elapsed() + STOP_TIMEOUT < grace_period => {}
            Ok(_) | Err(Error::NoAccount(_)) => break,
            Err(error) => api_errors.report(format!("cannot read this pod: {error}")),
        }
        let survey = peers.survey().await;
        situation.ready = survey.ready().map(|pod| pod.ordinal).collect();
        situation.running = survey.running.iter().map(|pod| pod.ordinal).collect();
        situation.waited = start.elapsed();
        situation.voters = survey.members.as_ref().map(|members| {
            let pods = members.iter().filter(|it| !it.is_learner).filter_map(|it| it.pod);
            pods.filter(|pod| !pod.is_replica).map(|pod| pod.ordinal).collect()
        });
        let mut members = survey.members.iter().flatten();
        situation.is_learner = members.any(|it| it.is_learner && it.pod == Some(*own));
        failed_checks += 1;
        if situation.ready.contains(&own.ordinal) {
            (last_ready, failed_checks) = (Instant::now(), 0);
        }
        situation.is_unwell =
            failed_checks >= UNREADY_CHECKS && last_ready.elapsed() >= UNREADY_TIME;
        match situation.next(names) {
            Step::Stop => break,
            Step::Drain => {
                server.drain()?;
                situation.is_drained = true;
            }
            Step::Wait(reason) => progress.report(format!("waiting to stop: {reason}")),
        }
        surplus.remove(context, survey.members.as_deref().unwrap_or_default()).await;
        sleep(INTERVAL).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::names::tests::names;
    use super::*;

    /// `pods` has a letter for each pod: `r` is a ready voter, `t` one that is terminating too, `u` an unready voter,
    /// and `-` no voter.
    fn situation(pods: &str, own: u32, size: u32) -> Situation {
        let of = |kinds: &str| {
            (0..).zip(pods.chars()).filter(|it| kinds.contains(it.1)).map(|it| it.0).collect()
        };
        let mut terminating: BTreeSet<u32> = of("t");
        terminating.retain(|it| *it > own);
        Situation {
            own,
            size,
            voters: Some(of("rtu")),
            ready: of("rt"),
            terminating,
            ..Situation::default()
        }
    }

    #[track_caller]
    fn check(situation: Situation, expected: &str) {
        let step = format!("{:?}", situation.next(&names()));
        assert!(step.contains(expected), "{step}");
    }

    #[test]
    fn a_member_restarts_only_while_all_other_voters_are_ready() {
        check(situation("rrt", 2, 3), "Stop");
        check(situation("urt", 2, 3), "etcd-0 is not ready");
        check(situation("rrurt", 4, 5), "etcd-2 is not ready");
        check(situation("rrt--", 2, 5), "Stop");
        check(situation("t", 0, 1), "Stop");
        check(Situation { voters: None, ..situation("urt", 2, 3) }, "etcd-0 is not ready");
    }

    #[test]
    fn members_that_are_deleted_together_restart_one_by_one() {
        check(situation("ttt", 2, 3), "Stop");
        check(situation("ttt", 1, 3), "etcd-2 restarts first");
        check(situation("ttu", 1, 3), "etcd-2 is not ready");
        check(situation("ttr", 1, 3), "Stop");
    }

    #[test]
    fn a_member_that_does_not_serve_or_vote_waits_for_nobody() {
        check(Situation { is_unwell: true, ..situation("uuu", 2, 3) }, "Stop");
        check(situation("ur-", 2, 3), "Stop");
        check(situation("ur-", 2, 1), "Stop");
    }

    #[test]
    fn surplus_voters_leave_one_by_one_and_before_an_update() {
        check(situation("ttt", 2, 1), "Drain");
        check(situation("ttt", 1, 1), "etcd-2 is removed first");
        check(situation("ttt", 0, 1), "etcd-2 is removed first");
        check(situation("rrrut", 4, 3), "etcd-3 is removed first");
        check(Situation { is_drained: true, ..situation("ru", 1, 1) }, "is being removed");
        check(Situation { is_drained: true, ..situation("rru", 2, 3) }, "Stop");
    }

    #[test]
    fn a_voter_leaves_only_if_a_majority_of_the_rest_is_ready() {
        check(situation("urrtt", 4, 3), "Drain");
        check(situation("uurtt", 4, 3), "only 1 of the 3");
        check(situation("urt", 2, 2), "only 1 of the 2");
        check(situation("--t", 2, 1), "only 0 of the 1");
        check(Situation { is_unwell: true, ..situation("uu", 1, 1) }, "only 0 of the 1");
    }

    #[test]
    fn a_surplus_learner_runs_until_it_is_removed() {
        check(Situation { is_learner: true, ..situation("r-", 1, 1) }, "is being removed");
        check(Situation { is_learner: true, ..situation("r-", 1, 3) }, "Stop");
    }

    #[test]
    fn a_growing_cluster_gets_three_voters_before_one_restarts() {
        check(situation("t--", 0, 3), "etcd-1 joins first");
        check(Situation { is_drained: true, ..situation("ru-", 1, 3) }, "etcd-2 joins first");
        check(situation("rt", 1, 2), "Stop");
    }

    #[test]
    fn without_the_kubernetes_api_members_stop_in_turn_and_only_while_all_others_run() {
        let after = |seconds, own, running: &[u32]| Situation {
            waited: Duration::from_secs(seconds),
            running: running.iter().copied().collect(),
            ..situation("rrr", own, 0)
        };
        check(after(29, 2, &[0, 1, 2]), "does not say why");
        check(after(30, 2, &[0, 1, 2]), "Stop");
        check(after(59, 1, &[0, 1, 2]), "does not say why");
        check(after(60, 1, &[0, 1, 2]), "Stop");
        check(after(600, 1, &[0, 1]), "etcd-2 does not answer");
        check(situation("r", 0, 0), "Stop");
        check(situation("rr-", 2, 0), "Stop");
        check(Situation { is_unwell: true, ..situation("rru", 2, 0) }, "Stop");
    }

    #[test]
    fn a_change_of_the_peer_urls_stops_no_member() {
        check(
            Situation { changes_urls: true, ..situation("rrt", 2, 3) },
            "cannot be turned on or off",
        );
    }
}
