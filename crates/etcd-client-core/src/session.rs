//! A place in the queue of a lock or an election.
//!
//! As with etcd's client library, each contender writes `NAME/LEASE`, and the oldest key wins.

use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse,
    WatchCreateRequest,
};
use etcd_proto::mvccpb::event::EventType;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::Client;
use crate::error::Error;
use crate::keep_alive::KeepAlive;
use crate::key_range::prefix_request;
use crate::method::WATCH;
use crate::watcher::Watcher;

/// The TTL of a session's lease in etcd's client library.
pub const DEFAULT_TTL_SECONDS: i64 = 60;
/// The pause after a holder's watch of its own key has failed.
const REWATCH_PAUSE: Duration = Duration::from_secs(1);

/// A contender, with its lease.
pub struct Session {
    /// Its key in the queue.
    pub key: Bytes,
    /// Completes when the lease is lost.
    pub renewals: AbortOnDropHandle<()>,
    client: Client,
    prefix: Vec<u8>,
    lease: i64,
    ttl: Duration,
}

impl Session {
    /// Gets a lease, and keeps it alive.
    pub async fn start(client: &Client, name: &[u8], ttl_seconds: i64) -> Result<Session, Error> {
        let granted = client.call(LeaseGrantRequest { ttl: ttl_seconds, id: 0 }).await?;
        let (lease, ttl) = (granted.id, Duration::from_secs(granted.ttl.unsigned_abs()));
        let mut keep_alive = KeepAlive::new(client, lease, ttl);
        let renewals = tokio::spawn(async move { while keep_alive.next().await.is_ok() {} });
        let prefix = [name, b"/"].concat();
        let key = [&prefix, format!("{lease:x}").as_bytes()].concat().into();
        Ok(Session {
            key,
            renewals: AbortOnDropHandle::new(renewals),
            client: client.clone(),
            prefix,
            lease,
            ttl,
        })
    }

    /// Joins the queue, and waits until all older keys are gone. Returns the revision from which
    /// the key is known to be first, and a read of the key, which is empty if the lease is lost.
    pub async fn acquire(&self, value: Bytes) -> Result<(i64, RangeResponse), Error> {
        let put =
            PutRequest { key: self.key.clone(), value, lease: self.lease, ..PutRequest::default() };
        let mut revision =
            self.client.patient().call(put).await?.header.unwrap_or_default().revision;
        let predecessor =
            RangeRequest { max_create_revision: revision - 1, ..self.first(SortOrder::Descend) };
        let mut has_waited = false;
        loop {
            let mut older = self.client.call(predecessor.clone()).await?;
            let Some(kv) = older.kvs.pop() else { break };
            has_waited = true;
            await_deletion(&self.client, kv.key, older.header.unwrap_or_default().revision).await?;
        }
        let own = self
            .client
            .call(RangeRequest { key: self.key.clone(), ..RangeRequest::default() })
            .await?;
        if has_waited {
            revision = own.header.unwrap_or_default().revision;
        }
        Ok((revision, own))
    }

    /// Completes once the key, which existed at `revision`, is deleted, or its lease is lost.
    pub async fn lost(&mut self, revision: i64) {
        tokio::select! {
            _ = &mut self.renewals => {}
            () = deleted(&self.client, &self.key, revision) => {}
        }
    }

    /// A request for the oldest or the newest key in the queue.
    pub fn first(&self, order: SortOrder) -> RangeRequest {
        RangeRequest {
            sort_target: SortTarget::Create.into(),
            sort_order: order.into(),
            ..prefix_request(&self.prefix, 1)
        }
    }

    /// Leaves the queue, and returns whether the key was still in it. If the cluster stays unavailable, the key
    /// expires with its lease.
    pub async fn release(self) -> Result<bool, Error> {
        let client = self.client.within(self.ttl.max(self.client.config.command_timeout));
        let delete = DeleteRangeRequest { key: self.key, ..DeleteRangeRequest::default() };
        Ok(client.call(delete).await?.deleted > 0)
    }
}

/// Like [`await_deletion`], but goes on after errors, which say nothing about the key.
async fn deleted(client: &Client, key: &Bytes, mut revision: i64) {
    while await_deletion(client, key.clone(), revision).await.is_err() {
        sleep(REWATCH_PAUSE).await;
        // The revision may be compacted by now.
        match client.call(RangeRequest { key: key.clone(), ..RangeRequest::default() }).await {
            Ok(read) if read.kvs.is_empty() => return,
            Ok(read) => revision = read.header.unwrap_or_default().revision,
            Err(_) => {}
        }
    }
}

/// Waits until a key is deleted after `revision`.
async fn await_deletion(client: &Client, key: Bytes, revision: i64) -> Result<(), Error> {
    let request =
        WatchCreateRequest { key, start_revision: revision + 1, ..WatchCreateRequest::default() };
    let mut watcher = Watcher::create(client, WATCH, request).await?;
    while !watcher.changes().await?.events.iter().any(|event| event.r#type() == EventType::Delete) {
    }
    Ok(())
}
