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
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep_until;
use tonic::Status;

use crate::client::grpc_messages::MessageReader;
use crate::client::load_connection::{Call, LoadConnection};
use crate::client::protobuf_fields::{Fields, Value, bytes, number};
use crate::client::request_headers::Method;
use crate::client::streams::{Awaited, End};
use crate::load::Phase;
use crate::load::threads::LoadThreads;
use crate::load::watch_cache::WatchCache;

pub(crate) const TIMESTAMP_BYTES: usize = 8;
/// The least time between two progress requests of a stream, as in kube-apiserver.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// The most streams that [`Watchers::open_over`] opens at a time.
const OPENED_AT_ONCE: usize = 32;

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
    pub(crate) progress_requests: u64,
    /// The latency from sending the put to receiving the event.
    pub(crate) microseconds: Histogram<u64>,
}

/// What one stream asks for.
#[derive(Clone)]
pub(crate) struct StreamPlan {
    pub(crate) watchers: Vec<WatchCreateRequest>,
    /// The cache that the stream fills. The stream requests progress while a read waits for it.
    pub(super) cache: Option<Arc<WatchCache>>,
}

impl From<Vec<WatchCreateRequest>> for StreamPlan {
    fn from(watchers: Vec<WatchCreateRequest>) -> StreamPlan {
        StreamPlan { watchers, cache: None }
    }
}

/// A set of open watch streams.
pub(crate) struct Watchers {
    streams: JoinSet<Result<()>>,
    stats: Arc<Mutex<EventStats>>,
    /// Declared last so that it is dropped last: the streams run on these threads.
    load_threads: LoadThreads,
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
        let mut watchers = Watchers::start(plans.len())?;
        let runtimes: Vec<_> = watchers.load_threads.runtimes().cloned().collect();
        let assignments = addresses.iter().cycle().zip(runtimes.iter().cycle());
        for (plan, (&address, runtime)) in plans.into_iter().zip(assignments) {
            let plan: StreamPlan = plan.into();
            let open =
                async move { Stream::open(LoadConnection::open(address).await?, plan).await };
            let stream = runtime.spawn(open).await??;
            let receive = stream.receive(watchers.stats.clone(), epoch, phase.clone());
            watchers.streams.spawn_on(receive, runtime);
        }
        Ok(watchers)
    }

    /// Like [`Watchers::open`], over connections that are open already.
    pub(crate) async fn open_over(
        plans: Vec<(LoadConnection, StreamPlan)>,
        epoch: Epoch,
        phase: Phase,
    ) -> Result<Watchers> {
        let mut watchers = Watchers::start(plans.len())?;
        let opening = stream::iter(plans).map(|(connection, plan)| Stream::open(connection, plan));
        let streams: Vec<_> = opening.buffer_unordered(OPENED_AT_ONCE).try_collect().await?;
        let runtimes: Vec<_> = watchers.load_threads.runtimes().cloned().collect();
        for (stream, runtime) in streams.into_iter().zip(runtimes.iter().cycle()) {
            let receive = stream.receive(watchers.stats.clone(), epoch, phase.clone());
            watchers.streams.spawn_on(receive, runtime);
        }
        Ok(watchers)
    }

    fn start(max_threads: usize) -> Result<Watchers> {
        let stats =
            EventStats { events: 0, progress_requests: 0, microseconds: Histogram::new(3)? };
        Ok(Watchers {
            streams: JoinSet::new(),
            stats: Arc::new(Mutex::new(stats)),
            load_threads: LoadThreads::start(max_threads)?,
        })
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
    cache: Option<Arc<WatchCache>>,
    next_progress_request: Instant,
}

impl Stream {
    async fn open(connection: LoadConnection, plan: StreamPlan) -> Result<Stream> {
        let call = connection.call(Method::Watch).await?;
        let watchers = plan.watchers.len();
        for create in plan.watchers {
            let request_union = Some(RequestUnion::CreateRequest(create));
            call.send(&WatchRequest { request_union }, End::More);
        }
        let mut stream = Stream {
            call,
            received: Vec::new(),
            messages: MessageReader::default(),
            cache: plan.cache,
            next_progress_request: Instant::now(),
        };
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

    /// Waits for responses and passes each to `on_response`, or requests progress.
    async fn next(
        &mut self,
        mut on_response: impl FnMut(&[u8]) -> Result<(), Status>,
    ) -> Result<Activity> {
        let progress_is_due = async {
            self.cache.as_ref()?.read_waits().await;
            if Instant::now() < self.next_progress_request {
                sleep_until(self.next_progress_request.into()).await;
            }
            Some(())
        };
        // A response cancels the wait for the next request, because it may satisfy the reads.
        let end = tokio::select! {
            end = self.call.receive(&mut self.received, Awaited::Bytes) => end?,
            Some(()) = progress_is_due => {
                let request_union = Some(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                self.call.send(&WatchRequest { request_union }, End::More);
                self.next_progress_request = Instant::now() + PROGRESS_INTERVAL;
                return Ok(Activity::RequestedProgress);
            }
        };
        self.messages.feed(&self.received, |response| {
            // WatchResponse: canceled 4, cancel_reason 6.
            if number(response, 4)? != 0 {
                let reason = String::from_utf8_lossy(bytes(response, 6)?).into_owned();
                return Err(Status::cancelled(reason));
            }
            if let Some(cache) = &self.cache {
                cache.advance(delivered_revision(response)?);
            }
            on_response(response)
        })?;
        if end == End::Last {
            bail!("the stream has ended");
        }
        Ok(Activity::Received)
    }

    async fn receive(
        mut self,
        stats: Arc<Mutex<EventStats>>,
        epoch: Epoch,
        phase: Phase,
    ) -> Result<()> {
        loop {
            let record = |response: &[u8]| {
                if phase.is_counting() {
                    stats.lock().record(response, epoch)?;
                }
                Ok(())
            };
            if self.next(record).await? == Activity::RequestedProgress && phase.is_counting() {
                stats.lock().progress_requests += 1;
            }
        }
    }
}

#[derive(PartialEq, Eq)]
enum Activity {
    Received,
    RequestedProgress,
}

/// The revision of a response's last event. The header's may be ahead of it, and counts only in a
/// response without events.
fn delivered_revision(response: &[u8]) -> Result<u64, Status> {
    // WatchResponse: header 1, events 11. ResponseHeader: revision 3. Event: kv 2.
    // KeyValue: mod_revision 3.
    let mut revision = number(bytes(response, 1)?, 3)?;
    for field in Fields::new(response) {
        if let (11, Value::Bytes(event)) = field? {
            revision = number(bytes(event, 2)?, 3)?;
        }
    }
    Ok(revision)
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
