//! Which outdated pod is evicted, so that it gets the StatefulSet's template. Kubernetes replaces a pod only after the
//! one before is ready, and none becomes ready while the outdated ones keep the cluster from a quorum.
//!
//! The template may be the broken one. So only a pod without a member is evicted, and not while an outdated member
//! may be waiting for it to form a quorum.

use std::time::Duration;

/// How long a pod without a running member gets to recover. The wait also proves that the observing
/// pod has run for this long.
const STUCK_TIME: Duration = Duration::from_secs(15);
/// The same if the observing pod's server has refused to start, perhaps because of the template.
const DOUBTFUL_TIME: Duration = Duration::from_secs(60);
/// The same for a pod whose eviction deletes data that a quorum may need. It outlasts the kubelet's longest back-off.
const LAST_COPY_TIME: Duration = Duration::from_secs(360);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// Its member runs, ready or not.
    Running,
    /// It runs no member, since it has no data of this cluster.
    Idle,
    /// Its container has never started, cannot start, or keeps crashing.
    Stuck,
    /// It is missing, is being deleted, or is between two runs.
    Changing,
}

/// A pod of the voters' StatefulSet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Observed {
    pub(crate) state: State,
    pub(crate) is_outdated: bool,
    /// Whether its container has run, and so may have data.
    pub(crate) has_run: bool,
    /// As far as this pod has watched it.
    pub(crate) unready_for: Duration,
}

pub(crate) struct Rollout {
    pub(crate) own: usize,
    /// By ordinal, all that the StatefulSet wants.
    pub(crate) pods: Vec<Observed>,
    /// Whether most voters are ready.
    pub(crate) has_quorum: bool,
    /// Whether the data outlive a pod.
    pub(crate) is_persistent: bool,
}

impl Rollout {
    /// The ordinal of the pod to evict now.
    pub(crate) fn next(&self) -> Option<usize> {
        let own = self.pods.get(self.own)?;
        let may_run = |it: &Observed| matches!(it.state, State::Running | State::Changing);
        if !self.has_quorum && self.pods.iter().any(|it| it.is_outdated && may_run(it)) {
            return None;
        }
        // It has nothing to lose, and its anti-affinity may keep all new pods from running.
        if own.is_outdated && own.state == State::Idle && own.unready_for >= STUCK_TIME {
            return Some(self.own);
        }
        let is_untried = self.pods.iter().all(|it| it.is_outdated && it.state != State::Changing);
        if own.is_outdated && !(is_untried && self.has_quorum) {
            return None;
        }
        let time = if own.state == State::Changing { DOUBTFUL_TIME } else { STUCK_TIME };
        self.pods.iter().rposition(|pod| {
            let may_be_last_copy = pod.has_run && !self.is_persistent && !self.has_quorum;
            let time = if may_be_last_copy { LAST_COPY_TIME } else { time };
            pod.is_outdated && pod.state == State::Stuck && pod.unready_for >= time
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `pods` has a letter for each pod, a capital one if it is up to date: `r` is ready, `u` runs unready, `i` is idle,
    /// `s` stuck and `c` changing. All are voters.
    fn rollout(pods: &str, own: usize, seconds: u64) -> Rollout {
        let observed = |letter: char| Observed {
            state: match letter.to_ascii_lowercase() {
                'r' | 'u' => State::Running,
                'i' => State::Idle,
                's' => State::Stuck,
                _ => State::Changing,
            },
            is_outdated: letter.is_lowercase(),
            has_run: true,
            unready_for: Duration::from_secs(seconds),
        };
        let has_quorum = pods.matches(['r', 'R']).count() > pods.len() / 2;
        Rollout { own, pods: pods.chars().map(observed).collect(), has_quorum, is_persistent: true }
    }

    #[test]
    fn outdated_pods_that_run_no_member_are_evicted() {
        for (case, pods, own, seconds, expected) in [
            ("a wrong image is corrected", "ssI", 2, 15, Some(1)),
            ("one after the other", "sCI", 2, 15, Some(0)),
            ("a memory limit is raised", "ssU", 2, 15, Some(1)),
            ("a crash may pass", "ssU", 2, 14, None),
            ("it gets longer if this pod's server does not start", "ssC", 2, 59, None),
            ("but not for ever", "ssC", 2, 60, Some(1)),
            ("an empty pod replaces itself", "isS", 0, 15, Some(0)),
            ("and nobody else does", "iiI", 2, 600, None),
            ("an update waits for a broken pod", "srr", 2, 15, Some(0)),
            ("the update has begun", "srR", 2, 15, Some(0)),
            ("nothing is outdated", "SUI", 2, 600, None),
            ("a surplus pod leaves it to the others", "ss", 2, 600, None),
        ] {
            assert_eq!(rollout(pods, own, seconds).next(), expected, "{case}");
        }
    }

    #[test]
    fn no_eviction_risks_a_quorum() {
        for (case, pods, own) in [
            ("the template does not start", "suS", 1),
            ("not even with a quorum", "srrrS", 1),
            ("it is being tried", "srrrc", 1),
            ("nobody has tried it, and there is no quorum", "ssu", 2),
            ("a good member waits for the one that crashes", "usU", 2),
            ("or is restarting itself", "csU", 2),
            ("an unready member may be catching up", "urR", 2),
            ("or only be out of the new pod's reach", "uuU", 2),
            ("ready members are left to Kubernetes", "rrR", 2),
        ] {
            assert_eq!(rollout(pods, own, 600).next(), None, "{case}");
        }
    }

    #[test]
    fn without_persistence_a_crashing_member_keeps_its_data_while_it_may_recover() {
        let next = |seconds, has_run| {
            let mut rollout = Rollout { is_persistent: false, ..rollout("isI", 2, seconds) };
            rollout.pods[1].has_run = has_run;
            rollout.next()
        };
        assert_eq!([next(359, true), next(360, true), next(15, false)], [None, Some(1), Some(1)]);
    }
}
