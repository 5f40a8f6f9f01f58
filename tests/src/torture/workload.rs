//! The clients of a run, and the checks of what they saw.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::client_kind::ClientKind;
use super::compactor::{self, Compactor};
use super::history::{History, KEYS, SharedHistory};
use super::kv_client::KvClient;
use super::nemesis::Nemesis;
use super::pace::{Pace, log_uniform};
use super::proxy::{LONG_TIMEOUT, Proxy};
use super::replay_client::{Reading, ReplayClient};
use super::tenant_client::{self, TENANTS, TenantClient};
use super::view::{ROOT_KEYSPACE, View};
use super::violation::Violation;
use super::watch_client::{self, LONG_PROGRESS_INTERVAL, Progress, SHORT_PROGRESS_INTERVAL};
use super::{access, churn_client, lease_client, lease_id_client, linearizability, user_client};
use crate::{Cluster, Login, Member, keyspaces};

/// Clients of a single member give up soon, so that they notice when it serves again.
const SHORT_TIMEOUT: Duration = Duration::from_millis(250);
/// The share of simulated runs that have each kind of client, in percent. Authentication makes every request dearer.
const PERCENT_OF_RUNS: [(ClientKind, u32); 6] = [
    (ClientKind::Replays, 85),
    (ClientKind::Churn, 60),
    (ClientKind::Compactions, 85),
    (ClientKind::LeaseIds, 60),
    (ClientKind::Users, 30),
    (ClientKind::Tenants, 30),
];
const LEASE_ID_CLIENTS: i64 = 4;
/// The keys that replay clients ask for. Few keys have few events, so they are cheap to replay, and come more often.
const REPLAYED_KEYS: [&str; 8] =
    ["key/0", "key/1", "key/2", "key/3", "lock/", KEYS.0, churn_client::PREFIX, ""];
const TENANT_KEYS: [&str; 3] = ["key/0", KEYS.0, ""];

/// Which clients run, and how fast.
#[derive(Debug, Clone)]
pub(crate) struct Workload {
    /// The mean pause between the requests of each client that puts and reads, during a burst.
    pause: Duration,
    /// The pause after each renewal of a lease. A lock goes with it, which takes several writes.
    lease_pause: Duration,
    /// How often watchers ask for progress. Each request costs a read index.
    progress_interval: Duration,
    has_bursts: bool,
    kinds: Vec<ClientKind>,
    /// How fast the members remove compacted records, unless they keep their defaults.
    removal: Option<Removal>,
}

#[derive(Debug, Clone, Copy)]
struct Removal {
    batch_limit: u64,
    sleep_ms: u64,
}

/// The running clients. The watchers that fill the event log run until the runtime is dropped.
pub(super) struct Clients {
    /// They stop when the history is closed. Their last operations must be in it.
    senders: JoinSet<()>,
    /// They may be cancelled at any time.
    others: JoinSet<()>,
    pace: Pace,
}

/// What it takes to start clients.
struct Starter<'s> {
    workload: &'s Workload,
    /// Root's connections, one to each member.
    members: Vec<Proxy>,
    history: &'s SharedHistory,
    random: &'s mut StdRng,
    clients: Clients,
}

impl Workload {
    /// The clients that every run has, always at full speed.
    pub(crate) fn usual(pause: Duration) -> Workload {
        Workload {
            pause,
            lease_pause: lease_client::PAUSE,
            progress_interval: SHORT_PROGRESS_INTERVAL,
            has_bursts: false,
            kinds: Vec::new(),
            removal: None,
        }
    }

    /// The clients of a simulated run. They hurry only in the bursts of the nemesis.
    pub(crate) fn draw(random: &mut StdRng) -> Workload {
        let pause = Duration::from_millis(log_uniform(random, 20..=80));
        let drawn = PERCENT_OF_RUNS.iter().filter(|(_, it)| random.random_ratio(*it, 100));
        let kinds = Vec::from_iter(drawn.map(|(kind, _)| *kind));
        let lease_pause = Duration::from_millis(log_uniform(random, 200..=1800));
        let has_pushes = random.random_ratio(1, 4);
        let progress_interval =
            if has_pushes { SHORT_PROGRESS_INTERVAL } else { LONG_PROGRESS_INTERVAL };
        let usual = Workload::usual(pause);
        Workload { lease_pause, progress_interval, has_bursts: true, ..usual }
            .with_kinds(&kinds, random)
    }

    /// Adds further clients to the usual ones.
    pub(super) fn with_kinds(self, kinds: &[ClientKind], random: &mut StdRng) -> Workload {
        let removal = kinds.contains(&ClientKind::Compactions).then(|| Removal::draw(random));
        Workload { kinds: kinds.to_vec(), removal, ..self }
    }

    /// Whether all calls need a login, once the clients have started.
    pub(crate) fn has_authentication(&self) -> bool {
        self.has(ClientKind::Users) || self.has(ClientKind::Tenants)
    }

    /// The flags that the members need for these clients.
    pub(crate) fn flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        if let Some(Removal { batch_limit, sleep_ms }) = self.removal {
            flags.push(format!("--compaction-batch-limit={batch_limit}"));
            flags.push(format!("--compaction-sleep-interval={sleep_ms}ms"));
            // It raises the alarm CORRUPT, which ends all writes.
            flags.push("--feature-gates=CompactHashCheck=true".to_owned());
            flags.push("--compact-hash-check-time=5s".to_owned());
        }
        if self.has_authentication() {
            flags.extend(keyspaces::FLAGS.map(str::to_owned));
        }
        flags
    }

    /// Starts the clients of a cluster whose founders serve. No fault may have begun.
    pub(super) fn start(
        &self,
        nemesis: &mut Nemesis,
        runtime: &Runtime,
        random: &mut StdRng,
    ) -> Clients {
        if self.has_authentication() {
            self.enable_authentication(&mut nemesis.cluster);
        }
        let _context = runtime.enter();
        let history = &nemesis.history;
        if !self.has_bursts {
            history.pace.hurry();
        }
        let defect = nemesis.plan.defect;
        let members = nemesis.cluster.members.iter().enumerate();
        let members = members.map(|(index, member)| Proxy::new(index, member, defect)).collect();
        let clients =
            Clients { senders: JoinSet::new(), others: JoinSet::new(), pace: history.pace.clone() };
        let mut starter = Starter { workload: self, members, history, random, clients };
        starter.start_usual();
        // It cannot tell a repeated event from early progress, so it would misname a planted defect.
        if defect.is_none() && self.progress_interval == SHORT_PROGRESS_INTERVAL {
            starter.start_watcher(starter.members.clone(), Progress::RequestedWithoutPuts);
        }
        self.kinds.iter().for_each(|kind| starter.start(*kind, &nemesis.cluster.members));
        starter.clients
    }

    fn enable_authentication(&self, cluster: &mut Cluster) {
        let tenants = TENANTS.iter().filter(|_| self.has(ClientKind::Tenants));
        let tenants = Vec::from_iter(tenants.map(|tenant| (tenant.name, tenant.keyspace)));
        keyspaces::host_blocking(&cluster.members[0].client_url, &tenants);
        cluster.members.iter_mut().for_each(|member| member.login = Login::as_user("root", "root"));
    }

    fn has(&self, kind: ClientKind) -> bool {
        self.kinds.contains(&kind)
    }
}

impl Removal {
    /// In half of the runs the members cannot keep up, so that most faults and Raft snapshots meet a running compaction.
    fn draw(random: &mut StdRng) -> Removal {
        let (batch_limit, sleep_ms) =
            if random.random() { (1..=2, 30..=300) } else { (10..=1000, 1..=10) };
        Removal {
            batch_limit: log_uniform(random, batch_limit),
            sleep_ms: log_uniform(random, sleep_ms),
        }
    }
}

impl Starter<'_> {
    fn start_usual(&mut self) {
        let requested = Progress::Requested(self.workload.progress_interval);
        let kinds = [requested, requested, Progress::NotRequested];
        let mut all = self.members.clone();
        for progress in kinds.into_iter().cycle().take(all.len().max(kinds.len())) {
            let one = vec![all[0].clone()];
            for (members, timeout) in [(one.clone(), SHORT_TIMEOUT), (all.clone(), LONG_TIMEOUT)] {
                let id = self.clients.senders.len();
                let pause = self.workload.pause;
                let client = KvClient { id, members, timeout, pause, random: self.fork() };
                self.clients.senders.spawn(client.run(self.history.clone()));
            }
            let leases =
                lease_client::run(all.clone(), self.workload.lease_pause, self.history.clone());
            self.clients.senders.spawn(leases);
            self.start_watcher(one, progress);
            all.rotate_left(1);
        }
        self.start_watcher(all.clone(), requested);
        let compactor = match self.workload.has(ClientKind::Compactions) {
            true if self.random.random_ratio(1, 3) => Compactor::LENIENT,
            true => Compactor::ERRATIC,
            false => Compactor::STEADY,
        };
        let compactions = compactor.run(all, self.fork(), self.history.clone());
        self.clients.others.spawn(compactions);
    }

    fn start_watcher(&self, members: Vec<Proxy>, progress: Progress) {
        tokio::spawn(watch_client::run(members, progress, self.history.clone()));
    }

    fn start(&mut self, kind: ClientKind, members: &[Member]) {
        let all = self.members.clone();
        let history = self.history.clone();
        let random = self.fork();
        match kind {
            ClientKind::Replays => self.start_replays(members),
            ClientKind::Churn => self.spawn(churn_client::run(all, random, history)),
            ClientKind::Compactions => self.spawn(compactor::compare_hashes(all, history)),
            ClientKind::LeaseIds => {
                for number in 0..LEASE_ID_CLIENTS {
                    let random = self.fork();
                    self.spawn(lease_id_client::run(number, all.clone(), random, history.clone()));
                }
            }
            ClientKind::Users => self.spawn(user_client::run(all, random, history)),
            ClientKind::Tenants => self.start_tenants(),
        }
    }

    /// Each member has a prompt reader of its own, which no other member's fault holds up.
    fn start_replays(&mut self, members: &[Member]) {
        let views = REPLAYED_KEYS.map(|keys| View::new(ROOT_KEYSPACE, keys));
        for proxy in self.members.clone() {
            self.start_reader(vec![proxy], &views, Reading::Prompt);
        }
        let narrow = members.iter().enumerate().map(|(index, it)| Proxy::narrow(index, it));
        self.start_reader(narrow.collect(), &[View::new(ROOT_KEYSPACE, "")], Reading::Slow);
    }

    fn start_tenants(&mut self) {
        for (index, tenant) in TENANTS.iter().enumerate() {
            let own = self.members.iter().map(|proxy| proxy.as_user(tenant.name, tenant.name));
            let own = Vec::from_iter(own);
            let client = TenantClient::new(index, self.fork(), self.history.clone());
            self.spawn(client.run(own.clone()));
            let views = TENANT_KEYS.map(|keys| View::new(tenant.keyspace, keys));
            self.start_reader(own, &views, Reading::Prompt);
        }
    }

    fn start_reader(&mut self, members: Vec<Proxy>, views: &[View], reading: Reading) {
        let client = ReplayClient {
            members,
            views: views.to_vec(),
            reading,
            pause: self.workload.pause,
            random: self.fork(),
            history: self.history.clone(),
        };
        self.spawn(client.run());
    }

    fn spawn(&mut self, client: impl Future<Output = ()> + Send + 'static) {
        self.clients.others.spawn(client);
    }

    /// A generator for one client, so that its draws do not depend on those of the others.
    fn fork(&mut self) -> StdRng {
        StdRng::from_rng(self.random)
    }
}

impl Clients {
    /// Waits for the last responses. The history must be closed.
    pub(super) fn stop(mut self, runtime: &Runtime) {
        self.pace.hurry();
        while let Some(ended) = self.others.try_join_next() {
            ended.expect("no client panics");
        }
        drop(self.others);
        runtime.block_on(self.senders.join_all());
    }
}

/// Checks what the clients have sent and received against the event log.
pub(super) fn check(history: &History) -> Result<(), Violation> {
    history.violation.clone().map_or(Ok(()), Err)?;
    tenant_client::check(&history.events)?;
    linearizability::check(&history.operations, &history.events)?;
    lease_client::check_lifetimes(history)?;
    access::check(&history.visits, &history.events)
}
