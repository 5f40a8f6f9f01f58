//! When the server of a deleted pod may stop. Kubernetes deletes pods without regard to the quorum: several at once
//! when it scales down, and one while another is down when it updates them.

use std::collections::BTreeSet;

use crate::names::{Names, Pod};

/// What the Kubernetes API says about the kubelet's signal.
#[derive(Default, PartialEq, Eq)]
pub(crate) enum Api {
    /// This pod was deleted, and its StatefulSet wants pods.
    #[default]
    Deleted,
    /// The kubelet restarts the container, or shuts the node down.
    NotDeleted,
    /// The StatefulSet wants no pods, or it or the namespace is deleted.
    AllStop,
    /// It refuses the token, as after an uninstallation or a forced deletion.
    Unauthorized,
    /// It does not tell. What it has said before may be out of date.
    Silent,
}

/// What a deleted pod of the voters' StatefulSet knows. Pods are given by their ordinals.
#[derive(Default)]
pub(crate) struct Situation {
    pub(crate) own: u32,
    pub(crate) api: Api,
    /// The size of the StatefulSet, or 0 until the Kubernetes API has answered.
    pub(crate) size: u32,
    /// Whether the StatefulSet's template has other peer URLs.
    pub(crate) changes_urls: bool,
    /// Whether that template has root's password, and this pod does not.
    pub(crate) lacks_password: bool,
    /// The deleted pods with a higher ordinal.
    pub(crate) terminating: BTreeSet<u32>,
    /// `None` if no member answers.
    pub(crate) voters: Option<BTreeSet<u32>>,
    pub(crate) is_learner: bool,
    pub(crate) ready: BTreeSet<u32>,
    /// The pods that answer at their peer port.
    pub(crate) running: BTreeSet<u32>,
    /// Whether this member has not been ready for a while.
    pub(crate) is_unwell: bool,
    pub(crate) is_drained: bool,
}

#[derive(Debug)]
pub(crate) enum Step {
    Stop(&'static str),
    /// Send the clients away, so that the member can be removed without failing their calls.
    Drain,
    Wait(String),
}

impl Situation {
    pub(crate) fn next(&self, names: &Names) -> Step {
        let mut others = self.voters.clone().unwrap_or((0..self.size).chain([self.own]).collect());
        let is_voter = others.remove(&self.own);
        let is_surplus = self.size > 0 && self.own >= self.size;
        let name = |ordinal: &u32| names.name(Pod::voter(*ordinal));
        match self.api {
            Api::NotDeleted => Step::Stop("the pod is not deleted, so the kubelet does not wait"),
            Api::AllStop => Step::Stop("the whole cluster stops"),
            Api::Unauthorized => Step::Stop("this pod or its service account is gone"),
            // A learner may be promoted at any moment.
            _ if is_surplus && (self.is_learner || is_voter && self.is_drained) => {
                Step::Wait("this member is being removed".to_owned())
            }
            _ if !is_voter => Step::Stop("this member is no voter"),
            _ if is_surplus => self.leave(&others, name),
            _ if self.is_unwell && !self.is_drained => Step::Stop("this member does not serve"),
            _ if self.api == Api::Silent && (self.voters.is_none() || !others.is_empty()) => {
                Step::Wait("other pods may be ending too".to_owned())
            }
            _ => self.restart(&others, name),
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
        if self.changes_urls {
            Step::Wait("TLS between the members cannot be turned on or off: undo that".to_owned())
        } else if let Some(missing) = missing {
            Step::Wait(format!("{} joins first", name(&missing)))
        } else if self.is_drained {
            Step::Stop("this member has sent its clients away")
        } else if let Some(surplus) = others.range(self.size..).next_back() {
            match self.lacks_password && self.may_overtake_surplus(others) {
                true => Step::Stop("the next pod has the password to remove the surplus members"),
                false => Step::Wait(format!("{} is removed first", name(surplus))),
            }
        } else if let Some(unready) = others.difference(&self.ready).next() {
            Step::Wait(format!("{} is not ready", name(unready)))
        } else if let Some(first) = others.intersection(&self.terminating).last() {
            Step::Wait(format!("{} restarts first", name(first)))
        } else {
            Step::Stop("all other voters are ready")
        }
    }

    /// Whether this pod may restart before the surplus voters have left. The other remaining voters
    /// must be ready, and the restart must keep the quorum, unless the final cluster is too small
    /// for that anyway.
    fn may_overtake_surplus(&self, others: &BTreeSet<u32>) -> bool {
        let stays = |it: &u32| self.ready.contains(it) && !self.terminating.contains(it);
        let keeps_quorum = others.intersection(&self.running).count() * 2 > others.len() + 1;
        others.range(..self.size).all(stays) && (keeps_quorum || self.size <= 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::tests::names;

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
    fn without_the_kubernetes_api_only_a_member_that_no_quorum_needs_stops() {
        let blind = |pods, own, size| Situation { api: Api::Silent, ..situation(pods, own, size) };
        check(blind("rrr", 2, 0), "may be ending too");
        check(blind("rrt", 2, 3), "may be ending too");
        check(Situation { voters: None, ..blind("rrr", 2, 0) }, "may be ending too");
        check(blind("r", 0, 0), "Stop");
        check(blind("rr-", 2, 0), "Stop");
        check(Situation { is_unwell: true, ..blind("rru", 2, 0) }, "Stop");
    }

    #[test]
    fn only_a_deleted_pod_of_a_running_cluster_waits() {
        for api in [Api::NotDeleted, Api::AllStop, Api::Unauthorized] {
            check(Situation { api, ..situation("urt", 2, 3) }, "Stop");
        }
    }

    #[test]
    fn a_pod_without_the_password_restarts_before_it_removes_members() {
        let locked_out = |running: &[u32], situation| Situation {
            lacks_password: true,
            running: running.iter().copied().collect(),
            ..situation
        };
        check(locked_out(&[0, 1, 2], situation("ttu", 0, 1)), "Stop(\"the next pod");
        check(locked_out(&[0, 1, 2, 3], situation("rrttu", 2, 3)), "Stop(\"the next pod");
        check(locked_out(&[0, 1, 2], situation("rrtuu", 2, 3)), "etcd-4 is removed first");
        check(locked_out(&[0, 1, 2, 3, 4], situation("urttt", 2, 3)), "etcd-4 is removed first");
        check(locked_out(&[0, 1, 2, 3, 4], situation("rtttt", 1, 3)), "etcd-4 is removed first");
        check(locked_out(&[0, 1, 2], situation("ttt", 1, 1)), "etcd-2 is removed first");
    }

    #[test]
    fn a_change_of_the_peer_urls_gets_the_grace_period_to_be_undone() {
        check(
            Situation { changes_urls: true, ..situation("rrt", 2, 3) },
            "cannot be turned on or off",
        );
    }
}
