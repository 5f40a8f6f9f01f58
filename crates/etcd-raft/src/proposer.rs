//! Proposes commands in batches: appends them to the log if this member leads, else forwards them to the leader.

mod queue;
pub(crate) mod state_proposal;
mod batch_window;

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::raftpb::{self, Message, MessageType, Proposal, ProposalBatch};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::errors::{ClientWriteError, RaftError};
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::disk_space::{DiskSpace, DiskSpaces};
use crate::leadership::leader::{Leader, LeaderWatch};
use crate::network::{Peers, Purpose};
use crate::openraft_types::Commands;
use crate::peer::call::{CallError, DEFERRABLE};
use crate::proposer::batch_window::BatchWindow;
use crate::proposer::queue::ProposalQueue;
use crate::proposer::state_proposal::StateProposal;
use crate::state_machine::adapter::OpenRaft;
use crate::state_machine::waiters::Waiters;
use crate::tasks::Tasks;
use crate::{Position, ProposeError, StateMachine};

/// A batch with this many commands is full.
const BATCH_COMMANDS: usize = 512;
/// A batch whose commands have this many bytes is full.
const BATCH_BYTES: usize = 512 << 10;
/// Submissions that wait to be batched. More callers wait for room in the queue.
const QUEUE: usize = 16 << 10;
/// The pause before refused commands are proposed again, unless a new leader is known earlier.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The leader may defer its response to a forwarded batch of up to so many commands: this member sees
/// them in its log. Larger batches are a sign of full load, where the log is applied later.
const DEFERRABLE_COMMANDS: usize = 16;

/// The id of commands without a waiting caller.
const NO_CALLER: u64 = 0;

/// The `context` of a refusal for lack of disk space.
pub(crate) const NO_DISK_SPACE: &[u8] = &[1];

/// Commands to propose.
pub(crate) enum Submission {
    /// A command of a caller on this member.
    Local(Proposal),
    /// A batch of another member, for which this one is the leader.
    Forwarded { proposals: Vec<Proposal>, result: oneshot::Sender<ForwardResult> },
    /// Commands to build from the applied state.
    FromState(StateProposal),
}

/// The leader's response to a forwarded batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ForwardResult {
    /// It is committed in the entry at this index.
    Appended(u64),
    /// It is in no log: this member does not lead, or is transferring leadership.
    Refused,
    /// It is in no log: some commands need disk space that the leader lacks.
    NoDiskSpace,
}

/// The queue of a member's [`Proposer`].
pub(crate) type Submissions = mpsc::Sender<Submission>;

/// Batches the commands that wait, and proposes them.
pub(crate) struct Proposer<M: StateMachine> {
    raft: OpenRaft<M>,
    peers: Peers,
    waiters: Arc<Waiters<M::Reply>>,
    leader: LeaderWatch,
    disk_spaces: DiskSpaces,
    submissions: mpsc::Receiver<Submission>,
    /// Commands of callers on this member.
    local: ProposalQueue,
    forwarded: VecDeque<(Vec<Proposal>, oneshot::Sender<ForwardResult>)>,
    /// Alternates with each entry, so that neither local nor forwarded commands can fill all entries.
    takes_forwarded_first: bool,
    state_proposals: VecDeque<StateProposal>,
    /// The commands of a [`StateProposal`] are in flight. No other command may follow before they are applied.
    is_state_proposal_in_flight: bool,
    in_flight: FuturesUnordered<Pin<Box<dyn Future<Output = Finished> + Send>>>,
    /// Invariant: it has the batches of `in_flight`.
    window: BatchWindow,
    retry_at: Option<Instant>,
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

/// A batch that is no longer in flight.
struct Finished {
    local: Vec<Proposal>,
    forwarded: Vec<oneshot::Sender<ForwardResult>>,
    outcome: Outcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// Committed in the entry at this index. The callers get their replies when it is applied here.
    Appended(u64),
    /// Applied here before the leader's response.
    Applied,
    /// In no log: the member does not lead, or is transferring leadership.
    Refused,
    /// In no log: the leader lacks disk space for some commands.
    NoDiskSpace,
    /// It may be in a log. It must not be proposed again: the commands could take effect twice.
    Unknown,
}

impl<M: StateMachine> Proposer<M> {
    pub(crate) fn start(
        raft: OpenRaft<M>,
        peers: Peers,
        waiters: Arc<Waiters<M::Reply>>,
        leader: LeaderWatch,
        tasks: &Tasks,
    ) -> Submissions {
        let (sender, submissions) = mpsc::channel(QUEUE);
        let disk_spaces = peers.disk_spaces().clone();
        let proposer = Proposer {
            raft,
            peers,
            disk_spaces,
            waiters,
            leader,
            submissions,
            local: ProposalQueue::default(),
            forwarded: VecDeque::new(),
            takes_forwarded_first: false,
            state_proposals: VecDeque::new(),
            is_state_proposal_in_flight: false,
            in_flight: FuturesUnordered::new(),
            window: BatchWindow::default(),
            retry_at: None,
        };
        tasks.spawn(proposer.run());
        sender
    }

    async fn run(mut self) {
        let mut received = Vec::with_capacity(BATCH_COMMANDS);
        loop {
            let leader = self.dispatch();
            let waiting = self.local.len() + self.forwarded.len();
            let retry_at = self.retry_at;
            let wants_window = waiting > 0 && self.state_proposals.is_empty();
            let wake_at = retry_at.or_else(|| wants_window.then(|| self.window.opens_at())?);
            // A small command can overtake a long queue only after it has left the channel.
            let max_waiting = if self.local.is_long() { QUEUE } else { BATCH_COMMANDS * 2 };
            tokio::select! {
                count = self.submissions.recv_many(&mut received, BATCH_COMMANDS),
                    if waiting < max_waiting || retry_at.is_some() => {
                    if count == 0 {
                        return;
                    }
                    for submission in received.drain(..) {
                        self.accept(submission);
                    }
                }
                Some(finished) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    self.finish(finished);
                }
                changed = self.leader.changed_from(&leader) => {
                    if changed.is_err() {
                        return;
                    }
                    self.retry_at = None;
                }
                () = sleep_until(wake_at), if wake_at.is_some() => self.retry_at = None,
            }
        }
    }

    fn accept(&mut self, submission: Submission) {
        match submission {
            // There is no leader, so proposals accumulate.
            Submission::Local(proposal) if self.retry_at.is_some() && self.local.is_full() => {
                self.fail(&[proposal]);
            }
            Submission::Local(proposal) => self.local.push(proposal),
            Submission::Forwarded { proposals, result } => {
                self.forwarded.push_back((proposals, result));
            }
            Submission::FromState(proposal) => self.state_proposals.push_back(proposal),
        }
    }

    /// Proposes batches while there are commands, a leader, and room in the window. Returns the
    /// leader.
    fn dispatch(&mut self) -> Leader {
        let leader = self.leader.current();
        while self.window.is_open(self.waiting_commands())
            && !self.is_state_proposal_in_flight
            && self.retry_at.is_none()
            && !(self.local.is_empty()
                && self.forwarded.is_empty()
                && self.state_proposals.is_empty())
        {
            if leader != Leader::This {
                // Only the leader's state includes all earlier commands.
                self.state_proposals.clear();
                // A forwarded batch is never forwarded again.
                for (_, result) in self.forwarded.drain(..) {
                    let _ = result.send(ForwardResult::Refused);
                }
            }
            match &leader {
                Leader::Unknown => {
                    self.remove_abandoned();
                    // No event signals that a quorum has confirmed this member again.
                    self.retry_at = Some(Instant::now() + RETRY_PAUSE);
                }
                Leader::This if self.state_proposals.is_empty() => self.append(),
                Leader::This if self.in_flight.is_empty() => self.propose_from_state(),
                Leader::This => break,
                Leader::Other { member, urls } => self.forward(&leader, *member, urls),
            }
        }
        leader
    }

    fn waiting_commands(&self) -> usize {
        self.local.len() + self.forwarded.iter().map(|(batch, _)| batch.len()).sum::<usize>()
    }

    /// Appends a batch to this member's log.
    fn append(&mut self) {
        if self.disk_spaces.own() != DiskSpace::Enough {
            self.reject_for_disk_space();
        }
        let (mut batch, mut forwarded) = (Batch::default(), Vec::new());
        if self.takes_forwarded_first {
            self.take_forwarded(&mut batch, &mut forwarded);
        }
        self.takes_forwarded_first = !self.takes_forwarded_first;
        let local = if batch.is_full() { Vec::new() } else { self.take_local() };
        batch.extend(local.clone());
        self.take_forwarded(&mut batch, &mut forwarded);
        if batch.proposals.is_empty() {
            return;
        }
        let commands = encode(batch.proposals);
        let raft = self.raft.clone();
        self.window.send();
        self.in_flight.push(Box::pin(async move {
            let outcome = match raft.client_write(Commands(commands)).await {
                Ok(written) => {
                    // It is applied here, so the callers have their replies.
                    let index = Position::of(Some(written.log_id)).index;
                    let (local, outcome) = (Vec::new(), Outcome::Appended(index));
                    return Finished { local, forwarded, outcome };
                }
                // Openraft returns this only before it appends.
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Outcome::Refused,
                Err(_) => Outcome::Unknown,
            };
            Finished { local, forwarded, outcome }
        }));
    }

    /// Builds commands from the state, and appends them. Nothing is in flight, so the state includes the whole log.
    fn propose_from_state(&mut self) {
        let Some((commands, applied)) =
            self.state_proposals.pop_front().and_then(StateProposal::build)
        else {
            return;
        };
        let count = commands.len();
        let commands = commands.into_iter().map(|command| Proposal { id: NO_CALLER, command });
        let (raft, commands) = (self.raft.clone(), encode(commands.collect()));
        self.is_state_proposal_in_flight = true;
        self.window.send();
        self.in_flight.push(Box::pin(async move {
            if raft.client_write(Commands(commands)).await.is_ok() {
                // The caller may be gone.
                let _ = applied.send(count);
            }
            Finished { local: Vec::new(), forwarded: Vec::new(), outcome: Outcome::Unknown }
        }));
    }

    /// Rejects the commands that need disk space.
    fn reject_for_disk_space(&mut self) {
        let needs_disk_space = |proposal: &Proposal| M::needs_disk_space(&proposal.command);
        for (proposals, result) in std::mem::take(&mut self.forwarded) {
            match proposals.iter().any(needs_disk_space) {
                // The other member may be gone.
                true => drop(result.send(ForwardResult::NoDiskSpace)),
                false => self.forwarded.push_back((proposals, result)),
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
    fn forward(&mut self, leader: &Leader, member: u64, urls: &[String]) {
        let local = self.take_local();
        if local.is_empty() {
            return;
        }
        let connection = self.peers.connection(member, urls, Purpose::Propose);
        let applied = self.waiters.applied(local[0].id);
        let context = if local.len() <= DEFERRABLE_COMMANDS { DEFERRABLE } else { b"" };
        let entry = raftpb::Entry { data: encode(local.clone()), ..raftpb::Entry::default() };
        let message = Message {
            r#type: MessageType::MsgProp.into(),
            entries: vec![entry],
            context: Bytes::from_static(context),
            ..Message::default()
        };
        let response = connection.call(message);
        let mut watch = self.leader.clone();
        let leader = leader.clone();
        self.window.send();
        self.in_flight.push(Box::pin(async move {
            let outcome = tokio::select! {
                biased;
                Ok(()) = applied => Outcome::Applied,
                response = response => match response {
                    Ok(response) if response.reject && response.context == NO_DISK_SPACE => {
                        Outcome::NoDiskSpace
                    }
                    Ok(response) if response.reject => Outcome::Refused,
                    Ok(response) => Outcome::Appended(response.index),
                    Err(CallError::Refused(_) | CallError::NotSent(_)) => Outcome::Refused,
                    Err(CallError::Lost(_)) => {
                        watch.disconnected(member);
                        Outcome::Unknown
                    }
                },
                // A former leader may never respond, and the new one must get the next batch.
                _ = watch.changed_from(&leader) => Outcome::Unknown,
            };
            Finished { local, forwarded: Vec::new(), outcome }
        }));
    }

    /// Takes a batch of this member's commands. The caller keeps them, to propose them again if they are refused.
    fn take_local(&mut self) -> Vec<Proposal> {
        let mut local = self.local.take(BATCH_COMMANDS, BATCH_BYTES);
        local.extend(self.local.take_small(BATCH_COMMANDS - local.len(), M::may_overtake));
        self.waiters.dispatch(&mut local, |proposal| proposal.id);
        local
    }

    /// Fills `batch` with batches of other members, and adds the senders of their results to `results`.
    fn take_forwarded(
        &mut self,
        batch: &mut Batch,
        results: &mut Vec<oneshot::Sender<ForwardResult>>,
    ) {
        while !batch.is_full()
            && let Some((proposals, result)) = self.forwarded.pop_front()
        {
            batch.extend(proposals);
            results.push(result);
        }
    }

    fn finish(&mut self, finished: Finished) {
        // The commands of a state proposal are alone in flight.
        self.is_state_proposal_in_flight = false;
        match finished.outcome {
            Outcome::Appended(_) | Outcome::Applied => self.window.commit(),
            _ => self.window.discard(),
        }
        let result = match finished.outcome {
            Outcome::Appended(index) => Some(ForwardResult::Appended(index)),
            Outcome::Refused => Some(ForwardResult::Refused),
            Outcome::NoDiskSpace => Some(ForwardResult::NoDiskSpace),
            Outcome::Applied | Outcome::Unknown => None,
        };
        for sender in finished.forwarded {
            // Without a result the other member waits until its own log has the commands.
            result.map(|result| sender.send(result));
        }
        match finished.outcome {
            Outcome::Appended(index) => {
                let ids = finished.local.iter().map(|proposal| proposal.id);
                self.waiters.committed(ids, index);
            }
            Outcome::Applied | Outcome::Unknown => {}
            Outcome::Refused => self.retry(finished.local),
            Outcome::NoDiskSpace => {
                let needs_disk_space = |proposal: &Proposal| M::needs_disk_space(&proposal.command);
                let (rejected, others): (Vec<_>, _) =
                    finished.local.into_iter().partition(needs_disk_space);
                self.fail_for_disk_space(&rejected);
                self.retry(others);
            }
        }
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

    /// Removes commands whose callers are gone.
    fn remove_abandoned(&mut self) {
        let waiters = &self.waiters;
        self.local.extract(|proposal| !waiters.is_waiting(proposal.id));
    }
}

fn encode(proposals: Vec<Proposal>) -> Bytes {
    Bytes::from(ProposalBatch { proposals }.encode_to_vec())
}

async fn sleep_until(at: Option<Instant>) {
    if let Some(at) = at {
        tokio::time::sleep_until(at).await;
    }
}
