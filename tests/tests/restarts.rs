//! Programs that use etcd's Go client on all members do not notice a restart, or the death of the leader.
//!
//! Each test prints its totals. Against etcd it only prints them.

use etcd_tests::process::{command_without_etcd_env, server_is_ours};
use etcd_tests::random::{rounds, usual_or_full};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Member, Process, Scrape, Signal, golang};

const PASSWORD: &str = "secret";
/// The operations that write, and so cannot be repeated by the library.
const WRITES: [&str; 4] = ["put", "txn", "lock", "unlock"];

#[derive(Debug, Clone, Copy)]
struct Access {
    has_tls: bool,
    has_password: bool,
}

/// Three members, and `go/3.7/steady` on them.
struct Run {
    clients: Process,
    cluster: Cluster,
    steps: usize,
    reported_lines: usize,
}

impl Run {
    fn start(Access { has_tls, has_password }: Access) -> Run {
        let program = golang::build_in("3.7", "./steady", "steady-3.7.5");
        let config = ClusterConfig::loopback(3).flag("--bcrypt-cost=4");
        // A busy machine must not pass for a broken connection.
        let election = std::env::var("ETCD_TEST_ELECTION_MS").unwrap_or_else(|_| "5000".to_owned());
        let config = config.flag(&format!("--election-timeout={election}"));
        let cluster = Cluster::start(&if has_tls { config.tls() } else { config });
        let mut command = command_without_etcd_env(program);
        command.args(["--endpoints", &cluster.advertised_urls().join(",")]);
        if let Some(files) = &cluster.certificates {
            command.arg("--cacert").arg(&files.ca);
            command.arg("--cert").arg(&files.client).arg("--key").arg(&files.client_key);
        }
        if has_password {
            let client = cluster.members[0].client();
            client.add_user("root", PASSWORD).expect("a user");
            client.grant_role("root", "root").expect("a role");
            client.enable_auth().expect("authentication");
            command.args(["--password", PASSWORD]);
        }
        let log = tempfile::tempfile().expect("a temporary file");
        let clients = Process::start("steady", &command, log);
        clients.wait_for_line("step 0:");
        Run { clients, cluster, steps: 0, reported_lines: 0 }
    }

    /// The leader, by its metric: a status may need a password.
    fn leader(&self) -> usize {
        eventually("a leader", || {
            let leads = |member: &Member| {
                Scrape::of(&member.client_url).value("etcd_server_is_leader") == 1.0
            };
            self.cluster.members.iter().position(leads)
        })
    }

    /// Ends a member, starts it again, and returns the failures of the clients.
    fn restart(&mut self, index: usize, signal: Signal) -> Vec<String> {
        self.cluster.members[index].stop(signal);
        self.cluster.start_all();
        self.steps += 1;
        self.clients.signal(Signal::USR1);
        self.clients.wait_for_line(&format!("step {}:", self.steps));
        let lines = self.clients.lines_after(self.reported_lines);
        self.reported_lines += lines.len();
        lines.into_iter().filter(|line| line.starts_with("failed ")).collect()
    }

    fn print_totals(&self, access: Access) {
        let lines = self.clients.lines();
        let count = |prefix| lines.iter().filter(|line| line.starts_with(prefix)).count();
        let totals = lines.iter().rfind(|line| line.starts_with("step ")).expect("a step");
        let (watches, sessions) = (count("failed watch "), count("failed session "));
        eprintln!("{access:?}: {totals}; lost {watches} watches and {sessions} sessions");
    }
}

fn check_rolling_restarts(has_password: bool) {
    for &has_tls in usual_or_full(&[has_password][..], &[false, true]) {
        let access = Access { has_tls, has_password };
        let mut run = Run::start(access);
        for index in (0..3).cycle().take(3 * rounds(usual_or_full(1, 2))) {
            let failures = run.restart(index, Signal::TERM);
            assert!(failures.is_empty() || !server_is_ours(), "{failures:#?}");
        }
        run.print_totals(access);
    }
}

fn check_kills(has_password: bool) {
    for &has_tls in usual_or_full(&[has_password][..], &[false, true]) {
        let access = Access { has_tls, has_password };
        let mut run = Run::start(access);
        for _ in 0..rounds(usual_or_full(3, 6)) {
            let leader = run.leader();
            let url = run.cluster.members[leader].advertised_url.clone();
            let (_, address) = url.split_once("://").expect("a URL");
            let was_in_flight = |failure: &String| {
                WRITES.iter().any(|it| failure.starts_with(&format!("failed {it} at {address}:")))
            };
            let failures = run.restart(leader, Signal::KILL);
            assert!(
                failures.iter().all(was_in_flight) || !server_is_ours(),
                "{url}: {failures:#?}"
            );
        }
        run.print_totals(access);
    }
}

#[test]
fn a_rolling_restart_fails_no_call() {
    check_rolling_restarts(false);
}

#[test]
fn a_rolling_restart_fails_no_call_with_passwords() {
    check_rolling_restarts(true);
}

#[test]
fn a_killed_leader_fails_only_its_own_writes() {
    check_kills(false);
}

#[test]
fn a_killed_leader_fails_only_its_own_writes_with_passwords() {
    check_kills(true);
}
