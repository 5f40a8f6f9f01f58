//! Proposes commands in batches: appends them to the log if this member leads, else forwards them to the leader.
//!
//! A batch is bound to the term of its leader, and can enter the log in no other. So once this member has applied an
//! entry of a later term, a batch that it has not applied never will be, and is proposed again.

pub(crate) mod forwarding;
pub(crate) mod commit;
mod queue;
pub(crate) mod state_proposal;
mod batch_window;

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_peer_protocol::CallError;
use etcd_proto::raftpb::{Proposal, ProposalBatch};
use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt};
use prost::Message as _;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use crate::leader::clock::{LeaderClock, Stamp};
use crate::leader::watch::{Leader, LeaderWatch};
use crate::peers::disk_space::{DiskSpace, DiskSpaces};
use crate::peers::outbound::{Peers, Purpose};
use crate::requests::proposer::batch_window::BatchWindow;
use crate::requests::proposer::commit::Commit;
use crate::requests::proposer::forwarding::{ForwardResult, ForwardedBatch};
use crate::requests::proposer::queue::ProposalQueue;
use crate::requests::proposer::state_proposal::{StateProposal, WaitingProposal};
use crate::runtime::tasks::Tasks;
use crate::state_machine::adapter::OpenRaft;
use crate::state_machine::erased::MachineFunctions;
use crate::state_machine::waiters::Waiters;
use crate::types::openraft_types::vote_and_last_log_id;
use crate::{Position, ProposeError};

/// A batch with this many commands is full.
const BATCH_COMMANDS: usize = 512;
/// A batch whose commands have this many bytes is full.
const BATCH_BYTES: usize = 512 << 10;
/// Submissions that wait to be batched. More callers wait for room in the queue.
const QUEUE: usize = 16 << 10;
/// This member's own commands wait while this many of their batches are committed, but not applied here. Their replies
/// would wait for those anyway, and a command that is still queued is dropped if its caller gives up.
const MAX_UNAPPLIED: usize = 4;
/// The pause before refused commands are proposed again, unless a new leader is known earlier.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How often the queued commands whose callers are gone are dropped. No memory limit counts those. An idle
/// leader looks for a jump of its clock as often.
const CLEANUP_INTERVAL: Duration = Duration::from_millis(100);

/// The id of commands without a waiting caller.
const NO_CALLER: u64 = 0;

/// Commands to propose.
pub(crate) enum Submission {
    /// A command of a caller on this member.
    Local(Proposal),
    /// Two such commands, for one entry.
    Pair(Box<[Proposal; 2]>),
    /// Commands to build from the applied state.
    FromState(StateProposal),
}

/// The queue of a member's [`ProposalBatcher`].
pub(crate) type Submissions = mpsc::Sender<Submission>;
/// Its queue for the batches of other members, which must not wait behind this member's commands.
pub(crate) type Forwards = mpsc::Sender<ForwardedBatch>;

/// Batches the commands that wait, and proposes them.
pub(crate) struct ProposalBatcher {
    raft: OpenRaft,
    peers: Peers,
    waiters: Arc<Waiters>,
    leader: LeaderWatch,
    applied: watch::Receiver<Position>,
    machine: MachineFunctions,
    clock: LeaderClock,
    /// The earliest term to which a batch with an unknown outcome is bound.
    unresolved_term: Option<u64>,
    disk_spaces: DiskSpaces,
    submissions: mpsc::Receiver<Submission>,
    forwards: mpsc::Receiver<ForwardedBatch>,
    /// Commands of callers on this member.
    local: ProposalQueue,
    /// The indexes of the committed entries that have such commands, and are not applied here.
    unapplied: VecDeque<u64>,
    forwarded: VecDeque<ForwardedBatch>,
    /// Alternates with each entry, so that neither local nor forwarded commands can fill all entries.
    takes_forwarded_first: bool,
    state_proposals: VecDeque<StateProposal>,
    state_proposal: Option<WaitingProposal>,
    in_flight: FuturesUnordered<Pin<Box<dyn Future<Output = Finished> + Send>>>,
    /// Invariant: it has the batches of `in_flight`.
    window: BatchWindow,
    retry_at: Option<Instant>,
    tasks: Tasks,
}

/// The commands of the leader's next log entry.
#[derive(Default)]
struct Batch {
    proposals: Vec<Proposal>,
    bytes: usize,
}

impl Batch {
    fn is_full(&self) -> bool {
        self.proposals.len() >= BATCH_COMMANDS || self.bytes >= BATCH_BYTES
    }

    fn extend(&mut self, proposals: Vec<Proposal>) {
        self.bytes += proposals.iter().map(|proposal| proposal.command.len()).sum::<usize>();
        match self.proposals.is_empty() {
            true => self.proposals = proposals,
            false => self.proposals.extend(proposals),
        }
    }
}

/// A batch that has left the window.
struct Finished {
    /// The commands of callers on this member.
    local: Vec<Proposal>,
    forwarded: Vec<oneshot::Sender<ForwardResult>>,
    /// The term of the leader that got the batch.
    term: u64,
    /// Whether that leader is another member.
    is_forwarded: bool,
    /// `None` if the batch was applied here before the leader's response.
    result: Option<ForwardResult>,
}

impl ProposalBatcher {
    pub(crate) fn start(
        raft: OpenRaft,
        peers: Peers,
        waiters: Arc<Waiters>,
        leader: LeaderWatch,
        applied: watch::Receiver<Position>,
        machine: MachineFunctions,
        tasks: &Tasks,
    ) -> (Submissions, Forwards, LeaderClock) {
        let (forward, forwards) = mpsc::channel(QUEUE);
        let (sender, submissions) = mpsc::channel(QUEUE);
        let disk_spaces = peers.disk_spaces().clone();
        let clock = LeaderClock::new(machine.now_micros);
        let proposer = ProposalBatcher {
            raft,
            peers,
            disk_spaces,
            waiters,
            leader,
            applied,
            machine,
            clock: clock.clone(),
            unresolved_term: None,
            submissions,
            forwards,
            local: ProposalQueue::default(),
            unapplied: VecDeque::new(),
            forwarded: VecDeque::new(),
            takes_forwarded_first: false,
            state_proposals: VecDeque::new(),
            state_proposal: None,
            in_flight: FuturesUnordered::new(),
            window: BatchWindow::default(),
            retry_at: None,
            tasks: tasks.clone(),
        };
        tasks.spawn(proposer.run());
        (sender, forward, clock)
    }

    async fn run(mut self) {
        let mut received = Vec::with_capacity(BATCH_COMMANDS);
        let mut forwarded = Vec::new();
        let mut cleanup = interval(CLEANUP_INTERVAL);
        cleanup.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let has_clock = (self.machine.now_micros)() != 0;
        loop {
            let applied = self.applied.borrow().index;
            self.unapplied.retain(|index| *index > applied);
            let (leader, term) = self.leader.current_with_term();
            self.propose_from_state(&leader, term).await;
            self.dispatch(&leader, term).await;
            let retry_at = self.retry_at;
            let opens_at = || self.wants_window().then(|| self.window.opens_at())?;
            let wake_at = retry_at.or_else(opens_at);
            // A small command can overtake a long queue only after it has left the channel.
            let max_waiting = if self.local.is_long() { QUEUE } else { BATCH_COMMANDS * 2 };
            let own = self.unapplied.front().copied().filter(|_| self.awaits_apply());
            let index = self.state_proposal.iter().map(|it| it.index).chain(own).min();
            let abandoned = self.state_proposal.as_mut().map(|it| it.proposal.appended.closed());
            tokio::select! {
                count = self.submissions.recv_many(&mut received, BATCH_COMMANDS),
                    if self.local.len() < max_waiting || retry_at.is_some() => {
                    if count == 0 {
                        return;
                    }
                    self.finish_ready();
                    received.drain(..).for_each(|submission| self.accept(submission));
                }
                1.. = self.forwards.recv_many(&mut forwarded, BATCH_COMMANDS),
                    if self.forwarded.len() < QUEUE => {
                    self.finish_ready();
                    self.forwarded.extend(forwarded.drain(..));
                }
                Some(finished) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.finish(finished);
                }
                Some(term) = applied_term(&mut self.applied, self.unresolved_term, index) => {
                    self.resolve(term);
                }
                Some(()) = OptionFuture::from(abandoned) => self.state_proposal = None,
                changed = self.leader.changed_from(&leader) => {
                    if changed.is_err() {
                        return;
                    }
                    self.retry_at = None;
                }
                Some(()) = OptionFuture::from(wake_at.map(sleep_until)) => self.retry_at = None,
                // No event signals that a quorum has confirmed this member as the leader.
                _ = cleanup.tick(), if self.local.len() > 0 || has_clock => self.clean_up().await,
            }
        }
    }

    async fn clean_up(&mut self) {
        self.local.extract(|proposal| !self.waiters.is_waiting(proposal.id));
        if let (Leader::This, term) = self.leader.current_with_term() {
            self.stamp(term).await;
        }
    }

    /// Called before new commands are accepted: a client's next command must not count as concurrent with its last one.
    fn finish_ready(&mut self) {
        while let Some(Some(finished)) = self.in_flight.next().now_or_never() {
            self.finish(finished);
        }
    }

    fn accept(&mut self, submission: Submission) {
        match submission {
            // There is no leader, so proposals accumulate.
            Submission::Local(proposal) if self.retry_at.is_some() && self.local.is_full() => {
                self.fail(&[proposal]);
            }
            Submission::Local(proposal) => self.local.push(proposal),
            Submission::Pair(pair) if self.retry_at.is_some() && self.local.is_full() => {
                self.fail(&*pair)
            }
            Submission::Pair(pair) => pair.into_iter().for_each(|it| self.local.push(it)),
            Submission::FromState(proposal) => self.state_proposals.push_back(proposal),
        }
    }

    /// Proposes batches while there are commands, a leader, and room in the window.
    async fn dispatch(&mut self, leader: &Leader, term: u64) {
        while self.wants_window() && self.retry_at.is_none() && self.window.is_open() {
            if *leader != Leader::This {
                // A forwarded batch is never forwarded again.
                self.forwarded.drain(..).for_each(|batch| batch.respond(ForwardResult::Refused));
            }
            match leader {
                // No event signals that a quorum has confirmed this member again.
                Leader::Unknown => self.retry_at = Some(Instant::now() + RETRY_PAUSE),
                Leader::This => self.append(term).await,
                Leader::Other { member, urls } => self.forward(leader, term, *member, urls),
            }
        }
    }

    fn awaits_apply(&self) -> bool {
        self.unapplied.len() >= MAX_UNAPPLIED
    }

    /// Whether commands could be sent if the window were open.
    fn wants_window(&self) -> bool {
        let has_local = self.local.len() > 0 && !self.awaits_apply();
        has_local || !self.forwarded.is_empty()
    }

    /// Appends a batch to this member's log.
    async fn append(&mut self, term: u64) {
        if self.disk_spaces.own() != DiskSpace::Enough {
            self.reject_for_disk_space();
        }
        let (mut batch, mut forwarded) = (Batch::default(), Vec::new());
        if self.takes_forwarded_first {
            self.take_forwarded(term, &mut batch, &mut forwarded);
        }
        self.takes_forwarded_first = !self.takes_forwarded_first;
        let local = if batch.is_full() { Vec::new() } else { self.take_local() };
        batch.extend(local.clone());
        self.take_forwarded(term, &mut batch, &mut forwarded);
        if batch.proposals.is_empty() {
            return;
        }
        if let Some(waiting) = &mut self.state_proposal {
            waiting.collect(&batch.proposals);
        }
        self.window.send(batch.bytes, self.tasks.busy_time());
        let commands = encode(batch.proposals, self.stamp(term).await);
        let commit = Commit::begin(&self.raft, commands, term).await;
        self.in_flight.push(Box::pin(async move {
            Finished {
                local,
                forwarded,
                term,
                is_forwarded: false,
                result: Some(commit.result().await),
            }
        }));
    }

    /// Appends the state proposals whose wait has ended, and begins the wait of the next one. They bypass the window.
    async fn propose_from_state(&mut self, leader: &Leader, term: u64) {
        if *leader != Leader::This {
            self.state_proposals.clear();
            self.state_proposal = None;
        }
        loop {
            if self.state_proposal.is_none() {
                let Some(proposal) = self.state_proposals.pop_front() else { return };
                let state = self.raft.with_raft_state(vote_and_last_log_id).await;
                let Ok(index) = state.map(|(_, last)| Position::of(last).index) else { return };
                let pending = Vec::new();
                self.state_proposal = Some(WaitingProposal { proposal, term, index, pending });
            }
            let applied = self.applied.borrow().index;
            let ended = self.state_proposal.take_if(|it| it.index <= applied || it.term != term);
            let Some(waiting) = ended else { return };
            if waiting.term != term || waiting.proposal.appended.is_closed() {
                continue;
            }
            let commands = (waiting.proposal.build)(&waiting.pending);
            let mut entry = None;
            if let count @ 1.. = commands.len() {
                let commands =
                    commands.into_iter().map(|command| Proposal { id: NO_CALLER, command });
                let commands = encode(commands.collect(), self.stamp(term).await);
                entry = Some((count, Commit::begin(&self.raft, commands, term).await));
            }
            // The caller may be gone by now.
            let _ = waiting.proposal.appended.send(entry);
        }
    }

    /// The time for the next entry. If the clock has jumped, it first appends the two entries that say so.
    async fn stamp(&mut self, term: u64) -> i64 {
        let Stamp { time_micros, jumped_from_micros } = self.clock.stamp();
        for time in jumped_from_micros.into_iter().flat_map(|from| [from, time_micros]) {
            Commit::begin(&self.raft, encode(Vec::new(), time), term).await;
        }
        time_micros
    }

    /// Rejects the commands that need disk space.
    fn reject_for_disk_space(&mut self) {
        let needs_disk_space =
            |proposal: &Proposal| (self.machine.needs_disk_space)(&proposal.command);
        for batch in std::mem::take(&mut self.forwarded) {
            match batch.proposals.iter().any(needs_disk_space) {
                true => batch.respond(ForwardResult::NoDiskSpace),
                false => self.forwarded.push_back(batch),
            }
        }
        let rejected = self.local.extract(needs_disk_space);
        self.fail_for_disk_space(&rejected);
    }

    /// Fails commands for which the leader lacks disk space.
    fn fail_for_disk_space(&self, proposals: &[Proposal]) {
        if !proposals.is_empty() {
            self.disk_spaces.record_refusal();
            self.fail(proposals);
        }
    }

    /// Fails commands that are in no log.
    fn fail(&self, proposals: &[Proposal]) {
        let ids = proposals.iter().map(|proposal| proposal.id);
        for caller in self.waiters.take(ids).into_iter().flatten() {
            // The caller may be gone.
            let _ = caller.send(Err(ProposeError::Dropped));
        }
    }

    /// Forwards a batch to the leader.
    fn forward(&mut self, leader: &Leader, term: u64, member: u64, urls: &[String]) {
        let local = self.take_local();
        if local.is_empty() {
            return;
        }
        let connection = self.peers.connection(member, urls, Purpose::Propose);
        let applied = self.waiters.applied(local[0].id);
        let commands = encode(local.clone(), 0);
        self.window.send(commands.len(), self.tasks.busy_time());
        let request = forwarding::request(commands, local.len(), term);
        let response = connection.call(request);
        let mut watch = self.leader.clone();
        let (leader, peers) = (leader.clone(), self.peers.clone());
        self.in_flight.push(Box::pin(async move {
            let result = tokio::select! {
                biased;
                Ok(()) = applied => None,
                response = response => Some(match response {
                    Ok(response) => ForwardResult::from_wire(&response),
                    Err(CallError::Refused(_) | CallError::NotSent(_)) => ForwardResult::Refused,
                    Err(CallError::Lost(_)) => {
                        peers.leadership().disconnected(Instant::now(), member);
                        ForwardResult::Unknown
                    }
                }),
                // A former leader may never respond, and the new one must get the next batch.
                _ = watch.changed_from(&leader) => Some(ForwardResult::Unknown),
            };
            Finished { local, forwarded: Vec::new(), term, is_forwarded: true, result }
        }));
    }

    /// Takes a batch of this member's commands. The caller keeps them, to propose them again if they are refused.
    fn take_local(&mut self) -> Vec<Proposal> {
        if self.awaits_apply() {
            return Vec::new();
        }
        let mut local = self.local.take(BATCH_COMMANDS, BATCH_BYTES);
        if self.local.len() > 0 && local.last().is_some_and(|it| self.waiters.joins_next(it.id)) {
            local.extend(self.local.take(1, 0));
        }
        let room = BATCH_COMMANDS.saturating_sub(local.len());
        local.extend(self.local.take_small(room, self.machine.may_overtake));
        self.waiters.dispatch(&mut local);
        local
    }

    /// Fills `batch` with batches of other members, and adds the senders of their results to `results`.
    fn take_forwarded(
        &mut self,
        term: u64,
        batch: &mut Batch,
        results: &mut Vec<oneshot::Sender<ForwardResult>>,
    ) {
        while !batch.is_full()
            && let Some(next) = self.forwarded.pop_front()
        {
            if next.term != term {
                next.respond(ForwardResult::Refused);
            } else {
                batch.extend(next.proposals);
                results.push(next.result);
            }
        }
    }

    fn finish(&mut self, Finished { local, forwarded, term, is_forwarded, result }: Finished) {
        match result {
            None | Some(ForwardResult::Appended(_)) => {
                self.window.commit(self.tasks.busy_time());
            }
            Some(_) => self.window.discard(),
        }
        let Some(result) = result else { return };
        for sender in forwarded {
            // The other member may be gone.
            let _ = sender.send(result);
        }
        match result {
            ForwardResult::Appended(_) if local.is_empty() => {}
            // The entry is in this member's log, so no snapshot takes its place.
            ForwardResult::Appended(index) if !is_forwarded => self.unapplied.push_back(index),
            ForwardResult::Appended(index) => {
                self.unapplied.push_back(index);
                self.waiters.committed(local.iter().map(|proposal| proposal.id), index);
            }
            ForwardResult::Refused => self.retry(local),
            ForwardResult::NoDiskSpace => {
                let needs_disk_space =
                    |proposal: &Proposal| (self.machine.needs_disk_space)(&proposal.command);
                let (rejected, others): (Vec<_>, _) = local.into_iter().partition(needs_disk_space);
                self.fail_for_disk_space(&rejected);
                self.retry(others);
            }
            ForwardResult::Unknown if local.is_empty() => {}
            ForwardResult::Unknown => {
                self.waiters.keep_unresolved(local, term);
                self.unresolved_term = Some(self.unresolved_term.map_or(term, |it| it.min(term)));
            }
        }
    }

    /// Proposes the commands again that terms before `applied_term` have lost.
    fn resolve(&mut self, applied_term: u64) {
        let lost = self.waiters.take_lost(applied_term);
        self.unresolved_term = self.waiters.unresolved_term();
        self.local.put_back(lost);
    }

    /// Puts refused commands back to the front of the queue.
    fn retry(&mut self, proposals: Vec<Proposal>) {
        if proposals.is_empty() {
            return;
        }
        self.waiters.refused(proposals.iter().map(|proposal| proposal.id));
        self.local.put_back(proposals);
        self.retry_at = Some(Instant::now() + RETRY_PAUSE);
    }
}

/// The applied term, once it is later than `term` or the entry at `index` is applied. `None` if neither is given, or raft
/// has stopped.
async fn applied_term(
    applied: &mut watch::Receiver<Position>,
    term: Option<u64>,
    index: Option<u64>,
) -> Option<u64> {
    term.or(index)?;
    let is_reached = |applied: &Position| {
        term.is_some_and(|it| applied.term > it) || index.is_some_and(|it| applied.index >= it)
    };
    applied.wait_for(is_reached).await.ok().map(|applied| applied.term)
}

fn encode(proposals: Vec<Proposal>, time_micros: i64) -> Bytes {
    Bytes::from(ProposalBatch { proposals, time_micros }.encode_to_vec())
}
