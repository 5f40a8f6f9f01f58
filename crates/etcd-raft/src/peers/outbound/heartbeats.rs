//! Sends openraft's heartbeats to one follower.
//!
//! Openraft sends the next heartbeat only after the response to the last. On a slow link the follower would hear its
//! leader once in a round trip, and campaign. So an unanswered heartbeat is repeated in each interval, which to Raft
//! is a network that duplicates messages.

use std::pin::{Pin, pin};

use etcd_leadership::{Response, ResponseKind};
use etcd_peer_protocol::CallResult;
use etcd_proto::raftpb::Message;
use futures_util::StreamExt as _;
use futures_util::future::FutureExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until};

use super::Peers;
use crate::peers::peer_stream::codec;
use crate::peers::peer_stream::connection::PeerConnection;

/// The most unanswered copies. They span a round trip of this many heartbeat intervals.
const MAX_COPIES: usize = 100;

pub(super) struct Heartbeats {
    follower: u64,
    connection: PeerConnection,
    peers: Peers,
    last_sent: Option<Instant>,
    /// The repeated heartbeats in flight. Each yields its response if the follower has accepted it,
    /// even after the original was answered.
    copies: FuturesUnordered<Pin<Box<dyn Future<Output = Option<Response>> + Send + Sync>>>,
}

impl Heartbeats {
    pub(super) fn new(follower: u64, connection: PeerConnection, peers: Peers) -> Heartbeats {
        Heartbeats { follower, connection, peers, last_sent: None, copies: FuturesUnordered::new() }
    }

    /// Sends a heartbeat, repeats it while this member leads, and returns the response to the first copy.
    pub(super) async fn send(&mut self, heartbeat: Message) -> CallResult {
        let interval = self.peers.timing().heartbeat_interval;
        let mut sent = Instant::now();
        if self.last_sent.replace(sent).is_some_and(|last| sent - last > interval * 2) {
            self.peers.metrics().late_heartbeats.increment();
        }
        let mut response = pin!(self.connection.call(heartbeat.clone()));
        loop {
            tokio::select! {
                biased;
                Some(accepted) = self.copies.next() => if let Some(response) = accepted {
                    self.peers.record_response(response);
                },
                response = &mut response => return response,
                () = sleep_until(sent + interval) => {
                    sent = Instant::now();
                    self.last_sent = Some(sent);
                    if self.copies.len() < MAX_COPIES && self.peers.leads_in(heartbeat.term) {
                        self.repeat(heartbeat.clone(), sent);
                    }
                }
            }
        }
    }

    fn repeat(&mut self, heartbeat: Message, sent: Instant) {
        let (follower, term) = (self.follower, heartbeat.term);
        let accepted = self.connection.call(heartbeat).map(move |response| {
            let response = response.ok().filter(|it| codec::append_result_from_wire(it).is_ok())?;
            let kind = ResponseKind::Heartbeat { applied: response.commit };
            Some(Response { follower, term, sent, kind })
        });
        self.copies.push(Box::pin(accepted));
    }
}
