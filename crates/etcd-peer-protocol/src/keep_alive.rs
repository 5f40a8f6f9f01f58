//! When a member pings a stream that it has opened, and when it gives the stream up.

use std::time::Duration;

use etcd_leadership::Timing;
use etcd_proto::raftpb::{Message, MessageBatch};
use tokio::time::Instant;

use crate::call::{PeerCall, ping_request};
use crate::framing::IDLE_PING_INTERVAL;
use crate::pending_calls::PendingCalls;

/// The slowest network on which a stream of gRPC does not time out, in bytes a second. On a framed stream the other
/// member sends keep-alives while a long frame arrives.
const MIN_BANDWIDTH: u64 = 200_000;
/// The most pings in a row without any response. A member with a full disk reads none for hours.
const MAX_UNANSWERED_PINGS: u32 = 10;

/// What to do if the stream stays silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Nothing: the stream is idle, and HTTP/2 watches it.
    None,
    /// Send the message from [`KeepAlive::ping`].
    Ping,
    /// The stream has been silent for this long.
    Close(Duration),
}

/// The timers of one stream.
pub struct KeepAlive {
    timing: Timing,
    /// The shortest silence after which the stream is closed.
    min_timeout: Duration,
    /// The estimated round trip; at first the time that the stream took to open. The first message
    /// after an idle period can only raise it, since that may have been on its way already. The
    /// last response before the next idle period can only lower it.
    round_trip: Duration,
    /// When the stream last went from idle to having a pending call.
    busy_since: Instant,
    /// Whether nothing was received since then.
    is_measuring: bool,
    /// The interval of pings while calls are pending.
    ping_interval: Option<Duration>,
    /// HTTP/2 watches a stream of gRPC while it is idle. A framed stream needs pings for that.
    is_framed: bool,
    last_response: Instant,
    last_ping: Instant,
    unanswered_pings: u32,
}

impl KeepAlive {
    /// Starts the timers of a stream that took `round_trip` to open. No silence shorter than `min_timeout` closes it.
    /// It is pinged in each `ping_interval` while calls are pending.
    pub fn new(
        timing: Timing,
        min_timeout: Duration,
        round_trip: Duration,
        ping_interval: Option<Duration>,
        is_framed: bool,
    ) -> KeepAlive {
        let now = Instant::now();
        KeepAlive {
            timing,
            min_timeout,
            round_trip,
            busy_since: now,
            is_measuring: true,
            ping_interval,
            is_framed,
            last_response: now,
            last_ping: now,
            unanswered_pings: 0,
        }
    }

    /// The next action, and when it is due.
    pub fn next(&self, pending: &PendingCalls) -> (Instant, Action) {
        if pending.is_empty() {
            let action = if self.is_framed { Action::Ping } else { Action::None };
            return (self.last_response + IDLE_PING_INTERVAL, action);
        }
        // A stream of gRPC is silent while a large request is on its way. A framed stream gets keep-alives meanwhile.
        let request_bytes = if self.is_framed { 0 } else { pending.bytes_before_response() };
        let transfer = Duration::from_millis(request_bytes as u64 * 1000 / MIN_BANDWIDTH);
        let timeout = self.timing.silence_timeout(self.round_trip).max(self.min_timeout) + transfer;
        let deadline = self.last_response + timeout;
        match self.ping_interval.map(|interval| self.last_ping + interval) {
            Some(at) if at < deadline && self.unanswered_pings < MAX_UNANSWERED_PINGS => {
                (at, Action::Ping)
            }
            _ => (deadline, Action::Close(timeout)),
        }
    }

    /// Restarts the timers, for the first call on an idle stream.
    pub fn restart(&mut self) {
        self.last_response = Instant::now();
        self.last_ping = self.last_response;
        self.busy_since = self.last_response;
        self.is_measuring = true;
    }

    /// Must be called when the last pending call has got its response.
    pub fn went_idle(&mut self) {
        self.round_trip = self.round_trip.min(self.last_response - self.busy_since);
    }

    /// When the last batch arrived, or the timers were restarted.
    pub fn last_response(&self) -> Instant {
        self.last_response
    }

    /// Must be called for each batch that arrives, also for an empty one.
    pub fn received(&mut self, batch: &MessageBatch) {
        self.last_response = Instant::now();
        if std::mem::take(&mut self.is_measuring) {
            self.round_trip = self.round_trip.max(self.last_response - self.busy_since);
        }
        if !batch.messages.is_empty() {
            self.unanswered_pings = 0;
        }
    }

    /// The next ping. On an idle stream it is a call, so that the stream times out without a response.
    pub fn ping(&mut self, pending: &mut PendingCalls) -> Message {
        if pending.is_empty() {
            self.restart();
            return pending.insert(PeerCall::new(ping_request()).0).0;
        }
        self.last_ping = Instant::now();
        self.unanswered_pings += 1;
        ping_request()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn keep_alive(round_trip: Duration, is_framed: bool) -> KeepAlive {
        let timing =
            Timing { heartbeat_interval: SECOND / 10, election_timeout: SECOND, pre_vote: true };
        KeepAlive::new(timing, Duration::ZERO, round_trip, None, is_framed)
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_request_prolongs_the_timeout_only_on_a_stream_of_grpc() {
        let mut pending = PendingCalls::new(1);
        let context = vec![0; MIN_BANDWIDTH as usize * 5].into();
        pending.insert(PeerCall::new(Message { context, ..ping_request() }).0);
        for (is_framed, seconds) in [(false, 7), (true, 2)] {
            let action = keep_alive(Duration::ZERO, is_framed).next(&pending).1;
            assert_eq!(action, Action::Close(SECOND * seconds), "framed: {is_framed}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_timeout_follows_the_round_trip_up_and_down() {
        let (mut keep_alive, mut pending) = (keep_alive(SECOND * 3, false), PendingCalls::new(1));
        pending.insert(PeerCall::new(ping_request()).0);
        assert_eq!(keep_alive.next(&pending).1, Action::Close(SECOND * 8));
        // The seconds until any message, and from there until the response.
        for (first, response, timeout) in [(7, 0, 16), (0, 7, 16), (0, 0, 2), (0, 7, 2)] {
            keep_alive.restart();
            for seconds in [first, response] {
                tokio::time::advance(SECOND * seconds).await;
                keep_alive.received(&MessageBatch::default());
            }
            keep_alive.went_idle();
            assert_eq!(keep_alive.next(&pending).1, Action::Close(SECOND * timeout));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_stream_is_pinged_and_closed_without_a_response() {
        let (timeout, mut pending) = (SECOND * 2, PendingCalls::new(1));
        assert_eq!(keep_alive(Duration::ZERO, false).next(&pending).1, Action::None);
        let mut keep_alive = keep_alive(Duration::ZERO, true);
        tokio::time::advance(IDLE_PING_INTERVAL).await;
        assert_eq!(keep_alive.next(&pending), (Instant::now(), Action::Ping));
        let ping = keep_alive.ping(&mut pending);
        assert_eq!(keep_alive.next(&pending), (Instant::now() + timeout, Action::Close(timeout)));
        pending.complete(ping);
        assert_eq!(keep_alive.next(&pending).1, Action::Ping);
    }
}
