//! Records all watch events of a prefix, resuming on another member when one fails.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::event::EventType;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio_stream::StreamExt as _;
use tonic::transport::Endpoint;

/// After this timeout the watch moves to the next member.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The HTTP/2 keep-alive interval. The server allows at most one ping every five seconds.
const PING_INTERVAL: Duration = Duration::from_secs(6);

/// The recorded events. Clones share them.
#[derive(Clone, Default)]
pub struct WatchRecorder {
    events: Arc<Mutex<Vec<RecordedEvent>>>,
}

/// One event.
#[derive(Debug, Clone)]
pub struct RecordedEvent {
    /// The key.
    pub key: String,
    /// Whether the event is a delete.
    pub is_delete: bool,
    /// The lease of a put, or zero.
    pub lease: i64,
    /// The revision of the event.
    pub revision: i64,
    /// When the event was received.
    pub at: Instant,
}

impl WatchRecorder {
    /// Watches a prefix, cycling through the members. Runs until its runtime stops or a server
    /// cancels the watch, in which case it returns the reason.
    pub async fn watch(self, urls: Vec<String>, prefix: &'static str) -> String {
        for url in urls.iter().cycle() {
            // When a member fails, the next one resumes after the last event.
            if let Some(error) = self.watch_one_member(url, prefix).await {
                return error;
            }
        }
        "no member URLs were given".to_owned()
    }

    /// All events so far.
    pub fn events(&self) -> Vec<RecordedEvent> {
        self.lock().clone()
    }

    /// The newest revision that was seen.
    pub fn revision(&self) -> i64 {
        self.lock().last().map_or(0, |event| event.revision)
    }

    /// The number of delete events.
    pub fn deletes(&self) -> usize {
        self.lock().iter().filter(|event| event.is_delete).count()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<RecordedEvent>> {
        self.events.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Watches until the stream breaks. Returns an error message if the server cancels the watch.
    async fn watch_one_member(&self, url: &str, prefix: &'static str) -> Option<String> {
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        let endpoint =
            endpoint.http2_keep_alive_interval(PING_INTERVAL).keep_alive_timeout(TIMEOUT);
        let channel = tokio::time::timeout(TIMEOUT, endpoint.connect()).await.ok()?.ok()?;
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        let create = pb::WatchCreateRequest {
            key: prefix.into(),
            range_end: prefix_end(prefix).into(),
            start_revision: self.revision() + 1,
            ..pb::WatchCreateRequest::default()
        };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = tokio_stream::once(request).chain(tokio_stream::pending());
        let responses = tokio::time::timeout(TIMEOUT, client.watch(requests)).await.ok()?;
        let mut responses = responses.ok()?.into_inner();
        while let Ok(Some(response)) = responses.message().await {
            if response.canceled {
                return Some(format!("the watch was cancelled: {}", response.cancel_reason));
            }
            self.record(response.events);
        }
        None
    }

    fn record(&self, events: Vec<etcd_proto::mvccpb::Event>) {
        let at = Instant::now();
        let mut seen = self.lock();
        for event in events {
            let is_delete = event.r#type() == EventType::Delete;
            let kv = event.kv.unwrap_or_default();
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            seen.push(RecordedEvent {
                key,
                is_delete,
                lease: kv.lease,
                revision: kv.mod_revision,
                at,
            });
        }
    }
}

/// The end of the range of all keys with an ASCII prefix; of all keys if there is none.
fn prefix_end(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    match end.last_mut() {
        Some(last) => *last += 1,
        None => end.push(0),
    }
    end
}
