//! A light load of puts, and a watcher that must see each of them.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use futures_util::{StreamExt, stream};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tonic::Streaming;

use crate::client::kv_requests;
use crate::client::tonic_connection::TonicConnection;
use crate::figures::Figures;
use crate::load::pods;

const PUT_INTERVAL: Duration = Duration::from_millis(20);
/// The size of a node's lease.
const VALUE_BYTES: usize = 555;
const KEYS: u64 = 100;
const PREFIX: &str = "/light/";
const PREFIX_END: &str = "/light0";
const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends 50 puts a second to one member, whatever their latency. Nothing else may write meanwhile.
pub(crate) struct LightLoad {
    stop: oneshot::Sender<()>,
    puts: JoinHandle<Vec<Put>>,
    events: JoinHandle<Result<Vec<i64>>>,
    connection: TonicConnection,
}

struct Put {
    latency: Duration,
    /// `None` if it has failed.
    revision: Option<i64>,
}

impl LightLoad {
    pub(crate) async fn start(member: SocketAddr) -> Result<LightLoad> {
        let connection = TonicConnection::open(member).await?;
        let events = tokio::spawn(receive(watch(&connection).await?));
        let (stop, stopped) = oneshot::channel();
        let puts = tokio::spawn(send(connection.clone(), stopped));
        Ok(LightLoad { stop, puts, events, connection })
    }

    /// Adds the longest put and the number of failed ones. Fails if the watcher has missed one.
    pub(crate) async fn finish(self, figures: &mut Figures) -> Result<()> {
        drop(self.stop);
        let puts = self.puts.await?;
        // The event with an empty value ends the watcher.
        let last = kv_requests::put(Bytes::from_static(PREFIX.as_bytes()), Bytes::new());
        kv_requests::kv(&self.connection).put(last).await.context("the last put")?;
        let events = tokio::time::timeout(EVENT_TIMEOUT, self.events).await;
        let events = events.context("the watcher is stuck")???;
        for revision in puts.iter().filter_map(|put| put.revision) {
            ensure!(events.binary_search(&revision).is_ok(), "no event has revision {revision}");
        }
        let longest = puts.iter().map(|put| put.latency).max().unwrap_or_default();
        figures.set("longest put s", longest.as_secs_f64());
        figures.set("failed puts", puts.iter().filter(|put| put.revision.is_none()).count() as f64);
        Ok(())
    }
}

async fn send(connection: TonicConnection, mut stopped: oneshot::Receiver<()>) -> Vec<Put> {
    let (mut puts, mut interval) = (JoinSet::new(), tokio::time::interval(PUT_INTERVAL));
    for number in 0_u64.. {
        let due: Instant = tokio::select! {
            due = interval.tick() => due.into(),
            _ = &mut stopped => break,
        };
        let key = format!("{PREFIX}{}", number % KEYS);
        let put = kv_requests::put(key.into(), pods::value(number, VALUE_BYTES).into());
        let mut kv = kv_requests::kv(&connection);
        puts.spawn(async move {
            let header = kv.put(put).await.ok().and_then(|response| response.into_inner().header);
            Put { latency: due.elapsed(), revision: header.map(|header| header.revision) }
        });
    }
    puts.join_all().await
}

async fn watch(connection: &TonicConnection) -> Result<Streaming<WatchResponse>> {
    let create = WatchCreateRequest {
        key: PREFIX.into(),
        range_end: PREFIX_END.into(),
        ..Default::default()
    };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut client = WatchClient::with_origin(connection.clone(), connection.origin());
    let requests = stream::iter([request]).chain(stream::pending());
    let mut responses = client.watch(requests).await?.into_inner();
    ensure!(responses.message().await?.is_some_and(|it| it.created), "the watch was not created");
    Ok(responses)
}

/// Returns the revisions of the events, in the order of their arrival.
async fn receive(mut responses: Streaming<WatchResponse>) -> Result<Vec<i64>> {
    let mut revisions = Vec::new();
    loop {
        let response = responses.message().await?.context("the watch has ended")?;
        ensure!(!response.canceled, "the watch was canceled: {}", response.cancel_reason);
        for pair in response.events.into_iter().filter_map(|event| event.kv) {
            ensure!(revisions.last() < Some(&pair.mod_revision), "events are out of order");
            revisions.push(pair.mod_revision);
            if pair.value.is_empty() {
                return Ok(revisions);
            }
        }
    }
}
