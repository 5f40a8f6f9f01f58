//! The KV service.

pub(crate) mod request_checks;
pub(crate) mod txn_duplicate_keys;
pub(crate) mod command_check;
pub(crate) mod slow_read_log;
pub(crate) mod estimates;
mod response_bound;
pub(crate) mod range_encoder;
pub(crate) mod pager;
pub(crate) mod response_stream;
pub(crate) mod response_layout;
pub(crate) mod reader;
pub(crate) mod write_paging;
pub(crate) mod range_stream;
mod revision_samples;
pub(crate) mod auto_compaction;
pub(crate) mod compact;
pub(crate) mod put;
pub(crate) mod delete;
pub(crate) mod range;
mod txn_admission;
pub(crate) mod txn;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use self::compact::CompactHandler;
use self::delete::DeleteHandler;
use self::put::PutHandler;
use self::range::RangeHandler;
use self::range_stream::RangeStreamHandler;
use self::reader::RangeReader;
use self::txn::TxnHandler;
use self::write_paging::WritePaging;
use crate::components::Components;

/// What reads keys.
pub(crate) struct KvReads {
    pub(crate) reader: Arc<RangeReader>,
    pub(crate) ranges: Arc<RangeHandler>,
    pub(crate) range_streams: Arc<RangeStreamHandler>,
}

impl KvReads {
    pub(crate) fn new(member: &Components) -> KvReads {
        let reader = Arc::new(RangeReader {
            views: member.views.clone(),
            limits: member.limits.clone(),
            headers: member.headers.clone(),
            admission: member.admission.clone(),
        });
        let ranges = Arc::new(RangeHandler {
            pipeline: member.pipeline.clone(),
            raft: member.raft.clone(),
            views: member.views.clone(),
            metrics: member.metrics.clone(),
            authorizer: member.authorizer.clone(),
            reader: reader.clone(),
        });
        let range_streams = Arc::new(RangeStreamHandler {
            pipeline: member.pipeline.clone(),
            raft: member.raft.clone(),
            views: member.views.clone(),
            limits: member.limits.clone(),
            headers: member.headers.clone(),
            authorizer: member.authorizer.clone(),
            admission: member.admission.clone(),
            reader: reader.clone(),
        });
        KvReads { reader, ranges, range_streams }
    }
}

/// What may change keys.
pub(crate) struct KvWrites {
    pub(crate) puts: Arc<PutHandler>,
    pub(crate) deletes: Arc<DeleteHandler>,
    pub(crate) txns: Arc<TxnHandler>,
    pub(crate) compactions: Arc<CompactHandler>,
}

impl KvWrites {
    pub(crate) fn new(member: &Components, reads: &KvReads) -> KvWrites {
        let write_paging = Arc::new(WritePaging {
            views: member.views.clone(),
            authorizer: member.authorizer.clone(),
            admission: member.admission.clone(),
            reader: reads.reader.clone(),
        });
        let puts = Arc::new(PutHandler {
            pipeline: member.pipeline.clone(),
            headers: member.headers.clone(),
        });
        let deletes = Arc::new(DeleteHandler {
            pipeline: member.pipeline.clone(),
            views: member.views.clone(),
            headers: member.headers.clone(),
            reader: reads.reader.clone(),
            write_paging: write_paging.clone(),
        });
        let txns = Arc::new(TxnHandler {
            pipeline: member.pipeline.clone(),
            raft: member.raft.clone(),
            views: member.views.clone(),
            metrics: member.metrics.clone(),
            headers: member.headers.clone(),
            authorizer: member.authorizer.clone(),
            admission: member.admission.clone(),
            reader: reads.reader.clone(),
            write_paging,
        });
        let compactions = Arc::new(CompactHandler {
            views: member.views.clone(),
            limits: member.limits.clone(),
            headers: member.headers.clone(),
            authorizer: member.authorizer.clone(),
            writer: member.writer.clone(),
        });
        KvWrites { puts, deletes, txns, compactions }
    }
}
