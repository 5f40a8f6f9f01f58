//! Watch streams that stay open during a load, and measure the number and latency of events.
//!
//! Writers of watched keys must put a timestamp into the first eight bytes of the value.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest};
use futures_util::future::OptionFuture;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Interval, interval};
use tonic::Status;

use crate::client::grpc_messages::MessageReader;
use crate::client::load_connection::{Call, LoadConnection};
use crate::client::protobuf_fields::{Fields, Value, bytes, number};
use crate::client::request_headers::Method;
use crate::client::streams::{Awaited, End};
use crate::load::Phase;
use crate::load::threads::LoadThreads;

pub(crate) const TIMESTAMP_BYTES: usize = 8;

/// The instant from which the timestamps in values count.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Epoch(Instant);

impl Epoch {
    pub(crate) fn now() -> Epoch {
        Epoch(Instant::now())
    }

    /// Encodes the current time as the prefix of a value.
    pub(crate) fn timestamp(self) -> [u8; TIMESTAMP_BYTES] {
        (self.0.elapsed().as_nanos() as u64).to_be_bytes()
    }

    fn since(self, timestamp: [u8; TIMESTAMP_BYTES]) -> Duration {
        self.0.elapsed().saturating_sub(Duration::from_nanos(u64::from_be_bytes(timestamp)))
    }
}

/// The events received during the measurement.
#[derive(Clone)]
pub(crate) struct EventStats {
    pub(crate) events: u64,
    /// The latency from sending the put to receiving the event.
    pub(crate) microseconds: Histogram<u64>,
}

/// What one stream asks for.
#[derive(Clone)]
pub(crate) struct StreamPlan {
    pub(crate) watchers: Vec<WatchCreateRequest>,
    /// How often it requests progress.
    pub(crate) progress_interval: Option<Duration>,
}

impl From<Vec<WatchCreateRequest>> for StreamPlan {
    fn from(watchers: Vec<WatchCreateRequest>) -> StreamPlan {
        StreamPlan { watchers, progress_interval: None }
    }
}

/// A set of open watch streams.
pub(crate) struct Watchers {
    streams: JoinSet<Result<()>>,
    stats: Arc<Mutex<EventStats>>,
    /// Declared last so that it is dropped last: the streams run on these threads.
    _load_threads: LoadThreads,
}

impl Watchers {
    /// Opens one connection and one stream for each entry of `plans`, sends the entry's create
    /// requests, and waits until all watchers are created.
    pub(crate) async fn open(
        addresses: &[SocketAddr],
        plans: Vec<impl Into<StreamPlan>>,
        epoch: Epoch,
        phase: Phase,
    ) -> Result<Watchers> {
        let load_threads = LoadThreads::start(plans.len())?;
        let runtimes: Vec<_> = load_threads.runtimes().cloned().collect();
        let stats = EventStats { events: 0, microseconds: Histogram::new(3)? };
        let stats = Arc::new(Mutex::new(stats));
        let mut streams = JoinSet::new();
        let assignments = addresses.iter().cycle().zip(runtimes.iter().cycle());
        for (plan, (address, runtime)) in plans.into_iter().zip(assignments) {
            let stream = runtime.spawn(Stream::open(*address, plan.into())).await??;
            streams.spawn_on(stream.receive(stats.clone(), epoch, phase.clone()), runtime);
        }
        Ok(Watchers { streams, stats, _load_threads: load_threads })
    }

    /// Closes all streams and returns their statistics. Fails if a stream ended early.
    pub(crate) fn close(mut self) -> Result<EventStats> {
        if let Some(ended) = self.streams.try_join_next() {
            ended?.context("watching")?;
        }
        Ok(self.stats.lock().clone())
    }
}

struct Stream {
    call: Call,
    received: Vec<u8>,
    messages: MessageReader,
    progress: Option<Interval>,
}

impl Stream {
    async fn open(address: SocketAddr, plan: StreamPlan) -> Result<Stream> {
        let call = LoadConnection::open(address).await?.call(Method::Watch).await?;
        let watchers = plan.watchers.len();
        for create in plan.watchers {
            let request_union = Some(RequestUnion::CreateRequest(create));
            call.send(&WatchRequest { request_union }, End::More);
        }
        let (messages, progress) = (MessageReader::default(), plan.progress_interval.map(interval));
        let mut stream = Stream { call, received: Vec::new(), messages, progress };
        let mut created = 0;
        while created < watchers {
            // WatchResponse: created 3.
            stream
                .next(|response| {
                    created += usize::from(number(response, 3)? != 0);
                    Ok(())
                })
                .await?;
        }
        Ok(stream)
    }

    /// Waits for responses and passes each to `on_response`.
    async fn next(
        &mut self,
        mut on_response: impl FnMut(&[u8]) -> Result<(), Status>,
    ) -> Result<()> {
        let tick = OptionFuture::from(self.progress.as_mut().map(Interval::tick));
        let end = tokio::select! {
            end = self.call.receive(&mut self.received, Awaited::Bytes) => end?,
            Some(_) = tick => {
                let request_union = Some(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                self.call.send(&WatchRequest { request_union }, End::More);
                return Ok(());
            }
        };
        self.messages.feed(&self.received, |response| {
            // WatchResponse: canceled 4, cancel_reason 6.
            if number(response, 4)? != 0 {
                let reason = String::from_utf8_lossy(bytes(response, 6)?).into_owned();
                return Err(Status::cancelled(reason));
            }
            on_response(response)
        })?;
        if end == End::Last {
            bail!("the stream has ended");
        }
        Ok(())
    }

    async fn receive(
        mut self,
        stats: Arc<Mutex<EventStats>>,
        epoch: Epoch,
        phase: Phase,
    ) -> Result<()> {
        loop {
            self.next(|response| {
                if phase.is_counting() {
                    stats.lock().record(response, epoch)?;
                }
                Ok(())
            })
            .await?;
        }
    }
}

impl EventStats {
    fn record(&mut self, response: &[u8], epoch: Epoch) -> Result<(), Status> {
        for field in Fields::new(response) {
            // WatchResponse: events 11. Event: type 1, kv 2. KeyValue: value 5.
            let (11, Value::Bytes(event)) = field? else { continue };
            self.events += 1;
            // A deleted key has no value.
            if number(event, 1)? != 0 {
                continue;
            }
            let timestamp = bytes(bytes(event, 2)?, 5)?.first_chunk::<TIMESTAMP_BYTES>();
            let timestamp =
                timestamp.ok_or_else(|| Status::internal("a value has no timestamp"))?;
            let latency = epoch.since(*timestamp).as_micros() as u64;
            let recorded = self.microseconds.record(latency);
            recorded.map_err(|_| Status::internal("an event's latency is out of range"))?;
        }
        Ok(())
    }
}

/// Returns a request to watch `[key, range_end)`, or only `key` if `range_end` is empty.
pub(crate) fn watcher(key: &[u8], range_end: &[u8]) -> WatchCreateRequest {
    WatchCreateRequest {
        key: Bytes::copy_from_slice(key),
        range_end: Bytes::copy_from_slice(range_end),
        ..WatchCreateRequest::default()
    }
}
