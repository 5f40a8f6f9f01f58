//! The handle of a member's consensus.

mod options;
mod clock;
mod disk;
mod starting;
mod transferring;
mod members;
mod listening;
mod reading;
mod state_proposals;
mod comparing;

use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_membership::{MemberId, Members};
use etcd_peer_protocol::{ConnectFramed, Connector, connect_framed};
use etcd_proto::raftpb::Proposal;
use etcd_storage::Storage;
use etcd_transport::Dialer;
use futures_util::future::BoxFuture;
use openraft::RaftMetrics;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::service::Routes;

use crate::inbound::PeerService;
use crate::inbound::channels::Channels;
use crate::leader::clock::LeaderClock;
use crate::leader::watch::LeaderWatch;
use crate::log::status_record::{StatusRecord, load_addresses};
use crate::log::store::LogView;
use crate::member_change::reconfiguration::Context;
use crate::openraft_metrics::ServerMetrics;
use crate::peers::gate::Gate;
use crate::peers::gate::comparisons::Comparisons;
use crate::peers::outbound::{NetworkFactory, Peers};
use crate::requests::proposer::Submission;
use crate::requests::read_index::leader_confirmation::confirm_leader;
use crate::retention::purge_log;
use crate::runtime::first_error::FirstError;
use crate::runtime::tasks::{BlockingExecutor, Failure, Tasks, Thread};
use crate::state_machine::adapter::{MachineRunner, OpenRaft, PublishedState, StateMachineAdapter};
use crate::state_machine::erased::{AnyMachine, MachineFunctions, erase};
use crate::state_machine::waiters::Waiters;
use crate::types::openraft_types::TypeConfig;
use crate::{
    DiskSpace, Error, LogStats, Metrics, Position, ProposeError, ReadError, RunningChecksum,
    StateMachine, Status,
};

pub use members::Progress;
pub use options::{Founding, Options};
pub use starting::check_state;
use starting::{
    StartedTasks, config, first_proposal_id, load_applied, open_log, peer_service, prepare_log,
    runtime, start_on, start_tasks, timing,
};

/// The handle of a member's consensus. Cheap to clone.
pub struct Raft<R> {
    shared: Arc<Inner>,
    reply: PhantomData<fn() -> R>,
}

impl<R> Clone for Raft<R> {
    fn clone(&self) -> Raft<R> {
        Raft { shared: self.shared.clone(), reply: PhantomData }
    }
}

/// A [`Raft`] with the methods that only etcd's server needs. They can change in any release.
#[doc(hidden)]
pub struct RaftInternals<R>(Raft<R>);

impl<R> Clone for RaftInternals<R> {
    fn clone(&self) -> RaftInternals<R> {
        RaftInternals(self.0.clone())
    }
}

impl<R> Deref for RaftInternals<R> {
    type Target = Raft<R>;

    fn deref(&self) -> &Raft<R> {
        &self.0
    }
}

struct Inner {
    member: MemberId,
    election_timeout: Duration,
    channels: Channels,
    waiters: Arc<Waiters>,
    peers: Peers,
    leader: LeaderWatch,
    clock: LeaderClock,
    comparisons: Comparisons,
    checksum: Option<RunningChecksum>,
    applied: watch::Receiver<Position>,
    members: watch::Receiver<Arc<Members>>,
    first_error: FirstError,
    metrics: Arc<Metrics>,
    log: LogView,
    tasks: Tasks,
    raft: OpenRaft,
    service: PeerService,
    routes: Routes,
    /// `None` in a simulation.
    _thread: Option<Thread>,
}

/// What a start makes before openraft runs.
struct Parts {
    storage: Storage,
    log: LogView,
    waiters: Arc<Waiters>,
    first_error: FirstError,
    metrics: Arc<Metrics>,
    tasks: Tasks,
    thread: Option<Thread>,
}

impl Inner {
    fn start(
        options: Options,
        (machine, functions): (AnyMachine, MachineFunctions),
        framed: Option<ConnectFramed>,
        executor: Option<BlockingExecutor>,
    ) -> BoxFuture<'static, Result<Arc<Inner>, Error>> {
        Box::pin(async move {
            let (tasks, thread) = runtime(executor)?;
            let (config, timing) = (config(&options)?.into(), timing(&options));
            let (first_error, metrics) = (FirstError::default(), Arc::<Metrics>::default());
            let applied = load_applied(machine.storage())?;
            let identity = prepare_log(&options, applied.position).await?;
            let stored = (StatusRecord::load(&options.log)?, load_addresses(&options.log)?);
            let log = open_log(options.log, &applied, first_error.clone(), &tasks)?;
            identity.into_iter().for_each(|identity| log.view().submit(identity.save()));
            let waiters = Arc::new(Waiters::new(first_proposal_id(options.member)));
            let (published, applied_position, members) = PublishedState::new(&applied, &machine);
            let mut gate =
                Gate::new(options.member, stored, members.clone(), log.view(), tasks.clone());
            gate.features = machine.used_features();
            if !machine.tracks_members() {
                gate.keep_participants();
            }
            if options.founding == Founding::AllFounders {
                gate.wait_for_all_founders();
            }
            let (own, connector) = (
                (options.cluster, options.member, gate),
                Connector { grpc: options.connect, framed },
            );
            let (version, budget) = (options.version, machine.budget());
            let peers =
                Peers::new(own, version, connector, timing, metrics.clone(), tasks.clone(), budget);
            let (storage, checksum) = (machine.storage().clone(), machine.checksum());
            checksum.iter().for_each(|it| it.set_member(options.member, peers.gate().copied_at()));
            let network = NetworkFactory { peers: peers.clone(), storage: storage.clone() };
            let runner = MachineRunner {
                machine,
                applied,
                waiters: waiters.clone(),
                published,
                first_error: first_error.clone(),
                metrics: metrics.clone(),
                on_applied: options.hooks.on_applied,
                guard: tasks.guard(),
            };
            let machine = StateMachineAdapter::new(runner, log.clone(), tasks.clone());
            let starting =
                openraft::Raft::new(options.member.0, config, network, log.clone(), machine);
            let raft: OpenRaft = start_on(tasks.consensus(), starting).await?;
            let context = Context {
                member: options.member,
                raft: raft.clone(),
                servers: ServerMetrics::start(&raft, tasks.consensus()),
                peers: peers.clone(),
                applied: applied_position,
                members,
                checksum,
                max_learners: options.max_learners,
                machine: functions,
                timing,
            };
            tasks.spawn(purge_log(raft, log.clone(), peers, options.catch_up_entries));
            let parts =
                Parts { storage, log: log.view(), waiters, first_error, metrics, tasks, thread };
            Ok(assemble(context, parts))
        })
    }

    fn confirm_leader(&self) -> BoxFuture<'_, Option<Position>> {
        Box::pin(confirm_leader(&self.raft, &self.peers))
    }

    fn stop_openraft(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.service.close();
            if let Err(error) = self.raft.shutdown().await {
                tracing::warn!(%error, "raft did not stop cleanly");
            }
        })
    }
}

/// Starts the tasks beside openraft and the service for other members.
fn assemble(context: Context, parts: Parts) -> Arc<Inner> {
    let Parts { storage, log, waiters, first_error, metrics, tasks, thread } = parts;
    let Context { member, raft, peers, applied, members, checksum, timing, .. } = context.clone();
    let started = start_tasks(context.clone(), &waiters, log.clone(), &tasks);
    let files = (storage, metrics.clone());
    let service = peer_service(peers.cluster(), files, log.clone(), context, &started, &tasks);
    let StartedTasks { leader, clock, comparisons, channels } = started;
    Arc::new(Inner {
        member,
        election_timeout: timing.election_timeout,
        channels,
        waiters,
        peers,
        leader,
        clock,
        comparisons,
        checksum,
        applied,
        members,
        first_error,
        metrics,
        log,
        tasks,
        routes: service.routes(),
        raft,
        service,
        _thread: thread,
    })
}

impl<R: Send + 'static> Raft<R> {
    /// Starts the consensus, with the members of `bootstrap` if the log is empty, else with those of the log. Entries
    /// that are known to be committed are applied before this returns.
    ///
    /// # Errors
    /// The log or the state is damaged, they do not fit each other, or the log has the [`Identity`](crate::Identity) of
    /// another member or cluster. Neither is changed then. A log without an identity gets that of `options`.
    pub async fn start_with_dialer<M: StateMachine<Reply = R>>(
        options: Options,
        machine: M,
        dialer: Dialer,
    ) -> Result<Raft<R>, Error> {
        Raft::start_with(options, machine, Some(connect_framed(dialer)), None).await
    }

    async fn start_with<M: StateMachine<Reply = R>>(
        options: Options,
        machine: M,
        framed: Option<ConnectFramed>,
        executor: Option<BlockingExecutor>,
    ) -> Result<Raft<R>, Error> {
        let (machine, mut functions) = erase(machine);
        functions.now_micros = options.hooks.clock.unwrap_or(functions.now_micros);
        let shared = Inner::start(options, (machine, functions), framed, executor).await?;
        Ok(Raft { shared, reply: PhantomData })
    }

    /// The handle with the methods that only etcd's server needs.
    #[doc(hidden)]
    pub fn internals(&self) -> RaftInternals<R> {
        RaftInternals(self.clone())
    }

    /// Proposes a command, and waits until this member has applied it.
    ///
    /// # Errors
    /// See [`ProposeError`]. Only after `NotAccepted` and `Dropped` the command certainly has no effect.
    pub fn propose(
        &self,
        command: Bytes,
        deadline: Instant,
    ) -> impl Future<Output = Result<R, ProposeError>> + Send {
        self.submit(None, command, deadline, |_| ())
    }

    async fn submit(
        &self,
        first: Option<Box<Proposal>>,
        command: Bytes,
        deadline: Instant,
        on_id: impl FnOnce(u64),
    ) -> Result<R, ProposeError> {
        let shared = &self.shared;
        if shared.peers.gate().is_closed() {
            return Err(ProposeError::Stopped);
        }
        let (id, mut reply) = shared.waiters.register(deadline);
        on_id(id);
        // Removes the proposal if the caller goes away.
        let mut guard = WaiterGuard { waiters: &shared.waiters, id, has_reply: false };
        let submission = match first {
            None => Submission::Local(Proposal { id, command }),
            Some(first) => Submission::Pair(Box::new([*first, Proposal { id, command }])),
        };
        // `reply` also completes at the deadline, and when the member stops.
        let received = tokio::select! {
            biased;
            sent = shared.channels.submissions.send(submission) => match sent {
                Ok(()) => (&mut reply).await.ok(),
                Err(_) => None,
            },
            received = &mut reply => received.ok(),
        };
        guard.has_reply = received.is_some();
        let reply = received.unwrap_or(Err(ProposeError::Stopped));
        if reply.is_err() {
            shared.metrics.proposals_failed.increment();
        }
        reply.map(|reply| {
            *reply.0.downcast().expect("the member was started with replies of this type")
        })
    }

    /// Metrics since the start.
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// This member's view of the consensus.
    pub fn status(&self) -> Status {
        let applied = *self.shared.applied.borrow();
        let member = self.shared.member;
        let (term, leader) = self.shared.leader.term_and_leader();
        self.shared.leader.metrics.with(|metrics| {
            let node = metrics.membership_config.get_node(&member.0);
            Status {
                member,
                leader: leader.map(MemberId),
                term,
                committed: Position::of(metrics.local_committed).index.max(applied.index),
                applied,
                is_learner: node.is_some_and(|node| node.is_learner),
            }
        })
    }

    /// Waits until this member has applied the entry at `index`.
    ///
    /// # Errors
    /// `TimedOut`, `Stopped`.
    pub async fn applied(&self, index: u64, deadline: Instant) -> Result<(), ReadError> {
        let mut applied = self.shared.applied.clone();
        tokio::select! {
            reached = applied.wait_for(|applied| applied.index >= index) => {
                reached.map(drop).map_err(|_| ReadError::Stopped)
            }
            () = tokio::time::sleep_until(deadline) => Err(ReadError::TimedOut),
            () = self.shared.tasks.stopping() => Err(ReadError::Stopped),
        }
    }

    /// Completes when there has been no leader for long: at three samples in a row, one in each election timeout, as
    /// etcd checks it for streams that require a leader. Never completes once the member stops.
    pub fn leader_lost(&self) -> impl Future<Output = ()> + Send + use<R> {
        self.shared.leader.lost()
    }

    /// Sets the free space of this member's disks. At the start it is `Enough`.
    pub fn set_disk_space(&self, space: DiskSpace) {
        self.shared.peers.disk_spaces().set_own(space);
    }

    /// Stops the consensus. Pending calls fail with `Stopped`.
    pub async fn shutdown(&self) {
        self.shared.tasks.stop();
        self.shared.waiters.clear();
        self.shared.stop_openraft().await;
        self.shared.tasks.stopped().await;
        // Callers may have been added since the first `clear`.
        self.shared.waiters.clear();
    }

    /// Completes with the error when the consensus has failed. The process must end then. After
    /// [`Error::Damaged`] the member must not vote again before it has rejoined: see [`crate::mark_rejoining`].
    pub async fn failed(&self) -> Error {
        let shared = &self.shared;
        // The error is in the full metrics, but those change with every entry. So wait for the end
        // of the server metrics, which rarely change.
        let mut servers = shared.leader.servers.clone();
        tokio::select! {
            () = servers.ended() => {}
            failure = shared.tasks.failed() => return match failure {
                Failure::Panic(reason) => Error::Stopped(reason),
                Failure::Damage(reason) => Error::Damaged(reason),
            },
        }
        let failed = shared.leader.metrics.with(|metrics| metrics.running_state.clone().err());
        let reason = failed.map_or_else(|| "its task ended".to_owned(), |f| f.to_string());
        Error::Stopped(shared.first_error.text().unwrap_or(reason))
    }
}

impl<R: Send + 'static> RaftInternals<R> {
    /// As [`Raft::start_with_dialer`] for a deterministic simulation. The member starts no thread: its tasks run on the
    /// current runtime, and its blocking work on `executor`. Without `framed` it uses only gRPC.
    ///
    /// # Errors
    /// As there.
    pub async fn start_simulated<M: StateMachine<Reply = R>>(
        options: Options,
        machine: M,
        framed: Option<ConnectFramed>,
        executor: BlockingExecutor,
    ) -> Result<RaftInternals<R>, Error> {
        Raft::start_with(options, machine, framed, Some(executor)).await.map(RaftInternals)
    }

    /// As [`Raft::propose`]. Passes the command's [`crate::Proposal::id`] to `on_id` before it is proposed.
    ///
    /// # Errors
    /// As [`Raft::propose`].
    pub fn propose_with_id(
        &self,
        command: Bytes,
        deadline: Instant,
        on_id: impl FnOnce(u64),
    ) -> impl Future<Output = Result<R, ProposeError>> {
        self.submit(None, command, deadline, on_id)
    }

    /// Proposes two commands in one entry, and returns the reply of the second.
    ///
    /// # Errors
    /// As [`Raft::propose`].
    pub async fn propose_pair(
        &self,
        [first, second]: [Bytes; 2],
        deadline: Instant,
    ) -> Result<R, ProposeError> {
        let waiters = &self.shared.waiters;
        let (id, _reply) = waiters.register(deadline);
        waiters.join_with_next(id);
        let _guard = WaiterGuard { waiters, id, has_reply: false };
        self.submit(Some(Box::new(Proposal { id, command: first })), second, deadline, |_| ()).await
    }

    /// Statistics of this member's log. `None` when the member has stopped.
    pub fn log_stats(&self) -> Option<LogStats> {
        self.shared.log.stats()
    }

    /// How long the current write to this member's log has taken, with its sync; zero if there is none.
    pub fn log_write_time(&self) -> Duration {
        self.shared.log.writing_for()
    }

    /// How often a leader became known. One that was lost and came back counts again.
    pub fn leader_changes(&self) -> u64 {
        self.shared.leader.changes()
    }

    /// Completes when [`RaftInternals::leader_changes`] exceeds `changes`. Never completes once the member stops.
    pub async fn leader_changed_since(&self, changes: u64) {
        if self.shared.leader.clone().changed_since(changes).await.is_err() {
            std::future::pending().await
        }
    }

    /// The number of proposals on this member without a reply.
    pub fn proposals_pending(&self) -> usize {
        self.shared.waiters.len()
    }

    /// The number of queued commands, and of queued reads.
    pub fn queues(&self) -> (usize, usize) {
        fn len<T>(queue: &tokio::sync::mpsc::Sender<T>) -> usize {
            queue.max_capacity() - queue.capacity()
        }
        (len(&self.shared.channels.submissions), len(&self.shared.channels.reads))
    }

    /// The leader, if this member heard it, or was itself confirmed by a quorum, within two election timeouts.
    pub fn leader(&self) -> Option<MemberId> {
        self.shared.leader.id().map(MemberId)
    }

    /// As [`RaftInternals::leader`], but waits for the result of an election. `None` once this member has had no contact with a
    /// leader, or as the leader with a quorum, for two election timeouts.
    pub async fn leader_after_election(&self) -> Option<MemberId> {
        self.shared.leader.after_election().await.map(MemberId)
    }

    /// Whether this member knew a leader at `moment` or later.
    pub fn had_leader_since(&self, moment: Instant) -> bool {
        self.shared.leader.was_alive_since(moment)
    }

    /// The shortest time without a leader after which a follower campaigns.
    pub fn election_timeout(&self) -> Duration {
        self.shared.election_timeout
    }

    /// When this member last became the leader.
    pub fn elected(&self) -> Option<Instant> {
        self.shared.leader.elected_at()
    }

    /// Whether this member has been connected all the time since then: a leader to a quorum, another member to the
    /// leader. `false` without a leader.
    pub fn is_connected_since(&self, moment: Instant) -> bool {
        let shared = &self.shared;
        let own = shared.member.0;
        match shared.leader.id() {
            None => false,
            Some(leader) if leader != own => {
                shared.peers.leadership().is_connected_since(leader, moment)
            }
            Some(_) => {
                let members: Vec<u64> = shared
                    .leader
                    .metrics
                    .with(|metrics| metrics.membership_config.nodes().map(|(id, _)| *id).collect());
                let is_connected =
                    |id: &&u64| **id == own || shared.peers.is_connected_since(**id, moment);
                members.iter().filter(is_connected).count() > members.len() / 2
            }
        }
    }

    /// The number of committed entries that this member has not applied.
    pub fn backlog(&self) -> u64 {
        let applied = self.shared.applied.borrow().index;
        self.shared.leader.metrics.with(committed).saturating_sub(applied)
    }

    /// Waits until this member has applied all entries that it knows to be committed now.
    ///
    /// # Errors
    /// `TimedOut`, `Stopped`.
    pub async fn caught_up(&self, deadline: Instant) -> Result<(), ReadError> {
        self.applied(self.shared.leader.metrics.with(committed), deadline).await
    }

    /// Waits until all proposals on this member have a reply.
    pub async fn settled(&self) {
        self.shared.waiters.wait_until_empty().await;
    }

    /// Whether the leader has recently dropped commands of this member for lack of disk space.
    pub fn lacks_disk_space(&self) -> bool {
        self.shared.peers.disk_spaces().has_recent_refusal()
    }
}

/// The last index that is known to be committed.
fn committed(metrics: &RaftMetrics<TypeConfig>) -> u64 {
    Position::of(metrics.cluster_committed.max(metrics.local_committed)).index
}

/// Removes a proposal from the waiters if its caller goes away.
struct WaiterGuard<'w> {
    waiters: &'w Waiters,
    id: u64,
    has_reply: bool,
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        if !self.has_reply {
            self.waiters.remove(self.id);
        }
    }
}
