//! Picks an endpoint that responds.

use std::time::Duration;

use bytes::Bytes;
use etcd_transport::Dialer;
use futures_util::future::select_all;
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::client::Grpc;
use tonic::transport::Channel;

use super::error::Error;
use super::method::{HEALTH, Kind};
use super::stream::Stream;
use crate::log::log;

/// How long an endpoint has before the next one is tried too.
const HEAD_START: Duration = Duration::from_millis(25);
/// The bounds of the pause between two attempts to reach an endpoint.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

pub(super) struct Balancer {
    /// Not empty, or why no endpoint is valid.
    channels: Result<Vec<Grpc<Channel>>, Error>,
    state: Mutex<State>,
    /// Why the latest attempt to connect failed, unless one succeeded since.
    pub(super) last_error: Mutex<Option<Error>>,
}

#[derive(Clone, Copy)]
enum State {
    Unused,
    /// This channel has responded.
    Ready(usize),
    /// The last call on this channel failed.
    Failed(usize),
}

impl Balancer {
    /// Invalid URLs are skipped, as if their members were down.
    pub(super) fn new(dialer: &Dialer, urls: &[String], max_response_bytes: usize) -> Balancer {
        let (mut channels, mut errors) = (Vec::new(), Vec::new());
        for url in urls {
            match dialer.channel(&[url]) {
                Ok(channel) => {
                    channels.push(Grpc::new(channel).max_decoding_message_size(max_response_bytes))
                }
                Err(error) => errors.push(error.to_string()),
            }
        }
        let channels =
            if channels.is_empty() { Err(Error::Other(errors.join("; "))) } else { Ok(channels) };
        Balancer { channels, state: Mutex::new(State::Unused), last_error: Mutex::new(None) }
    }

    /// Waits until an endpoint responds, so that a write is never sent to a hung member, from where
    /// it could not be retried. The caller limits the time.
    pub(super) async fn pick(&self, kind: Kind) -> Result<Grpc<Channel>, Error> {
        let channels = self.channels.as_ref().map_err(Error::clone)?;
        let first = match *self.state.lock() {
            State::Ready(at) => return Ok(channels[at].clone()),
            State::Unused if channels.len() == 1 && kind != Kind::AtMostOnce => {
                return Ok(channels[0].clone());
            }
            State::Unused => 0,
            State::Failed(at) => at + 1,
        };
        let index = |rank| (first + rank) % channels.len();
        let probes = (0..channels.len())
            .map(|rank| Box::pin(self.probe(&channels[index(rank)], HEAD_START * rank as u32)));
        let at = index(select_all(probes).await.1);
        *self.state.lock() = State::Ready(at);
        *self.last_error.lock() = None;
        Ok(channels[at].clone())
    }

    /// Makes the next call prefer another endpoint.
    pub(super) fn rotate(&self) {
        let mut state = self.state.lock();
        *state = match *state {
            State::Unused => State::Failed(0),
            State::Ready(at) | State::Failed(at) => State::Failed(at),
        };
    }

    /// Completes when the server responds with any status.
    async fn probe(&self, channel: &Grpc<Channel>, delay: Duration) {
        if !delay.is_zero() {
            sleep(delay).await;
        }
        let mut backoff = MIN_BACKOFF;
        loop {
            let check = async {
                Stream::open(channel.clone(), HEALTH, None, Bytes::new())
                    .await?
                    .single::<()>()
                    .await
            };
            let Some(error) = check.await.err().filter(Error::is_transport) else { return };
            // Logs once, because some commands wait without a deadline.
            if backoff < MAX_BACKOFF && backoff * 2 >= MAX_BACKOFF {
                log("warn", "waiting for a connection", &[("error", &error.to_string())]);
            }
            *self.last_error.lock() = Some(error);
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }
}
