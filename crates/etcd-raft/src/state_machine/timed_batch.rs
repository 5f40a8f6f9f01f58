//! The commands of a log entry, with the time at which the leader appended them.

use etcd_proto::raftpb::Proposal;

/// A `raftpb.ProposalBatch` with one more field. Earlier releases skip it, and replicate it unchanged.
#[derive(prost::Message)]
pub(crate) struct TimedBatch {
    #[prost(message, repeated, tag = "1")]
    pub(crate) proposals: Vec<Proposal>,
    /// Unix time; zero for none.
    #[prost(int64, tag = "2")]
    pub(crate) time_micros: i64,
}
