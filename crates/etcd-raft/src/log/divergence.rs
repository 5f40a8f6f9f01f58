//! Finds and purges a log that diverges from the state.

use etcd_storage::{Log, LogOperation};

use crate::log::records::{decode_entry, last_of, purge_operations, purged_of, write};
use crate::types::openraft_types::LogId;
use crate::{Error, Position};

/// Purges the whole log if it lacks the last applied entry. Must be called before the member starts.
///
/// Entries are applied once a quorum has synced them, and this member may not be in the quorum: after a power
/// failure its state may have entries that its log lacks. If they had replaced entries of a leader that lost its
/// term, then the log has those again, maybe with a higher index or term. They can never be committed, as the
/// applied entries are.
pub(crate) async fn purge_if_diverged(log: &Log, applied: Position) -> Result<(), Error> {
    let Some(log_id) = applied.log_id() else { return Ok(()) };
    if contains(log, log_id)? {
        return Ok(());
    }
    let last = Position::of(last_of(log)?);
    tracing::warn!(%last, %applied, "the raft log diverges from the state; purging it");
    let mut operations = vec![LogOperation::TruncateFrom(log.indexes().start)];
    operations.extend(purge_operations(log_id));
    write(log, operations).await
}

/// Whether an entry is in the log, or was purged from it.
fn contains(log: &Log, log_id: LogId) -> Result<bool, Error> {
    let indexes = log.indexes();
    if !indexes.contains(&log_id.index) {
        return Ok(purged_of(log)? >= Some(log_id));
    }
    let records = log.read(log_id.index..log_id.index + 1)?;
    Ok(decode_entry(records[0].clone())?.log_id == log_id)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bytes::Bytes;
    use etcd_storage::LogOptions;

    use super::*;
    use crate::log::records::encode_entry;
    use crate::types::openraft_types::{RaftEntry, RaftPayload};

    fn open(path: &Path) -> Log {
        Log::open(path, &LogOptions::default()).expect("a log")
    }

    async fn append(log: &Log, term: u64, indexes: std::ops::RangeInclusive<u64>) {
        let entries = indexes.map(|index| RaftEntry {
            log_id: Position { term, index }.log_id().expect("not the first position"),
            payload: RaftPayload::Blank,
        });
        let entries: Vec<_> = entries.collect();
        let records: Vec<Bytes> = entries.iter().map(encode_entry).collect();
        let append = LogOperation::Append { first_index: entries[0].log_id.index, records };
        write(log, vec![append]).await.expect("written");
    }

    #[tokio::test]
    async fn a_longer_log_without_the_last_applied_entry_is_purged() {
        let directory = tempfile::tempdir().expect("a directory");
        let applied = Position { term: 3, index: 93 };
        for _ in 0..2 {
            let log = open(directory.path());
            if log.indexes().is_empty() && last_of(&log).expect("readable").is_none() {
                append(&log, 1, 1..=90).await;
                append(&log, 2, 91..=95).await;
            }
            purge_if_diverged(&log, applied).await.expect("written");
            assert!(log.indexes().is_empty());
            assert_eq!(Position::of(last_of(&log).expect("readable")), applied);
        }
        let log = open(directory.path());
        append(&log, 3, 94..=96).await;
        purge_if_diverged(&log, applied).await.expect("nothing to do");
        assert_eq!(Position::of(last_of(&log).expect("readable")), Position { term: 3, index: 96 });
        assert_eq!(log.indexes().count(), 3);
    }

    /// Such as that of a leader whose entries no other member received.
    #[tokio::test]
    async fn a_shorter_log_of_a_later_term_is_purged() {
        let directory = tempfile::tempdir().expect("a directory");
        let log = open(directory.path());
        append(&log, 1, 1..=40).await;
        append(&log, 5, 41..=50).await;
        for applied in [Position { term: 4, index: 90 }, Position { term: 4, index: 45 }] {
            purge_if_diverged(&log, applied).await.expect("written");
            assert!(log.indexes().is_empty(), "{applied}");
        }
    }

    #[tokio::test]
    async fn a_log_with_the_last_applied_entry_stays() {
        let directory = tempfile::tempdir().expect("a directory");
        let log = open(directory.path());
        purge_if_diverged(&log, Position::default()).await.expect("nothing to do");
        append(&log, 1, 1..=10).await;
        for index in [0, 3, 10] {
            let term = u64::from(index > 0);
            purge_if_diverged(&log, Position { term, index }).await.expect("nothing to do");
            assert_eq!(log.indexes().count(), 10);
        }
    }
}
