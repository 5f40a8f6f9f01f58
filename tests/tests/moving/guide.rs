//! An operator follows the guide's move, its restore and the way back, with one seeded slip in each. Doing what the
//! messages and the guide's final check say must end with the intended data on every member. Until then, doctor
//! must have a finding.

use super::kills::Kills;
use crate::in_place::steps::{keys, put};
use crate::in_place::terminal::{command_after, home, paste};
use etcd_tests::http_client::request;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Member, Release, Signal, random};
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::fs;
use std::net::TcpStream;

const HOSTS: usize = 3;
/// Not the version of this server's snapshots, so that the way back must remember it.
const ETCD: Release = Release::V3_4;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Step {
    Stop,
    Install,
    CopySnapshot,
    /// The guide's command on the first host, and then the one that it has printed.
    Restore,
    Rollback,
    InstallEtcd,
}

#[derive(Debug, Clone, Copy)]
struct Action {
    step: Step,
    host: usize,
    /// The rename after which the program is killed.
    killed_at: Option<i32>,
}

struct Operator {
    cluster: Cluster,
    kills: Kills,
    rng: StdRng,
    printed_restore: Option<String>,
    /// The slips take turns, so that a few rounds have them all.
    slips: usize,
}

#[test]
fn one_slip_in_each_procedure_ends_with_the_intended_data() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(HOSTS).default_timeouts());
    cluster.members.iter_mut().for_each(|member| member.program = Some(ETCD.server()));
    cluster.start_all();
    for member in &cluster.members {
        eventually("a cluster version", || {
            let version = request("GET", &format!("{}/version", member.client_url), &[])?;
            version.body.contains(r#""etcdcluster":"3.4"#).then_some(())
        });
    }
    let (kills, mut rng) = (Kills::build_in(cluster.home.path()), random::rng());
    let slips = rng.random_range(0..5);
    let mut operator = Operator { cluster, kills, rng, printed_restore: None, slips };
    let mut intended = Vec::new();
    let mut write = |operator: &Operator| {
        intended.push(format!("k{:04}", intended.len()));
        put(&operator.cluster.members[0], &intended[intended.len() - 1]);
        intended.join(" ")
    };
    for _ in 0..random::rounds(random::usual_or_full(2, 10)) {
        let saved = write(&operator);
        operator.follow(&[Step::Stop, Step::Install], &saved);

        let Cluster { members, home: shared, .. } = &operator.cluster;
        members[0].client().save_snapshot(&shared.path().join("backup.db")).expect("a snapshot");
        put(&members[0], "k-unwanted");
        members.iter().for_each(|it| fs::remove_dir_all(home(it)).expect("a directory"));
        operator.printed_restore = None;
        operator.follow(&[Step::Stop, Step::CopySnapshot, Step::Restore], &saved);

        let all = write(&operator);
        operator.follow(&[Step::Stop, Step::Rollback, Step::InstallEtcd], &all);
    }
}

impl Operator {
    fn follow(&mut self, steps: &[Step], intended: &str) {
        let on = |host| move |step: &Step| Action { step: *step, host, killed_at: None };
        let actions = steps.iter().flat_map(|step| (0..HOSTS).map(move |host| on(host)(step)));
        for action in self.with_slip(actions.collect()) {
            self.take(action);
        }
        // Doctor advises to start a member that is down, which may then run on its earlier data.
        let down = Vec::from_iter((0..HOSTS).filter(|host| !runs(&self.cluster.members[*host])));
        self.start_as_they_are(steps, &down);
        if self.findings().is_none() {
            return self.assert_done(steps, intended);
        }
        if steps.contains(&Step::Restore) && !down.is_empty() {
            eventually("the advice", || {
                self.findings().filter(|it| it.contains("missed a restore"))
            });
        }
        down.iter().for_each(|host| stop(&mut self.cluster.members[*host]));
        // The guide says to repeat the steps on a host whose member does not serve.
        eventually("members that serve", || {
            for host in 0..HOSTS {
                if !runs(&self.cluster.members[host]) {
                    steps.iter().map(on(host)).for_each(|action| self.take(action));
                }
            }
            self.cluster.members.iter().all(|it| runs(it) && it.is_ready()).then_some(())
        });
        self.assert_done(steps, intended);
        eventually("no findings", || self.findings().is_none().then_some(()));
    }

    /// Starts the members that are `down`, and waits until doctor can see more than a cluster that is starting.
    fn start_as_they_are(&mut self, steps: &[Step], down: &[usize]) {
        let members = &mut self.cluster.members;
        // An import waits for all members, and the other starts for a majority.
        let needed = if steps.contains(&Step::Install) { HOSTS } else { HOSTS / 2 + 1 };
        eventually("the members that can serve", || {
            let mut running = members.iter().filter(|it| runs(it));
            (running.clone().count() < needed || running.all(Member::is_ready)).then_some(())
        });
        for host in down {
            let member = &mut members[*host];
            member.keep_running();
            eventually("a member that listens or has exited", || {
                let address = member.peer_url.trim_start_matches("http://");
                (!runs(member) || TcpStream::connect(address).is_ok()).then_some(())
            });
        }
    }

    fn findings(&self) -> Option<String> {
        let etcdctl = Etcdctl::ours().with_endpoints(&self.cluster.client_urls());
        let doctor = ["doctor", "--interval=200ms", "--command-timeout=2s"];
        let output = etcdctl.with_default_timeouts().run(&doctor, "");
        let said = String::from_utf8_lossy(&output.stdout);
        eprintln!("{said}{}", String::from_utf8_lossy(&output.stderr));
        (!output.status.success()).then(|| said.into_owned())
    }

    fn assert_done(&self, steps: &[Step], intended: &str) {
        for member in &self.cluster.members {
            assert_eq!(keys(&member.client()), intended, "{}", member.name);
            assert_eq!(member.program.is_some(), steps.contains(&Step::InstallEtcd));
        }
    }

    fn with_slip(&mut self, mut actions: Vec<Action>) -> Vec<Action> {
        let at = self.rng.random_range(0..actions.len());
        self.slips += 1;
        match self.slips % 5 {
            0 => actions.insert(at, actions[at]),
            1 => _ = actions.remove(at),
            // Before the previous step on its host.
            2 => actions[at.max(HOSTS) - HOSTS..=at.max(HOSTS)].rotate_right(1),
            3 => actions[at].host = (actions[at].host + 1) % HOSTS,
            _ => {
                let writes = |it: &&mut Action| {
                    matches!(it.step, Step::Install | Step::Restore | Step::Rollback)
                };
                let action = actions.iter_mut().filter(writes).nth(at % HOSTS).expect("a step");
                action.killed_at = Some(self.rng.random_range(1..=5));
            }
        }
        actions
    }

    /// Takes a step, and does what its error says.
    fn take(&mut self, action: Action) {
        eprintln!("{action:?}");
        let Err(error) = self.attempt(action) else { return };
        let again = Action { killed_at: None, ..action };
        if error.contains("just start it") {
            return self.cluster.members[action.host].start();
        } else if error.contains("the member runs") {
            self.take(Action { step: Step::Stop, ..again });
        } else if error.contains("stop all members, and repeat") {
            self.cluster.members.iter_mut().for_each(stop);
        } else if error.contains("backup.db: no such file") {
            self.take(Action { step: Step::CopySnapshot, ..again });
        } else {
            assert!(action.killed_at.is_some(), "no advice in {error}");
        }
        self.take(again);
    }

    fn attempt(&mut self, Action { step, host, killed_at }: Action) -> Result<(), String> {
        let member = &mut self.cluster.members[host];
        let kill = killed_at.map(|it| self.kills.after_rename(it)).unwrap_or_default();
        let prefix = String::from_iter(kill.iter().map(|(name, it)| format!("{name}={it} ")));
        match step {
            Step::Stop => stop(member),
            // Each package stops the other's member, and starts its own.
            Step::Install | Step::InstallEtcd => {
                stop(member);
                member.program = (step == Step::InstallEtcd).then(|| ETCD.server());
                member.environment = kill;
                member.start();
                member.environment.clear();
            }
            Step::CopySnapshot => {
                let saved = self.cluster.home.path().join("backup.db");
                fs::copy(saved, home(member).join("backup.db")).expect("a copy");
            }
            // With `--unit`, systemd tells this, also of a member that has yet to lock its files.
            Step::Restore | Step::Rollback if runs(member) => {
                return Err("the member runs".to_owned());
            }
            Step::Restore => {
                let line =
                    self.printed_restore.as_deref().unwrap_or("etcdutl member restore backup.db");
                let said = paste(member, &format!("{prefix}{line}"))?;
                self.printed_restore
                    .get_or_insert_with(|| command_after(&said, ", run:").to_owned());
                member.keep_running();
            }
            Step::Rollback => {
                paste(member, &format!("{prefix}etcdutl rollback --data-dir $ETCD_DATA_DIR"))?;
            }
        }
        Ok(())
    }
}

fn runs(member: &Member) -> bool {
    member.is_started() && !member.process().has_exited()
}

/// A member that has served stops in order, since a rollback may refuse one that has crashed.
fn stop(member: &mut Member) {
    if runs(member) && member.is_ready() {
        member.process().signal(Signal::TERM);
        member.take_process().wait_for_exit();
    }
    member.kill();
}
