//! A watcher that resumes at the next revision when its stream breaks.

use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use tonic::Code;

use crate::client::{Client, RETRY_PAUSE, TOKEN_ERRORS};
use crate::error::{COMPACTED, Error};
use crate::method::Method;
use crate::stream::Stream;

/// One watch, which resumes when its stream breaks.
pub struct Watcher {
    client: Client,
    method: Method,
    /// The request's start revision is the first one that has not been delivered.
    request: WatchCreateRequest,
    stream: Option<Stream>,
}

impl Watcher {
    /// Returns when the server has created the watcher.
    pub async fn create(
        client: &Client,
        method: Method,
        request: WatchCreateRequest,
    ) -> Result<Watcher, Error> {
        let mut watcher = Watcher { client: client.clone(), method, request, stream: None };
        watcher.resume().await?;
        Ok(watcher)
    }

    /// The next response. One that is canceled is the last. It is cancel safe.
    pub async fn next(&mut self) -> Result<WatchResponse, Error> {
        loop {
            let Some(stream) = &mut self.stream else {
                self.resume().await?;
                continue;
            };
            match stream.receive::<WatchResponse>().await {
                Ok(response) => {
                    let last = response.events.last().and_then(|event| event.kv.as_ref());
                    let seen = last
                        .map_or(response.header.unwrap_or_default().revision, |kv| kv.mod_revision);
                    self.request.start_revision = self.request.start_revision.max(seen + 1);
                    return Ok(response);
                }
                Err(error) if is_temporary(&error) => {
                    self.stream = None;
                    self.client.balancer.rotate();
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Like `next`, but a cancellation is an error.
    pub async fn changes(&mut self) -> Result<WatchResponse, Error> {
        match self.next().await? {
            response if response.compact_revision != 0 => Err(Error::Other(COMPACTED.to_owned())),
            response if response.canceled => {
                Err(Error::Other(format!("watch was canceled ({})", response.cancel_reason)))
            }
            response => Ok(response),
        }
    }

    /// Asks the member for the revision up to which it has sent all events.
    pub fn request_progress(&self) {
        if let Some(stream) = &self.stream {
            stream.send(&WatchRequest {
                request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})),
            });
        }
    }

    async fn resume(&mut self) -> Result<(), Error> {
        match self.open().await {
            // The server reports an expired token in a response, not as a status.
            Err(Error::Other(reason)) if TOKEN_ERRORS.iter().any(|text| reason.ends_with(text)) => {
                self.client.authenticate().await?;
                self.open().await
            }
            outcome => outcome,
        }
    }

    async fn open(&mut self) -> Result<(), Error> {
        let request =
            WatchRequest { request_union: Some(RequestUnion::CreateRequest(self.request.clone())) };
        let mut stream = self.client.open(self.method, &request).await?;
        let created: WatchResponse = stream.receive().await?;
        if created.canceled {
            return Err(Error::Other(created.cancel_reason));
        }
        if self.request.start_revision == 0 {
            self.request.start_revision = created.header.unwrap_or_default().revision + 1;
        }
        self.stream = Some(stream);
        Ok(())
    }
}

fn is_temporary(error: &Error) -> bool {
    (error.is_unavailable() && !error.is("no leader"))
        || matches!(error, Error::Status(Code::Internal, _))
}
