//! A blocking call of Watch on a connection of its own, which is read only on demand.

use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use etcd_tests::Member;
use etcd_tests::wait::PATIENCE;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status};

pub(crate) struct WatchStream {
    requests: UnboundedSender<WatchRequest>,
    responses: BoxStream<'static, Result<WatchResponse, Status>>,
    runtime: Runtime,
}

impl WatchStream {
    pub(crate) fn open(server: &Member, metadata: &[(&'static str, &str)]) -> WatchStream {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let (requests, receiver) = unbounded_channel();
        let mut request = Request::new(UnboundedReceiverStream::new(receiver));
        for (name, value) in metadata {
            request.metadata_mut().insert(*name, value.parse().expect("ASCII"));
        }
        let endpoint = Endpoint::from_shared(server.client_url.clone()).expect("a URL");
        let client = WatchClient::new(runtime.block_on(endpoint.connect()).expect("a connection"));
        // The headers come with the first response.
        let call = async move { client.max_decoding_message_size(usize::MAX).watch(request).await };
        let responses = call.map_ok(Response::into_inner).try_flatten_stream().boxed();
        WatchStream { requests, responses, runtime }
    }

    pub(crate) fn send(&self, request: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(request) }).expect("an open call");
    }

    /// Asks for a watcher.
    pub(crate) fn ask(&self, key: &str, start_revision: i64) {
        let key = key.to_owned().into();
        let request = WatchCreateRequest { key, start_revision, ..Default::default() };
        self.send(RequestUnion::CreateRequest(request));
    }

    /// Asks for a watcher, and returns the next response.
    pub(crate) fn create(&mut self, key: &str, start_revision: i64) -> WatchResponse {
        self.ask(key, start_revision);
        self.next().expect("a response")
    }

    pub(crate) fn next(&mut self) -> Result<WatchResponse, Status> {
        let response = async { tokio::time::timeout(PATIENCE, self.responses.try_next()).await };
        Ok(self.runtime.block_on(response).expect("a response in time")?.expect("an open call"))
    }

    /// The revisions of the events up to the first one that reaches `last`.
    pub(crate) fn revisions_until(&mut self, last: i64) -> Vec<i64> {
        let mut seen = Vec::new();
        while seen.last() < Some(&last) {
            let response = self.next().expect("events");
            assert!(!response.canceled, "{response:?}");
            seen.extend(revisions(&response));
        }
        seen
    }
}

pub(crate) fn revisions(response: &WatchResponse) -> Vec<i64> {
    response.events.iter().flat_map(|event| &event.kv).map(|kv| kv.mod_revision).collect()
}
