//! Ends a call of Watch so that its client resumes where it should.
//!
//! `created` has the store's revision, as in etcd, unless the client's library is known to resume from there. Other
//! programs may do that too. If a call ended before their first event, they would skip all history that they asked for.

use std::mem::take;

use etcd_proto::etcdserverpb::WatchResponse;
use tonic::Status;

use super::{WatchCall, unreadable};

impl WatchCall {
    /// Sends more history of a call that is about to end, since a watcher has had none.
    pub(super) async fn serve_before_end(&mut self) -> Result<(), Status> {
        let next = self.stream.next_history(|id| self.unserved.contains_key(&id)).await;
        match next.map_err(unreadable)? {
            Some(notification) => self.respond(notification, self.service.headers.leader()).await?,
            // The history has nothing for the remaining watchers.
            None => self.unserved.clear(),
        }
        Ok(())
    }

    /// Ends a call that can send no further event. A watcher that has had none is told where it stands.
    pub(super) fn fail(&mut self, status: Status) {
        for (watch_id, start) in take(&mut self.unserved) {
            self.send(WatchResponse { watch_id, ..self.response(start - 1) });
        }
        self.end = Some(status);
    }
}
