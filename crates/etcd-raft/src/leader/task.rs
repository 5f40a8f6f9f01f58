//! The task that drives the state machine of etcd-leadership, and publishes the leader.

pub(crate) mod adapter;
mod election_log;

use etcd_leadership::{Action, Event};
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};

use crate::Position;
use crate::leader::watch::{Leader, LeaderChannels, LeaderWatch, Request};
use crate::openraft_metrics::{Ended, OpenRaftMetrics, ServerMetrics};
use crate::peers::outbound::Peers;
use crate::peers::peer_stream::connection::PeerConnection;
use crate::runtime::tasks::Tasks;
use crate::state_machine::adapter::OpenRaft;
use adapter::Adapter;
use election_log::ElectionLog;

struct LeadershipTask {
    adapter: Adapter,
    leader: LeaderWatch,
    channels: LeaderChannels,
    /// The callers of the transfer that is prepared.
    callers: Vec<oneshot::Sender<bool>>,
    calls: FuturesUnordered<BoxFuture<'static, (Action, Option<Event>)>>,
    /// Invariant: it has the actions of `calls`.
    in_progress: Vec<Action>,
    /// The connection to the leader, if it was up at the last step.
    connection: Option<PeerConnection>,
    log: ElectionLog,
}

/// Starts the task. It runs until raft stops.
pub(crate) fn start(
    raft: OpenRaft,
    servers: ServerMetrics,
    peers: Peers,
    applied: watch::Receiver<Position>,
    first_term: u64,
    tasks: &Tasks,
) -> LeaderWatch {
    let metrics = OpenRaftMetrics::of(&raft);
    let (leader, channels) = LeaderWatch::new(metrics, servers.clone(), peers.clone(), applied);
    let mut task = LeadershipTask {
        log: ElectionLog::new(peers.timing()),
        adapter: Adapter { raft, servers, peers, first_term },
        leader: leader.clone(),
        channels,
        callers: Vec::new(),
        calls: FuturesUnordered::new(),
        in_progress: Vec::new(),
        connection: None,
    };
    tasks.spawn(async move {
        if task.adapter.started().await.is_err() {
            return;
        }
        task.step(Event::Started);
        while let Ok(event) = task.next_event().await {
            task.step(event);
        }
    });
    leader
}

impl LeadershipTask {
    async fn next_event(&mut self) -> Result<Event, Ended> {
        let peers = &self.adapter.peers;
        let next_step = peers.leadership().next_step();
        let prepares_transfer = peers.leadership().prepares_transfer();
        loop {
            let disconnected =
                OptionFuture::from(self.connection.as_ref().map(|it| it.disconnected()));
            tokio::select! {
                biased;
                Some((action, result)) = self.calls.next() => {
                    self.in_progress.retain(|it| *it != action);
                    let Some(event) = result else { continue };
                    return Ok(event);
                }
                changed = self.leader.servers.changed() => changed?,
                () = peers.leadership_news() => {}
                Some(()) = disconnected => {}
                () = sleep_until(next_step) => {}
                Some(Request { event, has_begun }) = self.channels.requests.recv() => {
                    self.callers.push(has_begun);
                    return Ok(event);
                }
                changed = self.leader.metrics.changed(), if prepares_transfer => changed?,
            }
            return Ok(Event::Tick);
        }
    }

    fn step(&mut self, event: Event) {
        self.leader.servers.read_and_update(|_| ());
        let (peers, view) = (&self.adapter.peers, self.leader.view());
        let (member, led_term, leader) = (view.id, view.led_term(), view.leader);
        let is_reachable =
            leader.and_then(|id| view.peers.get(&id)).is_some_and(|it| it.is_reachable);
        let (term, now) = (view.vote.term, Instant::now());
        let mut machine = peers.leadership();
        let actions = machine.step(now, view, event);
        let (epoch, prepares_transfer) = (machine.epoch(), machine.prepares_transfer());
        drop(machine);

        peers.set_led_term(led_term);
        self.connection =
            leader.filter(|_| is_reachable).and_then(|id| self.adapter.connection(id));
        let leader = match leader {
            Some(id) if id == member => Some((Leader::This, (term, 0))),
            Some(member) => epoch
                .zip(self.adapter.urls(member))
                .map(|(epoch, urls)| (Leader::Other { member, urls: urls.into() }, (term, epoch))),
            None => None,
        };
        self.channels.state.send_if_modified(|state| state.set(now, leader));
        self.log.update(&self.leader, peers, actions.contains(&Action::PreVote));
        if !prepares_transfer {
            for caller in self.callers.drain(..) {
                // The caller may have gone.
                let _ = caller.send(!actions.contains(&Action::AbandonTransfer));
            }
        }
        for action in actions {
            if action == Action::ReportLeaderLost {
                self.channels.leader_lost.send_replace(());
            } else if !self.in_progress.contains(&action) {
                self.in_progress.push(action);
                let adapter = self.adapter.clone();
                self.calls.push(Box::pin(async move { (action, adapter.perform(action).await) }));
            }
        }
    }
}
