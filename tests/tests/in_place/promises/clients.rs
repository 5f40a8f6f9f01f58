//! Watchers, lock holders and users, with what each of them believes.

use std::collections::{BTreeMap, BTreeSet};

use etcd_tests::wait::eventually;
use etcd_tests::{Etcdctl, Member};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use serde_json::Value;

/// It also works while authentication is off.
const ROOT: &str = "--user=root:secret";
const SESSIONS: usize = 3;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Outcome {
    WritesLost,
    /// After a wrong clock, a recovery that has no later copy cannot know how high the revision was.
    RevisionMayGoBack,
    /// No client may be disturbed then.
    NothingLost,
}

#[derive(Clone, Copy)]
enum Step {
    Put,
    Watch,
    Lock,
    Unlock,
    DeleteUser,
    ChangePassword,
    EnableAuth,
}

pub(super) struct Clients {
    etcdctl: Etcdctl,
    random: StdRng,
    /// Makes each name unique.
    names: usize,
    /// The acknowledged puts since the last check, each with its revision.
    changes: Vec<(String, i64)>,
    /// How many of them each watcher has got.
    watchers: Vec<usize>,
    /// The leases that their holders believe to be alive.
    sessions: Vec<String>,
    /// The lease of each lock, as its holder believes.
    locks: BTreeMap<String, String>,
    users: Vec<String>,
    has_auth: bool,
    /// The flags of clients that are locked out. An anonymous one has none.
    pub(super) revocations: Vec<Option<String>>,
}

impl Clients {
    pub(super) fn new(member: &Member) -> Clients {
        let mut clients = Clients {
            etcdctl: etcdctl(member),
            random: etcd_tests::random::rng(),
            names: 0,
            changes: Vec::new(),
            watchers: Vec::new(),
            sessions: Vec::new(),
            locks: BTreeMap::new(),
            users: Vec::new(),
            has_auth: false,
            revocations: Vec::new(),
        };
        clients.run("user add root:secret");
        for user in ["ann", "bob", "eve", "joe"] {
            clients.run(&format!("user add {user}:first"));
            clients.run(&format!("user grant-role {user} root"));
            clients.users.push(user.to_owned());
        }
        clients.begin();
        clients
    }

    fn begin(&mut self) {
        self.changes.clear();
        self.watchers.clear();
        self.put();
        while self.sessions.len() < SESSIONS {
            let granted = self.run("lease grant 3600");
            self.sessions.push(granted.split(' ').nth(1).expect("an id").to_owned());
        }
    }

    pub(super) fn connect(&mut self, member: &Member) {
        self.etcdctl = etcdctl(member);
    }

    /// Takes each kind of step, in a random order. Authentication is on after the second call, or by chance earlier.
    pub(super) fn act(&mut self) {
        let mut steps = vec![Step::DeleteUser, Step::ChangePassword];
        if self.users.len() < 4 || self.random.random() {
            steps.push(Step::EnableAuth);
        }
        self.take(steps);
    }

    pub(super) fn use_keys_and_locks(&mut self) {
        self.take(Vec::new());
    }

    fn take(&mut self, mut steps: Vec<Step>) {
        eventually("a leader", || self.try_run("get any"));
        steps.extend([Step::Put, Step::Put, Step::Watch, Step::Lock, Step::Lock, Step::Unlock]);
        steps.shuffle(&mut self.random);
        for step in steps.into_iter().chain([Step::Put, Step::Watch]) {
            match step {
                Step::Put => drop(self.put()),
                Step::Watch => self.watchers.push(self.changes.len()),
                Step::Lock => self.lock(),
                Step::Unlock => self.unlock(),
                Step::DeleteUser => self.lock_out("user delete", ""),
                Step::ChangePassword => {
                    self.lock_out("user passwd --interactive=false", "second\n")
                }
                Step::EnableAuth if self.has_auth => {}
                Step::EnableAuth => {
                    self.run("auth enable");
                    self.has_auth = true;
                    self.revocations.push(None);
                }
            }
        }
    }

    /// Returns the revision.
    pub(super) fn put(&mut self) -> i64 {
        let key = self.name("k");
        let revision = self.revision_after(&format!("put {key} value"));
        self.changes.push((key, revision));
        revision
    }

    /// Like [`Clients::put`], in a cluster that has just started.
    pub(super) fn put_after_election(&mut self) -> i64 {
        eventually("a leader", || self.try_run("get any"));
        self.put()
    }

    /// The ids of all leases in the cluster.
    pub(super) fn leases(&self) -> BTreeSet<String> {
        self.run("lease list").lines().skip(1).map(str::to_owned).collect()
    }

    /// Makes unopposed swaps as a Lua client does, whose JSON library sends 14 digits of a revision. It makes several,
    /// since a longer revision can end in zeros.
    pub(super) fn swap_with_14_digits(&self) -> Result<(), String> {
        for _ in 0..2 {
            let revision = self.revision_after("put swapped old");
            let sent: f64 = format!("{:.13e}", revision as f64).parse().expect("a number");
            let txn = format!("mod(\"swapped\") = \"{sent}\"\n\nget swapped\n\n\n");
            let output = self.etcdctl.run(&as_root("txn"), &txn);
            assert!(output.status.success(), "{output:?}");
            if !output.stdout.starts_with(b"SUCCESS") {
                return Err(format!("a swap fails, since revision {revision} is sent as {sent}"));
            }
        }
        Ok(())
    }

    fn lock(&mut self) {
        let name = self.name("lock");
        let lease = self.sessions[self.random.random_range(..SESSIONS)].clone();
        self.run(&format!("put {name} held --lease={lease}"));
        self.locks.insert(name, lease);
    }

    fn unlock(&mut self) {
        if let Some((name, _)) = self.locks.pop_first() {
            self.run(&format!("del {name}"));
        }
    }

    fn lock_out(&mut self, command: &str, input: &str) {
        let user = self.users.swap_remove(self.random.random_range(..self.users.len()));
        let words = Vec::from_iter(command.split(' ').chain([&*user, ROOT]));
        let output = self.etcdctl.run(&words, input);
        assert!(output.status.success(), "{output:?}");
        self.revocations.push(Some(format!("--user={user}:first")));
    }

    /// Lets all clients go on after a recovery.
    pub(super) fn check(&mut self, outcome: Outcome) {
        eventually("a leader", || self.try_run("get any"));
        self.check_watchers(outcome);
        self.check_locks(outcome);
        // Users lock nobody out while authentication is off.
        for login in self.revocations.iter().filter(|_| self.revocations.contains(&None)) {
            self.etcdctl.fail(&Vec::from_iter(["get", "any"].into_iter().chain(login.as_deref())));
        }
        self.begin();
    }

    fn check_watchers(&mut self, outcome: Outcome) {
        let revision = self.put();
        for got in &self.watchers {
            let (_, seen) = self.changes[got - 1];
            assert!(
                seen < revision || outcome == Outcome::RevisionMayGoBack,
                "a watcher that has seen {seen} misses a change at {revision}"
            );
            let missed = self.changes[*got..].iter().map(|(key, _)| format!("PUT\n{key}\nvalue\n"));
            let missed = String::from_iter(missed);
            let words = ["watch", "--prefix", "k", &format!("--rev={}", seen + 1), ROOT];
            let output = self.etcdctl.run_until(missed.lines().count(), &words, "");
            let is_told = String::from_utf8_lossy(&output.stderr).contains("compacted");
            let has_all = output.stdout == missed.as_bytes();
            assert!(has_all || is_told && outcome != Outcome::NothingLost, "{output:?}");
        }
    }

    fn check_locks(&mut self, outcome: Outcome) {
        let mut sessions = self.sessions.clone();
        sessions
            .retain(|lease| self.try_run(&format!("lease keep-alive --once {lease}")).is_some());
        assert!(outcome != Outcome::NothingLost || sessions == self.sessions);
        self.locks.retain(|_, lease| sessions.contains(lease));
        self.sessions = sessions;

        let stored = self.json("get --prefix lock");
        let stored = stored["kvs"].as_array().expect("the locks from before the disaster");
        for lock in stored {
            let lease = lock["lease"].as_i64().expect("a lease");
            let left = self.json(&format!("lease timetolive {lease:x}"));
            assert_eq!(left["granted-ttl"], 3600, "{lock} never expires");
        }
        for name in self.locks.keys() {
            let is_free = self.run(&format!("get {name}")).is_empty();
            assert!(!is_free, "a second client gets {name}, whose holder still renews its lease");
        }
    }

    fn name(&mut self, prefix: &str) -> String {
        self.names += 1;
        format!("{prefix}{:03}", self.names)
    }

    fn revision_after(&self, command: &str) -> i64 {
        self.json(command)["header"]["revision"].as_i64().expect("a revision")
    }

    #[track_caller]
    fn json(&self, command: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{command} --write-out=json"))).expect("JSON")
    }

    #[track_caller]
    pub(super) fn run(&self, command: &str) -> String {
        self.etcdctl.succeed(&as_root(command))
    }

    pub(super) fn try_run(&self, command: &str) -> Option<()> {
        self.etcdctl.run(&as_root(command), "").status.success().then_some(())
    }
}

/// The keys of a member, with their revisions and leases.
pub(super) fn contents(member: &Member) -> Value {
    let read = as_root("get --from-key a --write-out=json");
    let read: Value = serde_json::from_str(&etcdctl(member).succeed(&read)).expect("JSON");
    read["kvs"].clone()
}

fn etcdctl(member: &Member) -> Etcdctl {
    Etcdctl::ours().with_endpoints(&[&member.client_url])
}

fn as_root(command: &str) -> Vec<&str> {
    command.split(' ').chain([ROOT]).collect()
}
