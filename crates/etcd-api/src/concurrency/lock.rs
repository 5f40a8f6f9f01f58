//! The Lock service: one owner of a name at a time. The others wait in the order of their calls.

use std::sync::Arc;

use etcd_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::{Request, Response, Status};

use crate::concurrency::client::{Client, LocalServices};
use crate::concurrency::queue::{Contender, WaitOutcome};

/// The error if the waiting key was deleted, for example because its lease expired.
const SESSION_EXPIRED: &str = "mutex: session is expired";

/// Serves Lock.
pub(crate) struct LockService {
    pub(super) services: Arc<LocalServices>,
}

impl LockService {
    pub(crate) async fn lock(
        &self,
        request: Request<LockRequest>,
    ) -> Result<Response<LockResponse>, Status> {
        let (client, LockRequest { name, lease }) = Client::for_caller(&self.services, request);
        let response = client.within_deadline(lock(&client, &name, lease)).await?;
        Ok(Response::new(response))
    }

    pub(crate) async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let (client, UnlockRequest { key }) = Client::for_caller(&self.services, request);
        let response = client.within_deadline(client.delete(key)).await?;
        Ok(Response::new(UnlockResponse { header: response.header }))
    }
}

/// Waits for the lock. If the future is dropped earlier, the caller's key is deleted.
async fn lock(client: &Arc<Client>, name: &[u8], lease: i64) -> Result<LockResponse, Status> {
    let contender = Contender::for_lock(name, client.session_lease(lease).await?);
    let key = contender.key.clone();
    loop {
        let queued = client.enqueue(&contender).await?;
        if queued.is_first {
            queued.guard.keep();
            return Ok(LockResponse { header: queued.header, key });
        }
        match client.wait_for_turn(&contender, &queued).await? {
            WaitOutcome::First(header) => {
                queued.guard.keep();
                return Ok(LockResponse { header, key });
            }
            WaitOutcome::Rewritten => {}
            WaitOutcome::Deleted => return Err(Status::unknown(SESSION_EXPIRED)),
        }
    }
}
