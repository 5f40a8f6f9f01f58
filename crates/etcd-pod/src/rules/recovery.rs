//! Whether a starting pod follows a recovery that the shell has ordered, and has not finished.
//!
//! A recovery applies only to the state for which it was ordered. The shell may be gone, and a sync may have brought
//! the earlier cluster back, so each pod checks that itself. The pod with the recovered data goes first, and the others
//! keep theirs until it serves.
//!
//! A silent pod holds up nothing, since it may be lost. So the first pod begins a cluster only while the shell waits
//! for it: the shell has just checked that the earlier cluster is down.

#[cfg(test)]
mod interruptions;

/// What the recovery asks of this pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// To make a cluster of its own data.
    Forced,
    /// To start the data that a job has restored beside its own.
    Restored,
    /// To set its data aside, and join a forced pod.
    BesideForced,
    /// To set its data aside, and join a restored pod.
    BesideRestored,
    /// To set its data aside, and copy those of the others.
    Emptied,
}

/// A pod's part in an unfinished recovery.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unfinished {
    pub(crate) role: Role,
    pub(crate) has_data: bool,
    pub(crate) has_followed: bool,
    /// Whether its member has served since the order, or it has skipped that order before.
    pub(crate) has_advanced: bool,
    /// Whether the shell has shown, since this pod started, that it still runs this recovery.
    pub(crate) is_awaited: bool,
}

/// What the other voters answer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Answers {
    /// Of the cluster that lists this pod.
    pub(crate) earlier: Cluster,
    /// Of one that does not. A recovered cluster lists a pod only once that has followed.
    pub(crate) recovered: Cluster,
}

/// What one other voter answers.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Answer {
    /// With peer TLS, this port refuses a new pod until its name resolves.
    pub(crate) peer_port: Cluster,
    /// Only the peer port tells this.
    pub(crate) lists_this_pod: bool,
    pub(crate) metrics_port: Cluster,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cluster {
    #[default]
    Silent,
    /// A member answers.
    Runs,
    HasLeader,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Follow,
    /// Start with the earlier data, now and later, for this reason.
    Skip(&'static str),
    /// Change nothing and start nothing, for this reason.
    Hold(&'static str),
}

const HAS_LEADER: Step = Step::Skip("the earlier cluster has a leader");
const HAS_ADVANCED: Step = Step::Skip("this member has run since then");
/// A restore is ordered while no voter runs.
const RUNS_AGAIN: Step = Step::Skip("a member of the earlier cluster runs again");
pub(crate) const NOT_AWAITED: Step = Step::Hold("its procedure does not run");

impl Role {
    /// Whether the recovered cluster begins with this pod.
    pub(crate) fn is_first(self) -> bool {
        matches!(self, Role::Forced | Role::Restored)
    }
}

impl Answers {
    /// Sorts the voters into the two clusters, for a pod with this role.
    pub(crate) fn new(role: Role, voters: impl IntoIterator<Item = Answer>) -> Answers {
        let mut answers = Answers::default();
        for Answer { peer_port, lists_this_pod, metrics_port } in voters {
            let cluster =
                if lists_this_pod { &mut answers.earlier } else { &mut answers.recovered };
            *cluster = peer_port.max(*cluster);
            // No member of a recovered cluster runs without its first pod. The other pods cannot tell whose metrics
            // these are, and set nothing aside on silence.
            if role.is_first() {
                answers.earlier = metrics_port.max(answers.earlier);
            }
        }
        answers
    }
}

impl Unfinished {
    /// If not, [`Unfinished::next`] follows whatever the others answer. A pod may be yet to force although it has followed.
    pub(crate) fn needs_answers(&self) -> bool {
        match self.role {
            Role::Forced => true,
            Role::Restored | Role::BesideForced => !self.has_followed,
            Role::BesideRestored | Role::Emptied => !self.has_followed && self.has_data,
        }
    }

    pub(crate) fn next(&self, answers: Answers) -> Step {
        let is_earlier_running = answers.earlier == Cluster::Runs;
        let is_recovered = answers.recovered == Cluster::HasLeader;
        let has_leader = answers.earlier == Cluster::HasLeader;
        match self.role {
            _ if !self.needs_answers() => Step::Follow,
            Role::Emptied if self.has_advanced => HAS_ADVANCED,
            // A leader has every write that this member has acknowledged.
            Role::Emptied if has_leader || is_recovered => Step::Follow,
            Role::Emptied => Step::Skip("the other members have no leader without this one"),
            _ if has_leader => HAS_LEADER,
            // Until the forced member serves, the operator may still choose another one.
            Role::BesideForced if is_recovered || !self.has_advanced => {
                Step::Hold("another pod is being forced")
            }
            Role::BesideRestored if is_recovered && self.has_advanced => {
                Step::Hold("the restored cluster serves, but this member may have later writes")
            }
            Role::BesideRestored if is_recovered => Step::Follow,
            _ if self.has_advanced => HAS_ADVANCED,
            Role::Restored | Role::BesideRestored if is_earlier_running => RUNS_AGAIN,
            Role::Forced if is_earlier_running => Step::Hold("another member still runs"),
            Role::Forced | Role::Restored if self.is_awaited || self.has_followed => Step::Follow,
            Role::Forced | Role::Restored => NOT_AWAITED,
            Role::BesideForced | Role::BesideRestored => {
                Step::Hold("the restored member does not serve yet")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Cluster::{HasLeader, Runs, Silent};
    use super::Role::{BesideForced, BesideRestored, Emptied, Forced, Restored};
    use super::*;

    fn untouched(role: Role) -> Unfinished {
        Unfinished {
            role,
            has_data: true,
            has_followed: false,
            has_advanced: false,
            is_awaited: true,
        }
    }

    fn abandoned(pod: Unfinished) -> Unfinished {
        Unfinished { is_awaited: false, ..pod }
    }

    fn advanced(role: Role) -> Unfinished {
        Unfinished { has_advanced: true, ..untouched(role) }
    }

    fn followed(role: Role) -> Unfinished {
        Unfinished { has_followed: true, ..untouched(role) }
    }

    fn empty(role: Role) -> Unfinished {
        Unfinished { has_data: false, ..untouched(role) }
    }

    #[test]
    fn a_voter_that_refuses_a_new_pod_is_not_silent() {
        for (role, metrics_port, expected) in [
            (Forced, Silent, "Follow"),
            (Forced, Runs, "Hold"),
            (Forced, HasLeader, "Skip"),
            (Restored, Silent, "Follow"),
            (Restored, Runs, "Skip"),
            (Restored, HasLeader, "Skip"),
            // That may be the first pod, or one of the earlier cluster.
            (BesideRestored, HasLeader, "Hold"),
            (BesideForced, HasLeader, "Hold"),
            (Emptied, HasLeader, "Skip"),
        ] {
            let voters = [Answer { metrics_port, ..Answer::default() }, Answer::default()];
            let step = format!("{:?}", untouched(role).next(Answers::new(role, voters)));
            assert!(step.starts_with(expected), "{role:?}, {metrics_port:?}: {step}");
        }
    }

    #[test]
    fn a_pod_follows_only_in_the_state_of_the_order() {
        for (pod, earlier, recovered, expected) in [
            (untouched(Restored), Silent, Silent, "Follow"),
            (empty(Restored), Silent, Silent, "Follow"),
            (untouched(Restored), Runs, Silent, "Skip"),
            (empty(Restored), HasLeader, Silent, "Skip"),
            (advanced(Restored), Silent, Silent, "Skip"),
            (followed(Restored), HasLeader, Silent, "Follow"),
            (abandoned(untouched(Restored)), Silent, Silent, "Hold"),
            (abandoned(empty(Restored)), Silent, Silent, "Hold"),
            (abandoned(untouched(Restored)), Runs, Silent, "Skip"),
            (abandoned(followed(Restored)), Silent, Silent, "Follow"),
            (abandoned(untouched(BesideRestored)), Silent, HasLeader, "Follow"),
            (abandoned(untouched(Forced)), Silent, Silent, "Hold"),
            (abandoned(followed(Forced)), Silent, Silent, "Follow"),
            (untouched(BesideRestored), Silent, Silent, "Hold"),
            (untouched(BesideRestored), Silent, Runs, "Hold"),
            (untouched(BesideRestored), Silent, HasLeader, "Follow"),
            (untouched(BesideRestored), Runs, Silent, "Skip"),
            (advanced(BesideRestored), Silent, Silent, "Skip"),
            (advanced(BesideRestored), Silent, HasLeader, "Hold"),
            (empty(BesideRestored), Silent, Silent, "Follow"),
            (untouched(Forced), Silent, Silent, "Follow"),
            (untouched(Forced), Runs, Silent, "Hold"),
            (advanced(Forced), Silent, Silent, "Skip"),
            (followed(Forced), HasLeader, Silent, "Skip"),
            (untouched(BesideForced), Runs, Silent, "Hold"),
            (untouched(BesideForced), Silent, HasLeader, "Hold"),
            (empty(BesideForced), HasLeader, Silent, "Skip"),
            (advanced(BesideForced), Silent, Silent, "Skip"),
            (untouched(Emptied), HasLeader, Silent, "Follow"),
            // It has been forced by mistake, and the others have removed it.
            (untouched(Emptied), Silent, HasLeader, "Follow"),
            (untouched(Emptied), Runs, Silent, "Skip"),
            (advanced(Emptied), HasLeader, Silent, "Skip"),
        ] {
            let step = format!("{:?}", pod.next(Answers { earlier, recovered }));
            assert!(step.starts_with(expected), "{pod:?}, {earlier:?}, {recovered:?}: {step}");
        }
    }
}
