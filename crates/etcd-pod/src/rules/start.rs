//! How a pod's server starts. A pod without data joins the cluster, and only the first one ever founds it.

use std::collections::BTreeMap;

use crate::names::{Names, Pod};
use crate::survey::{Health, Member};

pub(crate) const LIST: &str = "ETCD_INITIAL_CLUSTER";
pub(crate) const FORCE: &str = "ETCD_FORCE_NEW_CLUSTER";
pub(crate) const STATE: &str = "ETCD_INITIAL_CLUSTER_STATE";
/// The entry with which serving pods mark a ConfigMap, and so a variable of each later start.
pub(crate) const HAS_SERVED: &str = "POD_HAS_SERVED";

/// The server ignores these settings once it has data.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// With the list of members that the pod's variables have.
    Restart,
    /// With this list, which has only this member.
    Found(String),
    /// With this list.
    Join(String),
}

#[derive(Debug)]
pub(crate) enum Step {
    Start(Start),
    /// Ask the other pods and the Kubernetes API, for an [`EmptyPod`].
    Ask,
    /// Add this pod to the cluster, as a learner.
    Add,
    /// Make the data those of a cluster of one, and restart.
    Force,
    /// Replace the data with those of a new cluster that has the same keys.
    Separate,
    Wait(String),
    Fail(String),
}

/// What a pod knows without asking anybody.
#[derive(Default)]
pub(crate) struct Local {
    pub(crate) has_data: bool,
    /// Whether the data are from a founding that may have been interrupted.
    pub(crate) is_founding: bool,
    /// The peer URL of the data's member, or else those of its cluster, as far as the volume tells.
    pub(crate) peer_urls: Vec<String>,
    /// The value of [`LIST`], if [`FORCE`] is set and its recovery is not skipped.
    pub(crate) forced_list: Option<String>,
    pub(crate) has_backup: bool,
}

/// What a pod without data has found out.
pub(crate) struct EmptyPod {
    pub(crate) own: Pod,
    /// `None` if no member answers.
    pub(crate) members: Option<Vec<Member>>,
    /// The size of its StatefulSet, or why that is unknown.
    pub(crate) size: Result<u32, String>,
    /// Whether this installation has had a cluster: [`HAS_SERVED`] is set, or [`STATE`] is `existing`.
    pub(crate) is_existing: bool,
    /// The health of the other pods that are wanted or have a claim, or why that is unknown.
    pub(crate) volumes: Result<BTreeMap<Pod, Health>, String>,
}

impl Start {
    /// `None` unless this pod is one of the members.
    pub(crate) fn join(names: &Names, own: Pod, members: &[Member]) -> Option<Start> {
        let entries = |member: &Member| {
            let name = member.pod.map_or(format!("{:x}", member.id), |pod| names.name(pod));
            Vec::from_iter(member.peer_urls.iter().map(|url| format!("{name}={url}")))
        };
        let list = Vec::from_iter(members.iter().flat_map(entries));
        members.iter().any(|it| it.pod == Some(own)).then(|| Start::Join(list.join(",")))
    }

    pub(crate) fn variables(&self) -> Vec<(&str, &str)> {
        match self {
            Start::Restart => vec![(STATE, "existing"), (FORCE, "false")],
            Start::Found(list) => vec![(STATE, "new"), (LIST, list)],
            Start::Join(list) => vec![(STATE, "existing"), (LIST, list), (FORCE, "false")],
        }
    }
}

impl Local {
    /// A member with its own data needs nobody's answer to start.
    pub(crate) fn next(&self, names: &Names, own: Pod) -> Step {
        let is_forced = self.forced_list.is_some();
        let foreign = self.peer_urls.first().filter(|_| names.pod_at(&self.peer_urls).is_none());
        // All pods have the same variables, and each would force a cluster of its own.
        if self.forced_list.as_ref().is_some_and(|list| *list != names.entry(own)) {
            return Step::Fail(format!(
                "{FORCE} is set, so only a pod starts that is the one member in {LIST}"
            ));
        }
        match foreign {
            _ if !self.has_data && is_forced => {
                Step::Fail(format!("{FORCE} is set, but this pod has no data"))
            }
            _ if !self.has_data => Step::Ask,
            Some(url) if self.has_backup => Step::Wait(format!(
                "the data belong to the cluster of {url}, and so may the archive; to make a \
                 separate cluster of them, empty backup.url, and then run `force_new_cluster {}`: \
                 see deploy/manual/test-restore.md#with-helm",
                names.name(own)
            )),
            Some(_) if is_forced => Step::Separate,
            Some(url) => Step::Wait(format!(
                "the data belong to the cluster of {url}; to make a separate cluster of them, run \
                 `force_new_cluster {}`: see deploy/manual/test-restore.md#with-helm",
                names.name(own)
            )),
            None if self.is_founding => Step::Start(Start::Found(names.entry(own))),
            None if is_forced => Step::Force,
            None => Step::Start(Start::Restart),
        }
    }
}

impl EmptyPod {
    pub(crate) fn next(&self, names: &Names) -> Step {
        if let Some(start) = self.members.as_ref().and_then(|it| Start::join(names, self.own, it)) {
            return Step::Start(start);
        }
        match &self.size {
            Err(reason) => Step::Wait(reason.clone()),
            Ok(size) if self.own.ordinal >= *size => {
                Step::Wait("the StatefulSet does not want this pod".to_owned())
            }
            Ok(_) if self.members.is_some() => Step::Add,
            Ok(size) => self.found(names, *size),
        }
    }

    /// A silent pod may have the cluster's data, so a new cluster needs an answer for each pod and each volume.
    fn found(&self, names: &Names, size: u32) -> Step {
        let wait = |reason: &str| Step::Wait(format!("no member answers, and {reason}"));
        if self.own != Pod::voter(0) {
            return wait("only the first pod bootstraps a cluster");
        }
        if self.is_existing {
            return wait(
                "this installation has had a cluster; restore its data, or ask for an empty one: \
                 see deploy/manual/helm-chart.md#when-all-volumes-are-lost",
            );
        }
        let volumes = match &self.volumes {
            Ok(volumes) => volumes,
            Err(reason) => return Step::Wait(reason.clone()),
        };
        let Some((&pod, _)) = volumes.iter().find(|(_, health)| **health != Health::Empty) else {
            return Step::Start(Start::Found(names.entry(self.own)));
        };
        let advice = match pod.is_replica || pod.ordinal >= size {
            true => format!(
                ", or the claim {} is deleted; to keep the data, scale up to that pod",
                names.claim(pod)
            ),
            false => String::new(),
        };
        wait(&format!(
            "{} may have the cluster's data; a new cluster is bootstrapped once that pod runs without \
             data{advice}",
            names.name(pod)
        ))
    }
}

/// What to tell an operator about a member that runs, and has not been ready for a while. `size` is that of the voters'
/// StatefulSet.
pub(crate) fn why_unready(members: &[Member], size: Option<u32>) -> String {
    let voters = Vec::from_iter(members.iter().filter(|it| !it.is_learner));
    let ordinals = Vec::from_iter(voters.iter().filter_map(|it| Some(it.pod?.ordinal)));
    let missing = |size: u32| ordinals.iter().filter(|it| **it >= size).count();
    match (size, ordinals.iter().max()) {
        (Some(size), Some(last)) if missing(size) * 2 >= voters.len() => format!(
            "the cluster has {} voters, and too few have a pod; scale up to {}, and down only once \
             it serves",
            voters.len(),
            last + 1
        ),
        _ => "the member is not ready, and its log says why; where that advises \
              --force-new-cluster, use `force_new_cluster POD`: see \
              deploy/manual/runbook-lost-quorum.md#with-helm"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::tests::names;

    const OWN: &str = "https://etcd-0.etcd-peers.shop.svc:2380";
    const SIBLING: &str = "https://etcd-1.etcd-peers.shop.svc:2380";
    const FOREIGN: &str = "https://etcd-0.etcd-peers.production.svc:2380";

    fn members(ordinals: &[u32]) -> Vec<Member> {
        let member = |ordinal: &u32| Member {
            id: u64::from(*ordinal),
            peer_urls: vec![names().peer_url(Pod::voter(*ordinal))],
            is_learner: false,
            pod: Some(Pod::voter(*ordinal)),
        };
        ordinals.iter().map(member).collect()
    }

    fn data(peer_urls: &[&str]) -> Local {
        let peer_urls = peer_urls.iter().map(|url| (*url).to_owned()).collect();
        Local { has_data: true, peer_urls, ..Local::default() }
    }

    fn forced(ordinal: u32, local: Local) -> Local {
        Local { forced_list: Some(names().entry(Pod::voter(ordinal))), ..local }
    }

    /// `others` has a letter for each further pod that is wanted or has a claim: `e` is empty, and `s` silent.
    fn empty(own: u32, size: u32, others: &str) -> EmptyPod {
        let health = |letter| if letter == 'e' { Health::Empty } else { Health::Unready };
        let volumes = Ok((1..).map(Pod::voter).zip(others.chars().map(health)).collect());
        let own = Pod::voter(own);
        EmptyPod { own, members: None, size: Ok(size), is_existing: false, volumes }
    }

    #[track_caller]
    fn check(step: &Step, expected: &str) {
        assert!(format!("{step:?}").contains(expected), "{step:?} lacks {expected}");
    }

    #[test]
    fn the_volume_and_the_variables_decide_first() {
        for (local, expected) in [
            (Local::default(), "Ask"),
            (Local { has_data: false, ..data(&[FOREIGN]) }, "Ask"),
            (data(&[]), "Restart"),
            (data(&[OWN]), "Restart"),
            // A removed member, and one whose cluster has members on hosts.
            (data(&[SIBLING]), "Restart"),
            (data(&[FOREIGN, OWN]), "Restart"),
            (Local { is_founding: true, ..data(&[OWN]) }, "Found(\"etcd-0=https://etcd-0."),
            (forced(0, data(&[OWN])), "Force"),
            (forced(1, data(&[OWN])), "only a pod starts that is the one member"),
            (forced(0, Local::default()), "this pod has no data"),
        ] {
            check(&local.next(&names(), Pod::voter(0)), expected);
        }
    }

    #[test]
    fn data_of_another_address_start_nothing_until_they_are_separated() {
        let with_backup = || Local { has_backup: true, ..data(&[FOREIGN]) };
        for (local, expected) in [
            (data(&[FOREIGN]), "run `force_new_cluster etcd-0`"),
            (Local { is_founding: true, ..data(&[FOREIGN]) }, "Wait"),
            (forced(0, data(&[FOREIGN])), "Separate"),
            (forced(1, data(&[FOREIGN])), "Fail"),
            (with_backup(), "empty backup.url"),
            (forced(0, with_backup()), "empty backup.url"),
        ] {
            check(&local.next(&names(), Pod::voter(0)), expected);
        }
    }

    #[test]
    fn only_the_first_pod_founds_and_only_if_no_volume_may_have_data() {
        for (pod, expected) in [
            (empty(0, 1, ""), "Found"),
            (empty(0, 3, "ee"), "Found"),
            (empty(1, 3, "ee"), "only the first pod"),
            (EmptyPod { own: Pod { is_replica: true, ordinal: 0 }, ..empty(0, 1, "") }, "only the"),
            (empty(0, 3, "es"), "etcd-2 may have the cluster's data"),
            (empty(0, 1, "s"), "data-etcd-1 is deleted; to keep the data, scale up"),
            (empty(0, 0, ""), "does not want this pod"),
            (EmptyPod { is_existing: true, ..empty(0, 1, "") }, "restore its data"),
            (EmptyPod { size: Err("no API".to_owned()), ..empty(0, 1, "") }, "Wait(\"no API"),
            (EmptyPod { volumes: Err("no API".to_owned()), ..empty(0, 1, "") }, "Wait(\"no API"),
        ] {
            check(&pod.next(&names()), expected);
        }
    }

    #[test]
    fn a_pod_joins_any_cluster_that_answers() {
        let beside = |ordinals, pod| EmptyPod { members: Some(members(ordinals)), ..pod };
        let without_api = || EmptyPod { size: Err("no API".to_owned()), ..empty(1, 3, "") };
        for (pod, expected) in [
            (beside(&[1, 2], empty(0, 3, "ee")), "Add"),
            (beside(&[1, 2], EmptyPod { is_existing: true, ..empty(0, 3, "ee") }), "Add"),
            (beside(&[0], empty(3, 3, "")), "does not want this pod"),
            (beside(&[0], without_api()), "no API"),
            (beside(&[0, 1], without_api()), &format!("Join(\"etcd-0={OWN},etcd-1={SIBLING}\")")),
        ] {
            check(&pod.next(&names()), expected);
        }
    }

    #[test]
    fn a_member_without_enough_pods_says_to_scale_up() {
        for (ordinals, size, expected) in [
            (&[0, 1, 2][..], Some(1), "scale up to 3"),
            (&[0, 1], Some(1), "scale up to 2"),
            (&[0, 1, 2], Some(2), "force_new_cluster POD"),
            (&[0, 1, 2], None, "force_new_cluster POD"),
            (&[], Some(1), "force_new_cluster POD"),
        ] {
            let advice = why_unready(&members(ordinals), size);
            assert!(advice.contains(expected), "{advice}");
        }
    }
}
