//! One call of Observe: follows the leaders of an election and their values.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Kind};
use etcd_namespace::prefix_end;
use etcd_proto::mvccpb::KeyValue;
use etcd_proto::v3electionpb::LeaderResponse;
use etcd_watch::{Changed, Filter, Interest, Notification, WatchStream};
use tonic::Status;

use super::client::Client;
use super::requests::first_created;
use crate::Error;
use crate::call::caller::Caller;
use crate::watch::permit::WatchPermit;

/// Returns the current leader of an election, each change of its value, and then the next leader.
pub(crate) struct ElectionObserver {
    client: Arc<Client>,
    caller: Caller,
    /// `None` before the first check of the caller's rights.
    permit: Option<WatchPermit>,
    prefix: Bytes,
    /// Responses to send.
    responses: VecDeque<LeaderResponse>,
    /// Watches the leader's key; `None` if no leader is known.
    leader: Option<WatchStream>,
}

impl ElectionObserver {
    pub(crate) fn new(client: Arc<Client>, prefix: Bytes) -> ElectionObserver {
        let (caller, permit) = (client.caller(), None);
        ElectionObserver {
            client,
            caller,
            permit,
            prefix,
            responses: VecDeque::new(),
            leader: None,
        }
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// The next response. After a failure the stream ends without an error, as in etcd, unless the
    /// member stops.
    pub(crate) async fn next(&mut self) -> Result<Option<LeaderResponse>, Status> {
        loop {
            if let Some(response) = self.responses.pop_front() {
                return Ok(self.is_permitted().await.then_some(response));
            }
            if let Err(status) = self.wait_for_change().await {
                let is_draining = self.client.services.stopping.is_draining();
                return if is_draining { Err(status) } else { Ok(None) };
            }
        }
    }

    /// Whether the caller may read the keys of the election. The rights are checked at first, and
    /// again after changes of users or roles.
    async fn is_permitted(&mut self) -> bool {
        let is_permitted = self.check_rights().await;
        if let Some(permit) = &mut self.permit {
            permit.logged().await;
        }
        is_permitted
    }

    async fn check_rights(&mut self) -> bool {
        let services = &self.client.services;
        let end = prefix_end(&self.prefix);
        let Some(permit) = &mut self.permit else {
            let permit =
                self.permit.insert(WatchPermit::new(&services.authorizer, &services.limits));
            return permit
                .authorize(&services.authorizer, &self.caller, &self.prefix, &end)
                .await
                .is_ok();
        };
        if !permit.is_outdated(&services.authorizer) {
            return true;
        }
        permit.mark_checked(&services.authorizer);
        if permit.is_password_replaced(&services.authorizer) {
            return false;
        }
        let range = KeyRange::new(self.prefix.clone(), end);
        permit.reauthorize(&services.authorizer, &self.caller, &range).await.is_ok()
    }

    /// Waits for a change of the leader or its value, and adds the responses.
    async fn wait_for_change(&mut self) -> Result<(), Status> {
        if self.permit.is_none() && !self.is_permitted().await {
            return Err(Error::PermissionDenied.into());
        }
        let Some(stream) = &mut self.leader else { return self.find_leader().await };
        if let Notification::Changed(changed) = self.client.notified(stream).await? {
            self.respond(&changed);
        }
        Ok(())
    }

    /// Finds the current leader, or waits for the first candidate.
    async fn find_leader(&mut self) -> Result<(), Status> {
        let response = self.client.range(first_created(&self.prefix)).await?;
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        match response.kvs.into_iter().next() {
            Some(kv) => self.watch_leader(kv, revision),
            None => {
                let kv = self.wait_for_candidate(revision).await?;
                let revision = kv.mod_revision;
                self.watch_leader(kv, revision)
            }
        }
    }

    async fn wait_for_candidate(&mut self, revision: i64) -> Result<KeyValue, Status> {
        let range = KeyRange::new(self.prefix.clone(), prefix_end(&self.prefix));
        let filter = Filter { no_deletes: true, ..Filter::default() };
        let mut stream = self.client.watch(Interest { range, start_revision: revision, filter })?;
        loop {
            if let Notification::Changed(changed) = self.client.notified(&mut stream).await?
                && let Some(change) = changed.iter().next()
            {
                return Ok(change.kv.clone());
            }
        }
    }

    /// Adds a response with the leader at a revision, and watches its key from the next revision.
    fn watch_leader(&mut self, kv: KeyValue, revision: i64) -> Result<(), Status> {
        let range = KeyRange::new(kv.key.clone(), Bytes::new());
        let (start_revision, filter) = (revision + 1, Filter::default());
        self.leader = Some(self.client.watch(Interest { range, start_revision, filter })?);
        self.add_response(kv, revision);
        Ok(())
    }

    /// Adds a response for each new value, until the leader's key is deleted.
    fn respond(&mut self, changed: &Changed) {
        for change in changed.iter() {
            match change.kind {
                Kind::Put => self.add_response(change.kv.clone(), changed.revision),
                Kind::Tombstone => {
                    self.leader = None;
                    return;
                }
            }
        }
    }

    fn add_response(&mut self, kv: KeyValue, revision: i64) {
        let header = Some(self.client.services.headers.header(revision));
        self.responses.push_back(LeaderResponse { header, kv: Some(kv) });
    }
}
