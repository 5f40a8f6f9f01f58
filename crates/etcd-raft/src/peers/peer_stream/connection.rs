//! A long-lived stream to one member.

use std::sync::Arc;
use std::time::Duration;

use etcd_peer_protocol::{CallError, CallResult, PeerCall, ReverseCalls, ping_request};
use etcd_proto::raftpb::Message;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::peers::peer_stream::connection_driver::{
    ConnectionDriver, ConnectionOptions, ConnectionState,
};
use crate::runtime::tasks::Tasks;

/// Calls one member, on a stream that is opened by the first call, and again after an error. While there is none,
/// calls go by a stream that the other member has opened. Cheap to clone.
#[derive(Clone)]
pub(crate) struct PeerConnection {
    member: u64,
    calls: mpsc::UnboundedSender<PeerCall>,
    /// Opens the stream although no call waits for it.
    open: Arc<Notify>,
    state: watch::Receiver<ConnectionState>,
    response_timeout: Duration,
    reverse: ReverseCalls,
    /// How long the stream must have been down before calls go by a stream of the other member.
    reverse_after: Duration,
}

impl PeerConnection {
    /// `since` is when the other member could last be dialed.
    pub(crate) fn new(options: ConnectionOptions, since: Instant, tasks: &Tasks) -> PeerConnection {
        let (calls, queue) = mpsc::unbounded_channel();
        let (state_sender, state) = watch::channel(ConnectionState { is_connected: false, since });
        if options.is_for_heartbeats {
            let (mut state, reverse) = (state.clone(), options.reverse.clone());
            let (member, interval) = (options.route.to.0, options.timing.heartbeat_interval);
            // While this stream is down, ping the one that the other member has opened. That one
            // takes calls only if it was heard recently, and a follower sends little by itself.
            tasks.spawn(async move {
                while state.wait_for(|it| !it.is_connected).await.is_ok()
                    && state.has_changed().is_ok()
                {
                    reverse.ping(member);
                    sleep(interval).await;
                }
            });
        }
        let open = Arc::<Notify>::default();
        let connection = PeerConnection {
            member: options.route.to.0,
            calls,
            open: open.clone(),
            state,
            response_timeout: options.response_timeout,
            reverse: options.reverse.clone(),
            reverse_after: options.reverse_after,
        };
        tasks.spawn(ConnectionDriver::new(options, queue, open, state_sender).run());
        connection
    }

    /// Since when the members have been connected, whichever opened the stream.
    pub(crate) fn connected_since(&self) -> Option<Instant> {
        let state = *self.state.borrow();
        let own = state.is_connected.then_some(state.since);
        own.into_iter().chain(self.reverse.connected_since(self.member)).min()
    }

    /// Whether this member has an open stream to the other one.
    pub(crate) fn is_connected(&self) -> bool {
        self.state.borrow().is_connected
    }

    /// How long this member has had no open stream to the other one.
    pub(crate) fn disconnected_for(&self) -> Duration {
        let state = *self.state.borrow();
        if state.is_connected { Duration::ZERO } else { state.since.elapsed() }
    }

    /// Completes when this member has an open stream to the other one, or the connection is closed for good.
    pub(crate) async fn connected(&self) {
        // An error means that it is closed.
        let _ = self.state.clone().wait_for(|state| state.is_connected).await;
    }

    /// Completes when the open stream breaks, or the connection is closed for good.
    pub(crate) async fn disconnected(&self) {
        let _ = self.state.clone().wait_for(|state| !state.is_connected).await;
    }

    /// Queues a request at once, and returns the response later. Callers must bound their pending calls.
    pub(crate) fn call(&self, request: Message) -> impl Future<Output = CallResult> + Send + use<> {
        let (call, result) = PeerCall::new(request);
        let is_down = !self.is_connected() && self.disconnected_for() >= self.reverse_after;
        let unsent = match is_down {
            true => self.reverse.send(self.member, call),
            false => Some(call),
        };
        let is_reverse = unsent.is_none();
        let queued = match unsent {
            Some(call) => self.calls.send(call),
            None => {
                self.open.notify_one();
                Ok(())
            }
        };
        let response_timeout = self.response_timeout;
        async move {
            if queued.is_err() {
                return Err(CallError::NotSent("the connection is closed".to_owned()));
            }
            let lost = |error: &str| Err(CallError::Lost(error.to_owned()));
            let result = match is_reverse {
                true => match timeout(response_timeout, result).await {
                    Ok(result) => result,
                    Err(_) => return lost("no response in time"),
                },
                false => result.await,
            };
            result.unwrap_or_else(|_| lost("the connection was closed"))
        }
    }

    /// Queues a request that needs no response, and may get lost.
    pub(crate) fn send_one_way(&self, request: Message) {
        // The connection may be closed.
        let _ = self.calls.send(PeerCall { request, result: None });
    }

    /// Sends a request that has no effect. It opens the stream if there is none.
    pub(crate) fn ping(&self) -> impl Future<Output = CallResult> + Send + use<> {
        let (call, result) = PeerCall::new(ping_request());
        let queued = self.calls.send(call);
        async move {
            let closed = || CallError::NotSent("the connection is closed".to_owned());
            queued.map_err(|_| closed())?;
            result.await.unwrap_or_else(|_| Err(closed()))
        }
    }
}
