//! What the pods answer about themselves and their cluster.

use std::collections::BTreeMap;

use super::names::Pod;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    /// It serves linearizable reads.
    Ready,
    /// It has no data, and runs no server.
    Empty,
    /// It has the data of a cluster at other addresses.
    Foreign,
    /// Anything else, also no answer.
    Unready,
}

#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) id: u64,
    pub(crate) peer_urls: Vec<String>,
    pub(crate) is_learner: bool,
    pub(crate) pod: Option<Pod>,
}

/// What the pods of the voters' StatefulSet have answered.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) health: BTreeMap<Pod, Health>,
    /// Those that list their members.
    pub(super) running: Vec<Pod>,
    /// As a ready member lists them, or else any. `None` if no member answers.
    pub(super) members: Option<Vec<Member>>,
}

impl Survey {
    /// Takes each pod's health, and the members that it lists. A list without any pod of this release is of another
    /// cluster, which nobody here may join or change.
    pub(super) fn new(answers: Vec<(Pod, Health, Option<Vec<Member>>)>) -> Survey {
        let mut survey = Survey::default();
        for (pod, health, members) in answers {
            if members.as_deref().is_some_and(is_foreign) {
                survey.health.insert(pod, Health::Foreign);
                continue;
            }
            let is_first_ready = health == Health::Ready
                && !survey.ready().any(|earlier| survey.running.contains(&earlier));
            survey.health.insert(pod, health);
            if members.is_some() {
                survey.running.push(pod);
                if is_first_ready || survey.members.is_none() {
                    survey.members = members;
                }
            }
        }
        survey
    }

    pub(super) fn ready(&self) -> impl Iterator<Item = Pod> {
        self.health.iter().filter(|(_, health)| **health == Health::Ready).map(|(pod, _)| *pod)
    }

    pub(super) fn lists(&self, pod: Pod) -> bool {
        self.members.iter().flatten().any(|member| member.pod == Some(pod))
    }

    /// Whether most voters are ready.
    pub(super) fn has_quorum(&self) -> bool {
        let voters = self.members.iter().flatten().filter(|it| !it.is_learner);
        let ready = voters.clone().filter(|it| self.ready().any(|pod| it.pod == Some(pod)));
        ready.count() > voters.count() / 2
    }
}

/// A lone member may have kept the default peer URL, which is nobody else's.
pub(super) fn is_foreign(members: &[Member]) -> bool {
    members.iter().all(|it| it.pod.is_none() && it.peer_urls != ["http://localhost:2380"])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(pods: &[Option<u32>]) -> Option<Vec<Member>> {
        let member = |pod: &Option<u32>| {
            let pod = pod.map(Pod::voter);
            Member { id: 1, peer_urls: Vec::new(), is_learner: false, pod }
        };
        Some(pods.iter().map(member).collect())
    }

    #[test]
    fn a_pod_of_another_cluster_is_neither_ready_nor_asked_for_the_members() {
        let survey = Survey::new(vec![(Pod::voter(0), Health::Ready, list(&[None, None]))]);
        assert!(survey.members.is_none() && survey.running.is_empty());
        assert_eq!(survey.health[&Pod::voter(0)], Health::Foreign);
    }

    #[test]
    fn a_member_with_the_default_peer_url_is_no_copy() {
        let peer_urls = vec!["http://localhost:2380".to_owned()];
        assert!(!is_foreign(&[Member { id: 1, peer_urls, is_learner: false, pod: None }]));
    }

    #[test]
    fn the_list_of_a_ready_member_counts() {
        let survey = Survey::new(vec![
            (Pod::voter(0), Health::Unready, list(&[Some(0)])),
            (Pod::voter(1), Health::Ready, list(&[Some(0), Some(1)])),
            (Pod::voter(2), Health::Unready, list(&[Some(2)])),
        ]);
        assert!(survey.lists(Pod::voter(1)) && !survey.lists(Pod::voter(2)));
        assert!(!survey.has_quorum());
    }
}
