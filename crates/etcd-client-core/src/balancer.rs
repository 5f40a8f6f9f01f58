//! Picks an endpoint that responds, and that has a quorum if the request needs one.

use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb::MemberListRequest;
use etcd_transport::Dialer;
use futures_util::future::select_all;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::{sleep, timeout};
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;

use crate::config::Config;
use crate::diagnosis::Diagnosis;
use crate::error::Error;
use crate::log::log;
use crate::method::{HEALTH, Kind, QUORUM_PROBE};
use crate::stream::Stream;

/// How long an endpoint has before the next one is tried too.
const HEAD_START: Duration = Duration::from_millis(25);
/// The bounds of the pause between two attempts to reach an endpoint.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

pub(crate) struct Balancer {
    /// Not empty, or why no endpoint is valid.
    channels: Result<Vec<Grpc<Channel>>, Error>,
    state: Mutex<State>,
    /// Why the latest attempt to connect failed, unless one succeeded since.
    pub(crate) last_error: Mutex<Option<Error>>,
    pub(crate) diagnosis: Diagnosis,
    /// Whether failures to connect go to the caller instead of the log.
    pub(crate) is_quiet: bool,
}

#[derive(Clone, Copy)]
enum State {
    Unused,
    /// This channel has responded.
    Ready(usize),
    /// This channel has served a linearizable read.
    HasQuorum(usize),
    /// The last call on this channel failed.
    Failed(usize),
}

#[derive(Clone, Copy)]
enum Probe<'t> {
    /// The server responds with any status.
    Response,
    /// A quorum confirms its leader. A member that was just cut off still believes that it has one.
    /// Permissions are checked afterwards, so a refused token passes too.
    Quorum(Option<&'t AsciiMetadataValue>),
}

impl Balancer {
    /// Invalid URLs are skipped, as if their members were down.
    pub(crate) fn new(dialer: &Dialer, config: &Config) -> Balancer {
        let max_response_bytes = config.max_response_bytes.unwrap_or(i32::MAX as usize);
        let (mut channels, mut errors) = (Vec::new(), Vec::new());
        for url in config.urls() {
            match dialer.channel(&[url]) {
                Ok(channel) => {
                    channels.push(Grpc::new(channel).max_decoding_message_size(max_response_bytes))
                }
                Err(error) => errors.push(error.to_string()),
            }
        }
        let channels =
            if channels.is_empty() { Err(Error::Other(errors.join("; "))) } else { Ok(channels) };
        Balancer {
            channels,
            state: Mutex::new(State::Unused),
            last_error: Mutex::new(None),
            diagnosis: Diagnosis::new(config),
            is_quiet: false,
        }
    }

    pub(crate) fn quiet(self) -> Balancer {
        Balancer { is_quiet: true, ..self }
    }

    /// Makes [`Balancer::pick`] return a member with a quorum, if there is one within `patience`.
    pub(crate) async fn prefer_quorum(
        &self,
        token: Option<&AsciiMetadataValue>,
        patience: Duration,
    ) {
        let Ok(channels @ [_, _, ..]) = self.channels.as_deref() else { return };
        if !patience.is_zero()
            && !matches!(*self.state.lock(), State::HasQuorum(_))
            && let Ok(at) = timeout(patience, self.race(channels, Probe::Quorum(token))).await
        {
            *self.state.lock() = State::HasQuorum(at);
        }
    }

    /// Waits until an endpoint responds, so that a write is never sent to a hung member, from where
    /// it could not be retried. The caller limits the time.
    pub(crate) async fn pick(&self, kind: Kind) -> Result<Grpc<Channel>, Error> {
        let channels = self.channels.as_ref().map_err(Error::clone)?;
        match *self.state.lock() {
            State::Ready(at) | State::HasQuorum(at) => return Ok(channels[at].clone()),
            State::Unused if channels.len() == 1 && kind != Kind::AtMostOnce => {
                return Ok(channels[0].clone());
            }
            State::Unused | State::Failed(_) => {}
        }
        let at = self.race(channels, Probe::Response).await;
        *self.state.lock() = State::Ready(at);
        Ok(channels[at].clone())
    }

    /// Makes the next call prefer another endpoint.
    pub(crate) fn rotate(&self) {
        let mut state = self.state.lock();
        *state = match *state {
            State::Unused => State::Failed(0),
            State::Ready(at) | State::HasQuorum(at) | State::Failed(at) => State::Failed(at),
        };
    }

    /// Returns the index of the first channel that passes the probe.
    async fn race(&self, channels: &[Grpc<Channel>], probe: Probe<'_>) -> usize {
        let first = match *self.state.lock() {
            State::Unused => 0,
            State::Ready(at) | State::HasQuorum(at) => at,
            State::Failed(at) => at + 1,
        };
        let index = |rank| (first + rank) % channels.len();
        let probes = (0..channels.len()).map(|rank| {
            Box::pin(self.repeat(probe, &channels[index(rank)], HEAD_START * rank as u32))
        });
        let at = index(select_all(probes).await.1);
        *self.last_error.lock() = None;
        at
    }

    async fn repeat(&self, probe: Probe<'_>, channel: &Grpc<Channel>, delay: Duration) {
        if !delay.is_zero() {
            sleep(delay).await;
        }
        let mut backoff = MIN_BACKOFF;
        while let Some(error) = probe.failure(channel).await {
            *self.last_error.lock() = Some(error.clone());
            if !error.is_transport() {
                // An election may end at any moment.
                sleep(MIN_BACKOFF).await;
                continue;
            }
            // Logs once, because some commands wait without a deadline.
            if !self.is_quiet && backoff < MAX_BACKOFF && backoff * 2 >= MAX_BACKOFF {
                log("warn", "waiting for a connection", &[("error", &error.to_string())]);
                self.diagnosis.log(&error);
            }
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }
}

impl Probe<'_> {
    async fn failure(self, channel: &Grpc<Channel>) -> Option<Error> {
        let call = |method, token, message| async move {
            Stream::open(channel.clone(), method, token, message).await?.wait_for_status().await
        };
        let Probe::Quorum(token) = self else {
            return call(HEALTH, None, Bytes::new()).await.err().filter(Error::is_transport);
        };
        let message = MemberListRequest { linearizable: true }.encode_to_vec().into();
        let error = call(QUORUM_PROBE, token.cloned(), message).await.err();
        error.filter(|error| error.is_unavailable() || error.is("rpc not supported for learner"))
    }
}
