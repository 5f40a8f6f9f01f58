//! The service `historypb.History`: who changed which keys, and when.

pub(crate) mod archive;
mod stored;
mod encrypted;
mod usage;
pub(crate) mod service;
mod turns;

use std::sync::Arc;

use self::archive::Archive;
use self::service::HistoryService;
use self::turns::Turns;
use crate::components::Components;
use crate::kv::KvReads;

/// Builds the service. It reads compacted history from `archive`.
pub(crate) fn service(
    member: &Components,
    reads: &KvReads,
    archive: Option<Arc<dyn Archive>>,
    root_only_archive: bool,
) -> Arc<HistoryService> {
    Arc::new(HistoryService {
        raft: member.raft.clone(),
        views: member.views.clone(),
        limits: member.limits.clone(),
        headers: member.headers.clone(),
        authorizer: member.authorizer.clone(),
        admission: member.admission.clone(),
        reader: reads.reader.clone(),
        archive,
        root_only_archive,
        turns: Turns::new(),
    })
}
