//! The requests of a caller, made inside the member, like those of etcd's `v3client`.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_apply::Views;
use etcd_grpc::deadline::Deadline;
use etcd_mvcc::KeyRange;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, RangeRequest, RangeResponse,
    TxnRequest, TxnResponse,
};
use etcd_watch::{Filter, Interest, Notification, WatchStream};
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Request, Status};

use super::requests::last_created;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::response_header::ResponseHeaders;
use crate::concurrency::key_guard::KeyCleaner;
use crate::concurrency::peer_service::WaitingKeysService;
use crate::kv::delete::DeleteHandler;
use crate::kv::range::RangeHandler;
use crate::kv::response_stream::ReadResponse;
use crate::kv::txn::TxnHandler;
use crate::lease::service::LeaseService;
use crate::proposal::proposer::Proposer;
use crate::{Error, Limits, Stopping};

/// The time to live of a lease that is granted for a caller without one, in seconds (etcd: a
/// minute).
const SESSION_TTL_SECONDS: i64 = 60;

/// How long a member waits for the result of a write after its caller has gone. Later the lease of
/// the key has expired, unless the client still renews it and wants the key.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// The services that locks and elections are built on.
pub(crate) struct LocalServices {
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) stopping: Stopping,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) proposer: Arc<Proposer>,
    pub(super) deletes: Arc<DeleteHandler>,
    pub(super) ranges: Arc<RangeHandler>,
    pub(super) txns: Arc<TxnHandler>,
    pub(super) lease_service: Arc<LeaseService>,
    pub(super) waiting_keys: Arc<WaitingKeysService>,
    pub(super) key_cleaner: Arc<KeyCleaner>,
    /// Has [`WRITE_TIMEOUT`] as its time limit.
    pub(super) patient_txns: Arc<TxnHandler>,
}

/// Makes requests with the credentials of a caller.
pub(crate) struct Client {
    pub(crate) services: Arc<LocalServices>,

    /// The caller's deadline for all requests together, if it has set one.
    deadline: Option<Instant>,
    metadata: MetadataMap,
    extensions: Extensions,
}

impl Client {
    /// Splits a request into a client for its caller and its message.
    pub(crate) fn for_caller<T>(
        services: &Arc<LocalServices>,
        request: Request<T>,
    ) -> (Arc<Client>, T) {
        let (mut metadata, extensions, message) = request.into_parts();
        let deadline = Deadline::take_client_deadline(&mut metadata);

        (Arc::new(Client { services: services.clone(), deadline, metadata, extensions }), message)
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
        Caller::split(self.request(())).0.with_real_keys()
    }

    /// The lease of the caller's session: the given one, which is not checked, or for zero a new
    /// one, which the caller has to keep alive.
    pub(crate) fn session_lease(&self, lease: i64) -> BoxFuture<'_, Result<i64, Status>> {
        Box::pin(async move {
            if lease != 0 {
                return Ok(lease);
            }
            let request = LeaseGrantRequest { ttl: SESSION_TTL_SECONDS, id: 0 };
            let granted = self
                .services
                .lease_service
                .lease_grant(self.request(request))
                .await
                .map_err(without_code)?;
            Ok(granted.into_inner().id)
        })
    }

    pub(crate) fn range(
        &self,
        request: RangeRequest,
    ) -> BoxFuture<'_, Result<RangeResponse, Status>> {
        Box::pin(async move {
            match self
                .services
                .ranges
                .execute_range(&self.caller(), &request)
                .await
                .map_err(without_code)?
            {
                ReadResponse::Short(response) => Ok(response.decode()?),
                ReadResponse::Long(response) => response.decode().await.map_err(without_code),
            }
        })
    }

    pub(crate) fn delete(&self, key: Bytes) -> BoxFuture<'_, Result<DeleteRangeResponse, Status>> {
        Box::pin(async move {
            let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
            match self
                .services
                .deletes
                .execute_delete(&self.caller(), request)
                .await
                .map_err(without_code)?
            {
                ReadResponse::Short(response) => Ok(response.into_inner()),
                ReadResponse::Long(response) => response.decode().await.map_err(without_code),
            }
        })
    }

    pub(crate) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        self.execute(&self.services.txns, request).await
    }

    /// Like [`Client::txn`], but waits for up to [`WRITE_TIMEOUT`].
    pub(crate) async fn patient_txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        self.execute(&self.services.patient_txns, request).await
    }

    fn execute<'a>(
        &'a self,
        txns: &'a Arc<TxnHandler>,
        request: TxnRequest,
    ) -> BoxFuture<'a, Result<TxnResponse, Status>> {
        Box::pin(async move {
            match txns
                .execute_txn(&self.caller(), Deep::new(request))
                .await
                .map_err(without_code)?
            {
                ReadResponse::Short(response) => Ok(response.into_inner().into_inner()),
                ReadResponse::Long(response) => response.decode().await.map_err(without_code),
            }
        })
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
        let mut stream = self.services.views.hub.stream();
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
            () = self.services.stopping.draining() => Err(Error::Stopped.into()),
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
