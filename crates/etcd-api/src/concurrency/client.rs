//! The requests of a caller, made inside the member, like those of etcd's `v3client`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_mvcc::KeyRange;
use etcd_proto::etcdserverpb::kv_server::Kv as _;
use etcd_proto::etcdserverpb::lease_server::Lease as _;
use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, RangeRequest, RangeResponse,
    TxnRequest, TxnResponse,
};
use etcd_watch::{Filter, Interest, Notification, WatchStream};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Request, Status};

use super::requests::last_created;
use crate::call::caller::Caller;
use crate::grpc::deadline::Deadline;
use crate::kv::service::KvService;
use crate::lease::service::LeaseService;
use crate::{Api, Error};

/// The time to live of a lease that is granted for a caller without one, in seconds (etcd: a
/// minute).
const SESSION_TTL_SECONDS: i64 = 60;

/// Makes requests with the credentials of a caller.
pub(crate) struct Client {
    pub(crate) api: Arc<Api>,
    kv: KvService,
    /// The caller's deadline for all requests together, if it has set one.
    deadline: Option<Instant>,
    metadata: MetadataMap,
    extensions: Extensions,
}

impl Client {
    /// Splits a request into a client for its caller and its message.
    pub(crate) fn for_caller<T>(api: &Arc<Api>, request: Request<T>) -> (Arc<Client>, T) {
        let (mut metadata, extensions, message) = request.into_parts();
        let deadline = Deadline::take_client_deadline(&mut metadata);
        let kv = KvService::new(api.clone());
        (Arc::new(Client { api: api.clone(), kv, deadline, metadata, extensions }), message)
    }

    /// The same client without the caller's deadline, and with this limit for each request instead
    /// of the member's.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Client {
        let mut api = Api::clone(&self.api);
        api.limits.request_timeout = timeout;
        let api = Arc::new(api);
        let kv = KvService::new(api.clone());
        let (metadata, extensions) = (self.metadata.clone(), self.extensions.clone());
        Client { api, kv, deadline: None, metadata, extensions }
    }

    /// Completes with `work`, or fails at the caller's deadline.
    pub(crate) async fn within_deadline<T>(
        &self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let Some(deadline) = self.deadline else { return work.await };
        let done = tokio::time::timeout_at(deadline, work).await;
        done.unwrap_or_else(|_| Err(Error::DeadlineExceeded.into()))
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.metadata.clone(), self.extensions.clone(), message)
    }

    pub(crate) fn caller(&self) -> Caller {
        Caller::split(self.request(())).0
    }

    /// The lease of the caller's session: the given one, which is not checked, or for zero a new
    /// one, which the caller has to keep alive.
    pub(crate) async fn session_lease(&self, lease: i64) -> Result<i64, Status> {
        if lease != 0 {
            return Ok(lease);
        }
        let request = LeaseGrantRequest { ttl: SESSION_TTL_SECONDS, id: 0 };
        let service = LeaseService::new(self.api.clone());
        let granted = service.lease_grant(self.request(request)).await.map_err(without_code)?;
        Ok(granted.into_inner().id)
    }

    pub(crate) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let response = self.kv.range(self.request(request)).await.map_err(without_code)?;
        Ok(response.into_inner())
    }

    pub(crate) async fn delete(&self, key: Bytes) -> Result<DeleteRangeResponse, Status> {
        let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
        let response = self.kv.delete_range(self.request(request)).await.map_err(without_code)?;
        Ok(response.into_inner())
    }

    pub(crate) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        let response = self.kv.txn(self.request(request)).await.map_err(without_code)?;
        Ok(response.into_inner())
    }

    /// Waits until all keys with this prefix that were created up to a revision are deleted. It
    /// watches only the newest of them at a time, so that each delete wakes one caller, like etcd's
    /// `waitDeletes`.
    pub(crate) async fn wait_for_deletes(
        &self,
        prefix: &Bytes,
        max_create_revision: i64,
    ) -> Result<(), Status> {
        loop {
            let response = self.range(last_created(prefix, max_create_revision)).await?;
            let Some(newest) = response.kvs.into_iter().next() else { return Ok(()) };
            let start_revision = response.header.unwrap_or_default().revision;
            let filter = Filter { no_puts: true, ..Filter::default() };
            let range = KeyRange::new(newest.key, Bytes::new());
            let mut stream = self.watch(Interest { range, start_revision, filter })?;
            while !matches!(self.notified(&mut stream).await?, Notification::Changed(_)) {}
        }
    }

    /// Watches keys on this member, which has applied the start revision.
    pub(crate) fn watch(&self, interest: Interest) -> Result<WatchStream, Status> {
        let mut stream = self.api.views.hub.stream();
        stream.watch(0, interest).map_err(|error| Status::unknown(error.to_string()))?;
        Ok(stream)
    }

    /// Waits for the next notification of a watch.
    ///
    /// # Errors
    /// The start revision is compacted, or the member stops.
    pub(crate) async fn notified(&self, stream: &mut WatchStream) -> Result<Notification, Status> {
        tokio::select! {
            next = stream.next() => match next {
                Ok(Notification::Compacted { .. }) => Err(without_code(Error::Compacted.into())),
                Ok(notification) => Ok(notification),
                Err(error) => Err(Error::other(error).into()),
            },
            () = self.api.stopping.stopped() => Err(Error::Stopped.into()),
        }
    }
}

/// Replaces the code of an error by `Unknown`, as etcd's services Lock and Election do: they get
/// errors from a client, which keeps only their texts.
pub(crate) fn without_code(status: Status) -> Status {
    match status.code() {
        Code::DeadlineExceeded | Code::Cancelled => status,
        _ => Status::unknown(status.message()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_lose_their_code_except_deadline_and_cancellation() {
        let converted = |error: Error| without_code(error.into());
        let not_found = converted(Error::LeaseNotFound);
        assert_eq!(not_found.code(), Code::Unknown);
        assert_eq!(not_found.message(), "etcdserver: requested lease not found");
        assert_eq!(converted(Error::DeadlineExceeded).code(), Code::DeadlineExceeded);
        assert_eq!(converted(Error::ContextCanceled).code(), Code::Cancelled);
    }
}
