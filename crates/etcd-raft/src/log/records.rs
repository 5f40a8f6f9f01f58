//! How entries, votes and positions are stored in the log.

use std::ops::Range;

use bytes::Bytes;
use etcd_proto::raftpb::{self, EntryType, MembershipRecord};
use etcd_storage::{Log, LogOperation};
use prost::Message as _;
use tokio::sync::oneshot;

use crate::types::openraft_types::{
    Commands, LogId, Membership as OpenraftMembership, RaftEntry, RaftPayload, Vote,
};
use crate::{Error, Membership, Position};

/// The most bytes of entries in a replication message, unless a single entry is larger.
pub(crate) const MESSAGE_BYTES: usize = 1 << 20;
/// The most entries that are read at once.
pub(crate) const READ_ENTRIES: u64 = 64;
pub(crate) const VOTE: &str = "vote";
/// A copy of the vote. If it is behind the vote, a server of format 1 or 2 has used the log since.
pub(crate) const VOTE_COPY: &str = "vote-copy";
const PURGED: &str = "purged";
pub(crate) const COMMITTED: &str = "committed";

pub(crate) fn path(log: &Log) -> std::path::Display<'_> {
    log.path().display()
}

/// Encodes an entry for the disk and for other members.
pub(crate) fn entry_to_wire(entry: &RaftEntry) -> raftpb::Entry {
    let position = Position::of(Some(entry.log_id));
    let (kind, data) = match &entry.payload {
        RaftPayload::Blank => (EntryType::EntryNormal, Bytes::new()),
        RaftPayload::Normal(Commands(data)) => (EntryType::EntryNormal, data.clone()),
        RaftPayload::Membership(membership) => {
            let record = Membership::from_openraft(position, membership).record();
            (EntryType::EntryConfChangeV2, Bytes::from(record.encode_to_vec()))
        }
    };
    raftpb::Entry { r#type: kind.into(), term: position.term, index: position.index, data }
}

/// Decodes an entry.
pub(crate) fn entry_from_wire(entry: raftpb::Entry) -> Result<RaftEntry, Error> {
    let position = Position { term: entry.term, index: entry.index };
    let damaged = |what: &str| Error::Damaged(format!("log entry {position}: {what}"));
    let payload = match EntryType::try_from(entry.r#type) {
        Ok(EntryType::EntryNormal) if entry.data.is_empty() => RaftPayload::Blank,
        Ok(EntryType::EntryNormal) => RaftPayload::Normal(Commands(entry.data)),
        Ok(EntryType::EntryConfChangeV2) => {
            let record = MembershipRecord::decode(entry.data)
                .map_err(|_| damaged("unreadable membership"))?;
            let membership = Membership::from_record(record);
            if !membership.members.is_empty() && membership.voters().next().is_none() {
                return Err(damaged("a membership without voters"));
            }
            let membership: OpenraftMembership = membership.to_openraft();
            RaftPayload::Membership(membership)
        }
        Ok(EntryType::EntryConfChange) | Err(_) => return Err(damaged("unknown kind")),
    };
    let log_id = position.log_id().ok_or_else(|| damaged("no index"))?;
    Ok(RaftEntry { log_id, payload })
}

/// The last purged entry of a log.
pub(crate) fn purged_of(log: &Log) -> Result<Option<LogId>, Error> {
    let Some(bytes) = log.mark(PURGED) else { return Ok(None) };
    let damaged = || Error::Damaged(format!("{}: unreadable mark {PURGED}", path(log)));
    Ok(Position::from_bytes(&bytes).ok_or_else(damaged)?.log_id())
}

/// The last entry of a log. It may be purged.
pub(crate) fn last_of(log: &Log) -> Result<Option<LogId>, Error> {
    let indexes = log.indexes();
    if indexes.is_empty() {
        return purged_of(log);
    }
    let records = log.read(indexes.end - 1..indexes.end)?;
    Ok(Some(decode_entry(records[0].clone())?.log_id))
}

/// The operations that purge a log up to this entry.
pub(crate) fn purge_operations(log_id: LogId) -> [LogOperation; 2] {
    let value = Bytes::copy_from_slice(&Position::of(Some(log_id)).to_bytes());
    [LogOperation::Mark { name: PURGED, value }, LogOperation::PurgeThrough(log_id.index)]
}

/// The operations that save the vote.
pub(crate) fn vote_operations(vote: &Vote) -> Vec<LogOperation> {
    let value = Bytes::from(encode_vote(vote));
    [VOTE, VOTE_COPY].map(|name| LogOperation::Mark { name, value: value.clone() }).into()
}

/// The operation that saves the last committed entry.
pub(crate) fn committed_operation(committed: Option<LogId>) -> LogOperation {
    let value = Bytes::copy_from_slice(&Position::of(committed).to_bytes());
    LogOperation::Mark { name: COMMITTED, value }
}

/// The operation that appends a membership.
pub(crate) fn membership_operation(membership: &Membership) -> LogOperation {
    let log_id = membership.position.log_id().expect("an entry has an index");
    let payload = RaftPayload::Membership(membership.to_openraft());
    let records = vec![encode_entry(&RaftEntry { log_id, payload })];
    LogOperation::Append { first_index: log_id.index, records }
}

/// Writes operations together, and waits until they are synced.
pub(crate) async fn write(log: &Log, operations: Vec<LogOperation>) -> Result<(), Error> {
    let (done, written) = oneshot::channel();
    // The caller may be gone.
    log.submit(operations, Some(Box::new(move |result| drop(done.send(result)))));
    Ok(written.await.map_err(|_| Error::Stopped("the raft log closed".to_owned()))??)
}

/// The last entry and the last membership of a log that is not in use.
pub(crate) struct LogEnd {
    pub(crate) last: LogId,
    pub(crate) membership: Option<Membership>,
}

impl LogEnd {
    /// `None` if the log never had an entry.
    pub(crate) fn read(log: &Log) -> Result<Option<LogEnd>, Error> {
        let mut last = purged_of(log)?;
        let mut membership = None;
        let Range { mut start, end } = log.indexes();
        while start < end {
            let next = end.min(start + READ_ENTRIES);
            for record in log.read_up_to(start..next, MESSAGE_BYTES)? {
                let entry = decode_entry(record)?;
                last = Some(entry.log_id);
                if let RaftPayload::Membership(found) = &entry.payload {
                    let position = Position::of(last);
                    membership = Some(Membership::from_openraft(position, found));
                }
                start += 1;
            }
        }
        Ok(last.map(|last| LogEnd { last, membership }))
    }
}

pub(crate) fn encode_entry(entry: &RaftEntry) -> Bytes {
    Bytes::from(entry_to_wire(entry).encode_to_vec())
}

pub(crate) fn decode_entry(record: Bytes) -> Result<RaftEntry, Error> {
    let entry = raftpb::Entry::decode(record)
        .map_err(|error| Error::Damaged(format!("unreadable log entry: {error}")))?;
    entry_from_wire(entry)
}

fn encode_vote(vote: &Vote) -> Vec<u8> {
    let mut bytes = vote.leader_id.term.to_be_bytes().to_vec();
    bytes.extend_from_slice(&vote.leader_id.voted_for.to_be_bytes());
    bytes.push(u8::from(vote.committed));
    bytes
}

pub(crate) fn decode_vote(bytes: &[u8]) -> Result<Vote, Error> {
    let damaged = || Error::Damaged("unreadable vote in the raft log".to_owned());
    let (numbers, committed) = bytes.split_at_checked(16).ok_or_else(damaged)?;
    // Two numbers, as in a position.
    let numbers = Position::from_bytes(numbers).ok_or_else(damaged)?;
    let mut vote = Vote::new(numbers.term, numbers.index);
    vote.committed = committed == [1];
    Ok(vote)
}
