//! The row of a snapshot that says which history it belongs to.

/// The cluster and the history of a snapshot. etcd ignores the row, and an import leaves it out.
#[derive(Debug, Clone, Copy)]
pub struct HistoryRow {
    /// The cluster id.
    pub cluster: u64,
    /// The [history id](etcd_raft::RaftInternals::history_id); zero if it is unknown.
    pub history: u64,
}

impl HistoryRow {
    /// Its key in the bucket `meta`.
    pub const KEY: &[u8] = b"historyId";

    /// Its value in a snapshot whose last entry has this index.
    pub fn encode(self, index: u64) -> Vec<u8> {
        [self.cluster, self.history, index].map(u64::to_be_bytes).concat()
    }

    /// `None` unless the value was written for this index. An etcd that was restored from the snapshot keeps the row in
    /// its own snapshots, which have another history.
    pub fn decode(value: &[u8], index: u64) -> Option<HistoryRow> {
        let ([cluster, history, written_for], []) = value.as_chunks() else { return None };
        (u64::from_be_bytes(*written_for) == index).then_some(HistoryRow {
            cluster: u64::from_be_bytes(*cluster),
            history: u64::from_be_bytes(*history),
        })
    }
}
