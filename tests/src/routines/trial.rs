//! Runs one routine under one condition, and judges the result by etcd's.

use std::fmt;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use tempfile::TempDir;

use super::hosts::Hosts;
use super::step::Step;
use super::tables::{CONDITIONS, Condition, ROUTINES, Routine, Start};
use super::writers::Writers;
use crate::wait::PATIENCE;
use crate::{Failure, Release};

/// How long a step waits for what may never happen. etcd takes changes of the members only after five healthy seconds.
const LIMIT: Duration = Duration::from_secs(15);
/// How long it waits for what has happened on etcd.
const LONG_LIMIT: Duration = Duration::from_secs(PATIENCE.as_secs() / 3);
/// A pause can be longer by chance: by one election, and one call that waits for the earlier leader.
const CHANCE: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const QUORUM: usize = 2;

/// A routine and a condition. Running one needs nftables, and root.
#[derive(Clone, Copy)]
pub struct Pair {
    routine: Routine,
    condition: Condition,
}

/// What one server did with a [`Pair`].
pub struct Trial {
    outcomes: Vec<Outcome>,
    /// The step that has ended it early.
    failure: Option<(Step, Failure)>,
    home: TempDir,
}

struct Outcome {
    step: Step,
    /// The members that serve afterwards.
    serving: usize,
    /// How many must serve.
    expected: usize,
    /// The longest time without a write.
    pause: Duration,
}

impl Pair {
    /// Each routine under each condition.
    pub fn all() -> impl Iterator<Item = Pair> {
        ROUTINES
            .into_iter()
            .flat_map(|routine| CONDITIONS.map(|condition| Pair { routine, condition }))
    }

    /// Such as `rolling restart, stale DNS`.
    pub fn name(&self) -> String {
        format!("{}, {}", self.routine.name, self.condition.0)
    }

    /// Whether it begins with an earlier release.
    pub fn is_upgrade(&self) -> bool {
        self.routine.start == Start::ThreeOfEarlierRelease
    }

    /// Runs it on etcd, for which a move and an upgrade are restarts.
    pub fn run_on_etcd(&self) -> Trial {
        let etcd = Release::V3_7.server();
        self.run([&etcd, &etcd], None)
    }

    /// Runs the steps that `etcd` has got through on `server`. An upgrade begins with `earlier`.
    pub fn run_on(&self, server: &Path, earlier: &Path, etcd: &Trial) -> Trial {
        let founder = match self.routine.start {
            Start::ThreeOfEtcd => &Release::V3_7.server(),
            Start::ThreeOfEarlierRelease => earlier,
            _ => server,
        };
        self.run([founder, server], Some(etcd))
    }

    fn run(&self, [founder, server]: [&Path; 2], etcd: Option<&Trial>) -> Trial {
        let home = TempDir::with_prefix("etcd-test-").expect("a temporary directory");
        let mut trial = Trial { outcomes: Vec::new(), failure: None, home };
        let mut hosts = Hosts::new(trial.home.path(), founder);
        match self.routine.start {
            Start::One => hosts.all[1..].iter_mut().for_each(|host| host.is_member = false),
            Start::ThreeWithTls => hosts.use_tls(),
            _ => {}
        }
        (self.condition.1)(&mut hosts);
        let writers = Writers::start(hosts.all.iter().map(|host| host.member.client_url.clone()));
        let steps = [Step::Found].into_iter().chain((self.routine.steps)());
        for (number, step) in
            steps.take(etcd.map_or(usize::MAX, |it| it.outcomes.len())).enumerate()
        {
            hosts.update_dns();
            let mut began = writers.now();
            if let Err(failure) = step.take(&mut hosts, etcd.map_or(LIMIT, |_| LONG_LIMIT)) {
                trial.failure = Some((step, failure));
                break;
            }
            // etcd's leader may take seven seconds to stop, if its successor stops too.
            if matches!(step, Step::RestartAll | Step::Restore) {
                began = writers.now();
            }
            let mut expected = etcd.map_or(0, |it| it.outcomes[number].serving);
            // etcd takes this step in both trials, and chance decides whether its leader reaches all members.
            if step == Step::Found && self.routine.start == Start::ThreeOfEtcd {
                expected = expected.min(QUORUM);
            }
            let serving = count_serving(&mut hosts, &writers, expected);
            trial.outcomes.push(Outcome {
                step,
                serving,
                expected,
                pause: writers.longest_pause_since(began),
            });
            if serving < expected || serving == 0 {
                break;
            }
            server.clone_into(&mut hosts.program);
            if let Some(down) = hosts.down.take() {
                hosts.all[down].member.kill();
            }
        }
        trial
    }
}

/// Waits until all members serve or the time is up, and restarts those that exit.
fn count_serving(hosts: &mut Hosts, writers: &Writers, expected: usize) -> usize {
    let (since, running) = (writers.now(), hosts.running());
    loop {
        sleep(POLL_INTERVAL);
        let serving = running.iter().filter(|it| writers.has_served_since(**it, since)).count();
        let limit = if serving < expected { LONG_LIMIT } else { LIMIT };
        if serving == running.len() || writers.now() > since + limit {
            return serving;
        }
        running.iter().for_each(|it| hosts.all[*it].member.keep_running());
    }
}

impl Trial {
    /// Names the first step that has failed only here, or after which fewer members serve than of etcd.
    pub fn serves_less_than_etcd(&self) -> Option<String> {
        let fewer = self.outcomes.iter().find(|it| it.serving < it.expected).map(|it| {
            format!("after {:?}, {} members serve instead of {}", it.step, it.serving, it.expected)
        });
        fewer.or(self.failure.as_ref().map(|(step, failure)| format!("{step:?} fails: {failure}")))
    }

    /// Names the first step in which writes have paused clearly longer than on etcd.
    pub fn pauses_longer_than(&self, etcd: &Trial) -> Option<String> {
        let mut both = self.outcomes.iter().zip(&etcd.outcomes);
        let (own, etcd) = both.find(|(own, etcd)| own.pause > etcd.pause * 5 / 4 + CHANCE)?;
        Some(format!(
            "{:?} pauses writes for {:.1?} instead of {:.1?}",
            own.step, own.pause, etcd.pause
        ))
    }

    /// Keeps the members' logs and data, and returns their directory.
    pub fn keep_files(self) -> PathBuf {
        self.home.keep()
    }
}

/// The members that serve after each step, `x` for a failed step, and the longest pause.
impl fmt::Display for Trial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut steps = String::from_iter(self.outcomes.iter().map(|it| it.serving.to_string()));
        steps.extend(self.failure.as_ref().map(|_| 'x'));
        let pause = self.outcomes.iter().skip(1).map(|it| it.pause).max().unwrap_or_default();
        write!(formatter, "{steps:10} {:4.1} s", pause.as_secs_f64())
    }
}
