//! Tries every order of the shell's steps, a sync, writes, and the ends and starts of three pods. The shell may end
//! after any step.

use std::collections::HashSet;

use super::{Answers, Cluster, Role, Step, Unfinished};

/// More writes lead to no new kind of state.
const MAX_WRITES: u8 = 2;
/// The pod that is forced, restored or emptied.
const FIRST: usize = 0;

type Rule = fn(&Unfinished, Answers) -> Step;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Recovery {
    Restore,
    Force,
    Empty,
}

/// The steps of the procedures in `deploy/kubernetes`.
#[derive(Debug, Clone, Copy)]
enum Shell {
    StopMembers,
    Announce,
    CheckUnchanged,
    CheckNoneServes,
    Order,
    EndFirst,
    EndOthers,
    StartFirst,
    AwaitFirst,
    Finish,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Order {
    Absent,
    Unfinished,
    Finished,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Data {
    /// With this many of the writes since the recovery began.
    Earlier(u8),
    Recovered,
    Empty,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Process {
    Down,
    Runs,
    /// It runs, but nobody reaches it.
    CutOff,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Pod {
    data: Data,
    process: Process,
    has_followed: bool,
    has_advanced: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct World {
    recovery: Recovery,
    steps_taken: usize,
    is_interrupted: bool,
    order: Order,
    is_announced: bool,
    /// Of the StatefulSet.
    size: usize,
    pods: [Pod; 3],
}

impl Recovery {
    fn steps(self) -> &'static [Shell] {
        use Shell as S;
        match self {
            Recovery::Restore => &[
                S::StopMembers,
                S::Announce,
                S::CheckUnchanged,
                S::Order,
                S::EndOthers,
                S::EndFirst,
                S::StartFirst,
                S::AwaitFirst,
                S::Finish,
                S::EndOthers,
            ],
            Recovery::Force => &[
                S::Announce,
                S::CheckNoneServes,
                S::Order,
                S::EndOthers,
                S::EndFirst,
                S::AwaitFirst,
                S::Finish,
                S::EndOthers,
            ],
            Recovery::Empty => &[S::Order, S::EndFirst, S::AwaitFirst, S::Finish],
        }
    }

    fn role(self, pod: usize) -> Option<Role> {
        match (self, pod) {
            (Recovery::Restore, FIRST) => Some(Role::Restored),
            (Recovery::Restore, _) => Some(Role::BesideRestored),
            (Recovery::Force, FIRST) => Some(Role::Forced),
            (Recovery::Force, _) => Some(Role::BesideForced),
            (Recovery::Empty, FIRST) => Some(Role::Emptied),
            (Recovery::Empty, _) => None,
        }
    }
}

impl Pod {
    fn writes(self) -> u8 {
        if let Data::Earlier(writes) = self.data { writes } else { 0 }
    }

    fn runs_earlier(self) -> bool {
        self.process == Process::Runs && matches!(self.data, Data::Earlier(_))
    }

    /// Whether it could tell that the earlier cluster lives on, but does not answer.
    fn is_silent_witness(self) -> bool {
        self.process == Process::CutOff || self.process == Process::Down && self.has_advanced
    }
}

impl World {
    fn new(recovery: Recovery) -> World {
        let data = Data::Earlier(0);
        let pod = Pod { data, process: Process::Runs, has_followed: false, has_advanced: false };
        let process = if recovery == Recovery::Force { Process::CutOff } else { Process::Runs };
        let pods = [pod, Pod { process, ..pod }, Pod { process, ..pod }];
        World {
            recovery,
            steps_taken: 0,
            is_interrupted: false,
            order: Order::Absent,
            is_announced: false,
            size: 3,
            pods,
        }
    }

    /// What the pods that run would answer.
    fn answers(&self) -> Answers {
        let earlier = match self.pods.iter().filter(|pod| pod.runs_earlier()).count() {
            0 => Cluster::Silent,
            1 => Cluster::Runs,
            _ => Cluster::HasLeader,
        };
        let is_recovered =
            self.pods.iter().any(|pod| pod.process == Process::Runs && pod.data == Data::Recovered);
        let recovered = if is_recovered { Cluster::HasLeader } else { Cluster::Silent };
        Answers { earlier, recovered }
    }

    fn successors(self, rule: Rule) -> Result<Vec<World>, String> {
        let synced = World { size: 3, ..self };
        let mut next = Vec::from_iter(self.after_shell().into_iter().chain(self.after_write()));
        next.extend([synced, World { is_interrupted: true, ..self }]);
        for pod in 0..self.pods.len() {
            match self.pods[pod].process {
                Process::Runs => next.push(self.with_process(pod, Process::Down)),
                Process::CutOff => next.push(self.with_process(pod, Process::Runs)),
                Process::Down if pod < self.size => next.extend(self.after_start(pod, rule)?),
                Process::Down => {}
            }
        }
        Ok(next)
    }

    fn with_process(mut self, pod: usize, process: Process) -> World {
        self.pods[pod].process = process;
        self
    }

    fn next_step(&self) -> Option<Shell> {
        self.recovery.steps().get(self.steps_taken).copied().filter(|_| !self.is_interrupted)
    }

    /// `None` if the shell has ended, waits or refuses.
    fn after_shell(mut self) -> Option<World> {
        let step = self.next_step()?;
        self.steps_taken += 1;
        let without_others = self.with_process(1, Process::Down).with_process(2, Process::Down);
        let first = self.pods[FIRST];
        match step {
            Shell::StopMembers => {
                Some(World { size: 0, ..without_others.with_process(FIRST, Process::Down) })
            }
            Shell::Announce => Some(World { is_announced: true, ..self }),
            Shell::CheckUnchanged => (self.size == 0).then_some(self),
            Shell::CheckNoneServes => {
                (self.answers().earlier != Cluster::HasLeader).then_some(self)
            }
            Shell::Order => Some(World { order: Order::Unfinished, ..self }),
            Shell::EndFirst => Some(self.with_process(FIRST, Process::Down)),
            Shell::EndOthers => Some(without_others),
            Shell::StartFirst => Some(World { size: self.size.max(1), ..self }),
            Shell::AwaitFirst => first.has_followed.then_some(self),
            Shell::Finish => Some(World { order: Order::Finished, ..self }),
        }
    }

    /// The earlier cluster takes a write, which all its running pods get.
    fn after_write(mut self) -> Option<World> {
        let writes = self.pods.iter().map(|pod| pod.writes()).max()? + 1;
        let has_begun = self.steps_taken > 0;
        if !has_begun || self.answers().earlier != Cluster::HasLeader || writes > MAX_WRITES {
            return None;
        }
        for pod in self.pods.iter_mut().filter(|pod| pod.process == Process::Runs) {
            pod.data = Data::Earlier(writes);
            pod.has_advanced |= self.is_announced && !pod.has_followed;
        }
        Some(self)
    }

    /// `None` if the pod starts nothing, or starts within the window that the rules accept.
    fn after_start(self, index: usize, rule: Rule) -> Result<Option<World>, String> {
        let mut next = self.with_process(index, Process::Runs);
        let Some(role) = self.recovery.role(index) else { return Ok(Some(next)) };
        let Pod { data, has_followed, has_advanced, .. } = self.pods[index];
        let has_data = data != Data::Empty;
        let is_awaited = matches!(self.next_step(), Some(Shell::AwaitFirst));
        let unfinished = Unfinished { role, has_data, has_followed, has_advanced, is_awaited };
        let step = match self.order {
            Order::Absent => return Ok(Some(next)),
            Order::Unfinished => rule(&unfinished, self.answers()),
            Order::Finished => Step::Follow,
        };
        let is_in_window =
            role.is_first() && is_awaited && self.pods[1..].iter().any(|it| it.is_silent_witness());
        match step {
            Step::Hold(_) => return Ok(None),
            Step::Skip(_) => next.pods[index].has_advanced = true,
            Step::Follow if has_followed => {}
            Step::Follow if is_in_window && !has_advanced => return Ok(None),
            Step::Follow => {
                self.check_writes(index, role)?;
                next.pods[index].has_followed = true;
                next.pods[index].data =
                    if role == Role::Emptied { Data::Empty } else { Data::Recovered };
            }
        }
        Ok(Some(next))
    }

    /// Fails if this pod must not follow, since it has writes that would be missing afterwards.
    fn check_writes(&self, index: usize, role: Role) -> Result<(), String> {
        let kept = match role {
            // The operator has gone on.
            _ if self.order == Order::Finished => MAX_WRITES,
            Role::Forced => MAX_WRITES,
            Role::Emptied => {
                let running = self.pods.iter().filter(|pod| pod.runs_earlier());
                running.map(|pod| pod.writes()).max().unwrap_or(0)
            }
            Role::Restored | Role::BesideRestored | Role::BesideForced => 0,
        };
        if self.pods[index].writes() > kept {
            return Err(format!("pod {index} sets later writes aside: {self:?}"));
        }
        Ok(())
    }
}

/// All states that can be reached, or the first fault.
fn explore(recovery: Recovery, rule: Rule) -> Result<HashSet<World>, String> {
    let mut open = vec![World::new(recovery)];
    let mut seen = HashSet::from([World::new(recovery)]);
    while let Some(world) = open.pop() {
        let Answers { earlier, recovered } = world.answers();
        if earlier == Cluster::HasLeader && recovered == Cluster::HasLeader {
            return Err(format!("two clusters are ready: {world:?}"));
        }
        open.extend(world.successors(rule)?.into_iter().filter(|next| seen.insert(*next)));
    }
    Ok(seen)
}

#[test]
fn no_interruption_makes_two_clusters_or_sets_later_writes_aside() {
    for recovery in [Recovery::Restore, Recovery::Force, Recovery::Empty] {
        let worlds = explore(recovery, Unfinished::next).unwrap_or_else(|fault| panic!("{fault}"));
        let is_complete = |world: &World| {
            world.steps_taken == recovery.steps().len()
                && world.pods.iter().all(|pod| pod.process == Process::Runs)
        };
        assert!(worlds.iter().any(is_complete), "{recovery:?} never completes");
        let is_skipped = |world: &World| {
            world.order == Order::Unfinished
                && world.pods.iter().all(|pod| pod.runs_earlier())
                && world.pods[FIRST].has_advanced
        };
        assert!(worlds.iter().any(is_skipped), "{recovery:?} is never skipped");
    }
}

#[test]
fn a_pod_that_overlooks_one_sign_is_found_out() {
    let obeys: Rule = |_, _| Step::Follow;
    let asks_nobody: Rule = |pod, _| pod.next(Answers::default());
    let forgets: Rule = |pod, answers| Unfinished { has_advanced: false, ..*pod }.next(answers);
    for recovery in [Recovery::Restore, Recovery::Force, Recovery::Empty] {
        assert!(explore(recovery, obeys).is_err(), "{recovery:?}");
    }
    for rule in [asks_nobody, forgets] {
        assert!(explore(Recovery::Restore, rule).is_err());
    }
    let needs_no_shell: Rule = |pod, answers| Unfinished { is_awaited: true, ..*pod }.next(answers);
    for recovery in [Recovery::Restore, Recovery::Force] {
        assert!(explore(recovery, needs_no_shell).is_err(), "{recovery:?}");
    }
}
