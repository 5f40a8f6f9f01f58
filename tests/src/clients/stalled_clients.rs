//! Stalled clients, which open a stream of every kind and never read from it.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3electionpb::LeaderRequest;
use etcd_proto::v3electionpb::election_client::ElectionClient;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use std::any::Any;
use tokio_stream::StreamExt as _;
use tonic::transport::{Channel, Endpoint};

/// The prefix of the keys that are streamed. Their values should exceed the flow control windows.
pub const PREFIX: &str = "large";

/// The flow control window of a Go client, for the connection and for each stream.
const WINDOW: u32 = 65_535;

/// The open streams of one client.
pub type Streams = Vec<Box<dyn Any + Send>>;

/// Connects with the flow control windows of a Go client.
#[expect(clippy::missing_panics_doc, reason = "a panic fails the test")]
pub async fn connect(url: &str) -> Channel {
    let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
    let endpoint =
        endpoint.initial_connection_window_size(WINDOW).initial_stream_window_size(WINDOW);
    endpoint.connect().await.expect("a connection")
}

/// Opens the streams of `clients` clients, each on its own connection. Only the response headers
/// are read. The observers end with the runtime.
#[expect(clippy::missing_panics_doc, reason = "a panic fails the test")]
pub async fn open(url: &str, clients: usize) -> Vec<Streams> {
    let end = format!("{PREFIX}~");
    let mut opened = Vec::new();
    for _ in 0..clients {
        let channel = connect(url).await;
        let (key, range_end) = (PREFIX.into(), end.clone().into());
        let all = pb::RangeRequest { key, range_end, ..Default::default() };
        let watch = tokio_stream::once(watch_from(PREFIX, &end, 1)).chain(tokio_stream::pending());
        let renewals = (0..100).map(|id| pb::LeaseKeepAliveRequest { id });
        let renewals = tokio_stream::iter(renewals).chain(tokio_stream::pending());
        let observed = LeaderRequest { name: "nobody".into() };
        let mut range = KvClient::new(channel.clone());
        let mut watcher = WatchClient::new(channel.clone());
        let mut leases = LeaseClient::new(channel.clone());
        let mut maintenance = MaintenanceClient::new(channel.clone());
        let mut election = ElectionClient::new(channel);
        // Its headers would come with its first message.
        tokio::spawn(async move { election.observe(observed).await });
        opened.push(vec![
            Box::new(watcher.watch(watch).await.expect("a stream")) as Box<dyn Any + Send>,
            Box::new(leases.lease_keep_alive(renewals).await.expect("a stream")),
            Box::new(range.range_stream(all).await.expect("a stream")),
            Box::new(maintenance.snapshot(pb::SnapshotRequest {}).await.expect("a stream")),
        ]);
    }
    opened
}

/// The request that creates a watcher of a range from a revision on.
pub fn watch_from(key: &str, range_end: &str, start_revision: i64) -> pb::WatchRequest {
    let create = pb::WatchCreateRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        start_revision,
        ..Default::default()
    };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}
