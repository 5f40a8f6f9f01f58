//! The Watch service.

pub(crate) mod encoder;
pub(crate) mod frames;
pub(crate) mod paged_events;
pub(crate) mod permit;
pub(crate) mod stream;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use self::stream::WatchService;
use crate::components::Components;

/// Builds the service.
pub(crate) fn service(member: &Components) -> Arc<WatchService> {
    Arc::new(WatchService {
        raft: member.raft.clone(),
        views: member.views.clone(),
        limits: member.limits.clone(),
        metrics: member.metrics.clone(),
        stopping: member.stopping.clone(),
        headers: member.headers.clone(),
        authorizer: member.authorizer.clone(),
        admission: member.admission.clone(),
    })
}
