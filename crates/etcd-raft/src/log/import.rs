//! Fills a new raft log with the entries of another server's log.

use bytes::Bytes;
use etcd_proto::raftpb::{self, ProposalBatch};
use etcd_storage::{Log, LogOperation};
use prost::Message as _;

use crate::log::records::{committed_operation, encode_entry, purge_operations, vote_operations};
use crate::types::openraft_types::{Commands, LogId, RaftEntry, RaftPayload, Vote};
use crate::{Entry, Error, HardState, Identity, Payload, Position};

/// Entries are written and synced in batches of this many bytes.
const WRITE_BYTES: usize = 4 << 20;

/// Fills the log of a member that has never run. Blocks on the disk.
///
/// A crash leaves an incomplete log. So callers must import into a temporary directory, and move it at the end.
#[derive(Debug)]
pub struct LogImport<'l> {
    log: &'l Log,
    /// The last entry appended, or the position before the first.
    last: Position,
    /// Invariant: consecutive entries, the last of which is `last`.
    records: Vec<Bytes>,
    bytes: usize,
}

impl<'l> LogImport<'l> {
    /// Begins a log whose first entry follows `position`.
    ///
    /// # Errors
    /// The log cannot be written, or is not empty.
    pub fn begin(
        log: &'l Log,
        identity: Identity,
        position: Position,
    ) -> Result<LogImport<'l>, Error> {
        if !log.indexes().is_empty() || Identity::load(log)?.is_some() {
            return Err(Error::Damaged(format!("{}: the log is in use", log.path().display())));
        }
        let mut operations = vec![identity.save()];
        operations.extend(position.log_id().into_iter().flat_map(purge_operations));
        log.write(operations)?;
        Ok(LogImport { log, last: position, records: Vec::new(), bytes: 0 })
    }

    /// Appends the next entry.
    ///
    /// # Errors
    /// The log cannot be written, or the entry does not follow the last one.
    pub fn append(&mut self, entry: Entry) -> Result<(), Error> {
        let Entry { position, payload } = entry;
        let log_id = position.log_id().filter(|_| position.index == self.last.index + 1);
        let gap = || Error::Damaged(format!("entry {position} does not follow {}", self.last));
        let record =
            encode_entry(&RaftEntry { log_id: log_id.ok_or_else(gap)?, payload: payload.into() });
        self.bytes += record.len();
        self.records.push(record);
        self.last = position;
        if self.bytes >= WRITE_BYTES { self.write() } else { Ok(()) }
    }

    /// Writes the remaining entries and the hard state.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn finish(mut self, state: HardState) -> Result<(), Error> {
        self.write()?;
        let HardState { term, vote, commit } = state;
        let commit: Option<LogId> = commit.min(self.last).log_id();
        let mut operations = vote_operations(&Vote::new(term, vote.0));
        operations.push(committed_operation(commit));
        Ok(self.log.write(operations)?)
    }

    fn write(&mut self) -> Result<(), Error> {
        let records = std::mem::take(&mut self.records);
        self.bytes = 0;
        let count = records.len() as u64;
        if count == 0 {
            return Ok(());
        }
        // Openraft's indexes start at 0.
        let first_index = self.last.index - count;
        Ok(self.log.write(vec![LogOperation::Append { first_index, records }])?)
    }
}

impl From<Payload> for RaftPayload {
    fn from(payload: Payload) -> RaftPayload {
        match payload {
            Payload::Blank => RaftPayload::Blank,
            Payload::Membership(membership) => RaftPayload::Membership(membership.to_openraft()),
            Payload::Commands(proposals) => {
                let proposal = |proposal: crate::Proposal| raftpb::Proposal {
                    id: proposal.id,
                    command: proposal.command,
                };
                let proposals = proposals.into_iter().map(proposal).collect();
                let batch = ProposalBatch { proposals, time_micros: 0 };
                RaftPayload::Normal(Commands(Bytes::from(batch.encode_to_vec())))
            }
        }
    }
}
