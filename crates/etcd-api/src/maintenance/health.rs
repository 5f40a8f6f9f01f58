//! What this member tells clients about its state: whether it serves, and who leads.

use std::sync::Arc;

use etcd_proto::healthpb::health_check_response::ServingStatus;
use tokio::sync::watch;

/// The status during a defragmentation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defragmenting {
    /// The member reports `SERVING`, as a defragmentation blocks no requests.
    Serving,
    /// The member reports `NOT_SERVING`, so that clients use other members (feature gate
    /// `StopGRPCServiceOnDefrag`).
    NotServing,
}

/// The serving status of this member. Clones share it.
#[derive(Debug, Clone)]
pub struct Health {
    status: Arc<watch::Sender<ServingStatus>>,
    defragmenting: Defragmenting,
}

/// Sets the status of a defragmentation until it is dropped.
pub(crate) struct Defragmentation<'h>(&'h Health);

impl Health {
    /// Starts with the status `SERVING`: listeners accept no client before the member serves.
    pub fn new(defragmenting: Defragmenting) -> Health {
        let (status, _) = watch::channel(ServingStatus::Serving);
        Health { status: Arc::new(status), defragmenting }
    }

    pub(crate) fn begin_defragmentation(&self) -> Defragmentation<'_> {
        if self.defragmenting == Defragmenting::NotServing {
            self.set(ServingStatus::NotServing);
        }
        Defragmentation(self)
    }

    pub(crate) fn status(&self) -> ServingStatus {
        *self.status.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<ServingStatus> {
        self.status.subscribe()
    }

    fn set(&self, status: ServingStatus) {
        if self.status.send_replace(status) != status {
            tracing::info!(status = status.as_str_name(), "grpc service status changed");
        }
    }
}

impl Drop for Defragmentation<'_> {
    fn drop(&mut self) {
        self.0.set(ServingStatus::Serving);
    }
}
