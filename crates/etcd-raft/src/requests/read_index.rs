//! Linearizable reads: one read index for all reads that wait (Raft thesis, section 6.4).

mod last_round;
pub(crate) mod leader_confirmation;

use std::sync::Arc;
use std::time::Duration;

use etcd_proto::raftpb::{Message, MessageType};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{mpsc, watch};

use crate::leader::watch::{Leader, LeaderWatch};
use crate::peers::outbound::{Peers, Purpose};
use crate::requests::read_index::last_round::LastRound;
use crate::requests::read_index::leader_confirmation::confirm_leader;
use crate::runtime::tasks::Tasks;
use crate::state_machine::adapter::OpenRaft;
use crate::state_machine::pending_reads::{ReadRequest, respond};
use crate::state_machine::waiters::Waiters;
use crate::{Position, ReadError};

/// The leader is asked again if it has not answered for this long (etcd: 500 ms). The first response counts,
/// whichever attempt it belongs to.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Unanswered attempts of a round at most.
const MAX_ATTEMPTS: usize = 8;
/// The pause after a refusal.
const REFUSED_PAUSE: Duration = Duration::from_millis(20);
/// Reads that wait for the next round. More callers wait for room in the queue.
const QUEUE: usize = 16 << 10;
/// This many callers are answered on the thread of the consensus; more are answered on their own runtime.
const MAX_INLINE_REPLIES: usize = 16;

/// The queue of a member's [`ReadIndexLoop`].
pub(crate) type ReadRequests = mpsc::Sender<ReadRequest>;

/// Gets a read index from the leader, round after round, for all reads that wait.
pub(crate) struct ReadIndexLoop {
    raft: OpenRaft,
    peers: Peers,
    leader: LeaderWatch,
    applied: watch::Receiver<Position>,
    waiters: Arc<Waiters>,
    requests: mpsc::Receiver<ReadRequest>,
    tasks: Tasks,
}

/// The result of a round.
enum Round {
    /// The leader has confirmed this read index.
    Confirmed(u64),
    /// A new leader became known during the round.
    LeaderChanged,
    /// All callers are gone.
    Abandoned,
}

impl ReadIndexLoop {
    pub(crate) fn start(
        raft: OpenRaft,
        peers: Peers,
        leader: LeaderWatch,
        applied: watch::Receiver<Position>,
        waiters: Arc<Waiters>,
        tasks: Tasks,
    ) -> ReadRequests {
        let (sender, requests) = mpsc::channel(QUEUE);
        let spawner = tasks.clone();
        let read_index = ReadIndexLoop { raft, peers, leader, applied, waiters, requests, tasks };
        // A round wakes the tasks of the consensus several times. On another thread it would wait behind
        // callers each time.
        spawner.spawn(read_index.run());
        sender
    }

    /// Requests that arrive during a round wait for the next one, as in etcd. So a change of leaders fails only
    /// those of one round.
    async fn run(mut self) {
        let mut waiting = Vec::new();
        let mut last_round = LastRound::new(0);
        while self.requests.recv_many(&mut waiting, QUEUE).await > 0 {
            // Writes need this thread too, and would lose more than the reads gain.
            if last_round.expects_more_reads() && !self.has_unapplied_entries() {
                std::thread::yield_now();
                let arrived = std::iter::from_fn(|| self.requests.try_recv().ok());
                waiting.extend(arrived.take(QUEUE - waiting.len()));
            }
            let reads = waiting.len();
            match self.round(&mut waiting).await {
                Round::Confirmed(index) => self.complete(std::mem::take(&mut waiting), index),
                Round::LeaderChanged => {
                    self.peers.metrics().barriers_failed.increment();
                    respond(waiting.drain(..), &Err(ReadError::LeaderChanged));
                }
                Round::Abandoned => self.peers.metrics().barriers_slow.increment(),
            }
            last_round = LastRound::new(reads + self.requests.len());
        }
    }

    fn has_unapplied_entries(&self) -> bool {
        self.leader.metrics.with(|it| it.last_log_index > it.last_applied.map(|id| id.index))
    }

    /// Asks the leader until it answers, while a caller waits.
    async fn round(&mut self, waiting: &mut Vec<ReadRequest>) -> Round {
        let changes = self.leader.changes();
        let mut attempts = FuturesUnordered::new();
        loop {
            waiting.retain(|request| !request.is_closed());
            if waiting.is_empty() {
                return Round::Abandoned;
            }
            if attempts.len() < MAX_ATTEMPTS {
                attempts.push(self.request(self.leader.current()));
            }
            let mut watch = self.leader.clone();
            let response = async { attempts.next().await.flatten() };
            let response = tokio::select! {
                response = tokio::time::timeout(RETRY_INTERVAL, response) => response,
                Ok(()) = watch.changed_since(changes) => return Round::LeaderChanged,
            };
            match response {
                // The response may have been sent before the change.
                Ok(Some(_)) if self.leader.changes() != changes => return Round::LeaderChanged,
                Ok(Some(index)) => return Round::Confirmed(index),
                Ok(None) => tokio::select! {
                    Ok(()) = watch.changed_since(changes) => return Round::LeaderChanged,
                    () = tokio::time::sleep(REFUSED_PAUSE) => {}
                },
                Err(_) => {
                    self.peers.metrics().barriers_slow.increment();
                    tracing::warn!(
                        retry_timeout = ?RETRY_INTERVAL,
                        "waiting for ReadIndex response took too long, retrying"
                    );
                }
            }
        }
    }

    /// The read index, confirmed by the leader. `None` if it refuses.
    async fn request(&self, leader: Leader) -> Option<u64> {
        match leader {
            Leader::Unknown => None,
            Leader::This => Some(confirm_leader(&self.raft, &self.peers).await?.index),
            Leader::Other { member, urls } => {
                let connection = self.peers.connection(member, &urls, Purpose::Control);
                let kind = MessageType::MsgReadIndex.into();
                let request = Message { r#type: kind, ..Message::default() };
                let response = connection.call(request).await.ok()?;
                (!response.reject).then_some(response.index)
            }
        }
    }

    /// Answers the callers once `index` is applied here. The next round may start before that.
    fn complete(&self, requests: Vec<ReadRequest>, index: u64) {
        let applied = || self.applied.borrow().index;
        let ready = self.waiters.reads.insert(requests, index, applied);
        if ready.len() <= MAX_INLINE_REPLIES {
            return respond(ready, &Ok(()));
        }
        self.tasks.spawn_on_callers(async move { respond(ready, &Ok(())) });
    }
}
