//! The steps of a start.

use std::sync::{Arc, OnceLock};

use etcd_leadership::Timing;
use etcd_membership::{ClusterId, MemberId};
use etcd_storage::{Log, Storage};
use openraft::errors::RaftError;
use openraft::{Config, ConfigError, SnapshotPolicy};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::comparison::rounds;
use crate::inbound::channels::Channels;
use crate::inbound::message_handler::MessageHandler;
use crate::inbound::verification::Verifier;
use crate::inbound::{MAX_INCOMING_SNAPSHOTS, PeerService, Shared};
use crate::leader::clock::LeaderClock;
use crate::leader::task::{self, adapter};
use crate::leader::watch::LeaderWatch;
use crate::log::divergence::purge_if_diverged;
use crate::log::records::{VOTE, last_of, membership_operation, purged_of, vote_operations, write};
use crate::log::status_record::is_recovering;
use crate::log::store::{LogStore, LogView};
use crate::member_change::auto_promotion;
use crate::member_change::forwarding::ChangeForwarder;
use crate::member_change::member_log;
use crate::member_change::reconfiguration::{Context, Reconfiguration};
use crate::member_change::rejoin::Rejoin;
use crate::member_change::status_monitor;
use crate::peers::gate::comparisons::Comparisons;
use crate::peers::snapshot::transfer::SnapshotReceiver;
use crate::recovery::history::first_term;
use crate::requests::proposer::ProposalBatcher;
use crate::requests::read_index::ReadIndexLoop;
use crate::runtime::first_error::FirstError;
use crate::runtime::tasks::{BlockingExecutor, Tasks, Thread};
use crate::state_machine::adapter::OpenRaft;
use crate::state_machine::waiters::Waiters;
use crate::types::openraft_types::{TypeConfig, Vote};
use crate::{Applied, Error, Founding, Identity, Metrics, Options, Position};

/// How long a follower may take to install a snapshot.
const INSTALL_SNAPSHOT_MS: u64 = 10 * 60 * 1000;
/// The most commits that wait for the state machine. Openraft stores no entry and casts no vote while its queue is full,
/// so this lasts for half an hour at 500 commits a second. The queue has only positions, and grows as it fills.
const APPLY_QUEUE: u64 = 1 << 20;

/// What the tasks beside openraft provide.
pub(super) struct StartedTasks {
    pub(super) leader: LeaderWatch,
    pub(super) clock: LeaderClock,
    pub(super) comparisons: Comparisons,
    pub(super) channels: Channels,
}

/// Starts the thread of the consensus, unless the member is simulated and has an `executor`.
pub(super) fn runtime(
    executor: Option<BlockingExecutor>,
) -> Result<(Tasks, Option<Thread>), Error> {
    if let Some(executor) = executor {
        return Ok((Tasks::simulated(executor), None));
    }
    let thread = Thread::start().map_err(|error| Error::Stopped(error.to_string()))?;
    Ok((Tasks::new(thread.handle().clone(), Handle::current()), Some(thread)))
}

/// Starts the tasks beside openraft.
pub(super) fn start_tasks(
    context: Context,
    waiters: &Arc<Waiters>,
    log: LogView,
    tasks: &Tasks,
) -> StartedTasks {
    let Context { member, raft, servers, peers, applied, .. } = context.clone();
    let first_term = first_term((context.machine.now_micros)());
    let leader = task::start(raft, servers, peers.clone(), applied, first_term, tasks);
    status_monitor::start(&context, tasks);
    tasks.spawn(Rejoin { context: context.clone(), log }.run());
    let comparisons = rounds::start(context.clone(), leader.clone(), tasks);
    let (submissions, forwards, clock) = ProposalBatcher::start(
        context.raft.clone(),
        context.peers.clone(),
        waiters.clone(),
        leader.clone(),
        context.applied.clone(),
        context.machine,
        tasks,
    );
    let expiring = waiters.clone();
    tasks.spawn(async move { expiring.expire_at_deadlines().await });
    let reads = ReadIndexLoop::start(
        context.raft.clone(),
        context.peers.clone(),
        leader.clone(),
        context.applied.clone(),
        waiters.clone(),
        tasks.clone(),
    );
    tasks.spawn(member_log::run(peers.cluster(), member, context.members.clone()));
    let changes = Reconfiguration::start(context.clone(), leader.clone(), tasks);
    tasks.spawn(auto_promotion::run(leader.clone(), peers, changes.clone()));
    let member_changes = ChangeForwarder { changes, context, leader: leader.clone() };
    StartedTasks {
        leader,
        clock,
        comparisons,
        channels: Channels { submissions, forwards, reads, member_changes },
    }
}

/// Makes the service for the messages of other members.
pub(super) fn peer_service(
    cluster: ClusterId,
    (storage, metrics): (Storage, Arc<Metrics>),
    log: LogView,
    context: Context,
    started: &StartedTasks,
    tasks: &Tasks,
) -> PeerService {
    let Context { member, raft, peers, applied, checksum, timing, .. } = context;
    let handler = MessageHandler {
        member,
        raft,
        channels: started.channels.clone(),
        applied: applied.clone(),
        checksum,
        leader: started.leader.clone(),
        peers: peers.clone(),
        timing,
        log,
        tasks: tasks.clone(),
        services: OnceLock::new(),
    };
    let service = PeerService::new(Shared {
        cluster,
        handler: Arc::new(handler),
        verifier: Verifier::new(peers.clone(), tasks.clone()),
        snapshots: SnapshotReceiver::new(storage.clone(), metrics.clone(), tasks.clone()),
        snapshot_permits: Arc::new(Semaphore::new(MAX_INCOMING_SNAPSHOTS)),
        applied,
        storage,
        reverse: peers.reverse().clone(),
        keep_alive_interval: timing.heartbeat_interval,
        metrics,
    });
    peers.set_request_handler(service.request_handler());
    service
}

/// Starts openraft on the thread of the consensus. All its tasks run where the first one is spawned.
pub(super) async fn start_on(
    thread: &Handle,
    starting: impl Future<Output = Result<OpenRaft, RaftError<TypeConfig, ConfigError>>>
    + Send
    + 'static,
) -> Result<OpenRaft, Error> {
    let started = thread.spawn(starting).await;
    let started = started.map_err(|error| Error::Stopped(error.to_string()))?;
    started.map_err(|error| Error::Stopped(error.to_string()))
}

/// Reads the position of a state from which the log can be applied.
pub(super) fn load_applied(storage: &Storage) -> Result<Applied, Error> {
    // The log has all that the state would lose, and a member that has failed must not write.
    storage.skip_flush_at_drop();
    Applied::load(storage)
}

/// Makes the log fit the options and the state. Returns the identity that the log is to adopt, if it has none.
pub(super) async fn prepare_log(
    options: &Options,
    applied: Position,
) -> Result<Option<Identity>, Error> {
    let own = Identity { member: options.member, cluster: options.cluster };
    let stored = Identity::load(&options.log)?;
    if let Some(Identity { member, cluster }) = stored.filter(|stored| *stored != own) {
        return Err(Error::Stopped(format!(
            "{} is the log of member {member} in cluster {cluster}, not of member {} in cluster {}: start each member \
             on its own directory",
            options.log.path().display(),
            own.member,
            own.cluster
        )));
    }
    let log = &options.log;
    if stored.is_none()
        && applied.index > 0
        && last_of(log)?.is_none()
        && log.mark(VOTE).is_none()
        && !is_recovering(log)?
    {
        return Err(Error::Damaged(format!(
            "the state reaches entry {}, but {} has no log: the member has lost its votes and its last entries",
            applied.index,
            log.path().display()
        )));
    }
    if own.member == MemberId(0) {
        tracing::error!("the member id 0 means no member, so elections may fail; choose another");
    }
    purge_if_diverged(&options.log, applied).await?;
    bootstrap(options).await?;
    Ok(stored.is_none().then_some(own))
}

/// Gives the log of a new cluster its first entry. Openraft would campaign as it writes that entry, before another
/// member can object.
async fn bootstrap(options: &Options) -> Result<(), Error> {
    let log = &options.log;
    let is_new = last_of(log)?.is_none() && log.mark(VOTE).is_none();
    let Some(mut membership) = options.bootstrap.clone().filter(|_| is_new) else { return Ok(()) };
    if !membership.members.contains_key(&options.member) {
        return Err(Error::Stopped(format!("{} is not among the initial members", options.member)));
    }
    if options.founding == Founding::AllFounders && membership.members.len() > 1 {
        tracing::info!(
            "this member bootstraps a cluster, which begins once all initial members have answered"
        );
    }
    membership.position = Position { term: 0, index: 1 };
    for member in membership.members.values_mut() {
        (member.is_learner, member.awaits_vote) = (false, false);
    }
    // As in etcd, the first leader has term 2. Clients such as Patroni refuse a lower term under a known cluster id.
    let mut operations = vec![membership_operation(&membership)];
    operations.extend(vote_operations(&Vote::new(1, 0)));
    write(log, operations).await
}

/// Ids of proposals in the log must differ between members, and between starts of one member.
pub(super) fn first_proposal_id(member: MemberId) -> u64 {
    member.0.rotate_left(32) ^ rand::random::<u64>()
}

/// Opens the log, and checks that no entry is missing between the state and the log.
pub(super) fn open_log(
    log: Log,
    applied: &Applied,
    first_error: FirstError,
    tasks: &Tasks,
) -> Result<LogStore, Error> {
    let log = LogStore::open(log, first_error, tasks)?;
    check_continuity(applied.position, log.purged()).map_err(Error::Damaged)?;
    Ok(log)
}

/// Checks that no entry is missing between a state that has applied the log up to `applied` and the log. Must be
/// called before the state is opened for writing: that removes files which the state does not list, and they may be
/// the missing ones.
///
/// # Errors
/// Entries are missing, or the log is unreadable.
pub fn check_state(log: &Log, applied: Position) -> Result<(), Error> {
    check_continuity(applied, Position::of(purged_of(log)?)).map_err(Error::Damaged)
}

/// Only entries that are applied may be purged from the log.
fn check_continuity(applied: Position, purged: Position) -> Result<(), String> {
    if purged.index > applied.index {
        return Err(format!(
            "the state reaches entry {}, but the raft log starts only after entry {}: the state \
             was lost or replaced; restore this member from its peers or from a snapshot",
            applied.index, purged.index
        ));
    }
    Ok(())
}

pub(super) fn timing(options: &Options) -> Timing {
    let &Options { heartbeat_interval, election_timeout, pre_vote, .. } = options;
    Timing { heartbeat_interval, election_timeout, pre_vote }
}

pub(super) fn config(options: &Options) -> Result<Config, Error> {
    let config = Config {
        cluster_name: options.cluster.to_string(),
        install_snapshot_timeout: INSTALL_SNAPSHOT_MS,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(options.snapshot_entries.max(1)),
        // The module `retention` purges the log. A member gets a snapshot only if entries that it needs are purged.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: u64::MAX,
        // `AcknowledgedLog` decides whose log may revert, and hides other reversions from openraft.
        allow_log_reversion: Some(true),
        state_machine_channel_size: Some(APPLY_QUEUE),
        ..adapter::config(timing(options))
    };
    config.validate().map_err(|error| Error::Stopped(error.to_string()))
}
