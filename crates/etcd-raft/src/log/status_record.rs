//! The marks of the raft log that hold a member's status, its history, and the peers that it joins.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_membership::Member;
use etcd_storage::{Log, LogOperation};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::log::records::{VOTE, VOTE_COPY, last_of, path};
use crate::recovery::history::{History, Origin};
use crate::recovery::member_status::MemberStatus;
use crate::{Error, Position};

const STATUS: &str = "status";
const PEERS: &str = "peers";

/// Peer URLs by member.
pub(crate) type Addresses = BTreeMap<u64, Vec<String>>;

/// A member's status and history. They are written together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatusRecord {
    pub(crate) status: MemberStatus,
    pub(crate) history: History,
}

impl StatusRecord {
    pub(crate) fn new(status: MemberStatus, origin: Origin) -> StatusRecord {
        StatusRecord { status, history: History::of(origin) }
    }

    /// Reads the record, or infers it for a log that has none.
    pub(crate) fn load(log: &Log) -> Result<StatusRecord, Error> {
        let term = Position::of(last_of(log)?).term;
        let Some(mut record) = read::<StatusRecord>(log, STATUS)? else {
            return Ok(match term {
                0 => StatusRecord::new(MemberStatus::Joining, Origin::None),
                _ => StatusRecord::new(MemberStatus::Active, Origin::Unknown),
            });
        };
        // A server of format 1 or 2 has used the log since, and may have added members.
        record.history.is_mixed |= log.mark(VOTE) != log.mark(VOTE_COPY);
        // The first entry of a new cluster has term 0, and a restored state term 1.
        let (origin, first_term) = match record.history.origin {
            Origin::None => (Origin::Bootstrap, 0),
            origin => (origin, 1),
        };
        if record.status != MemberStatus::Joining || term <= first_term {
            return Ok(record);
        }
        // The member crashed as it began to lead, or a server of format 1 or 2 has used the log since.
        let history = History { origin, ..record.history };
        Ok(StatusRecord { status: MemberStatus::Active, history })
    }

    pub(crate) fn save(&self) -> LogOperation {
        LogOperation::Mark { name: STATUS, value: encode(self) }
    }
}

/// The operations that prepare the new log of a member that has lost its data. The member then asks `members` what
/// it may have forgotten, and neither votes nor acknowledges before it knows.
pub fn mark_rejoining(members: &[Member]) -> Vec<LogOperation> {
    let record = StatusRecord::new(MemberStatus::Rejoining { witness: None }, Origin::None);
    vec![record.save(), mark_joining(members)]
}

/// The operation that prepares the new log of a member that was added to a cluster. The member then dials `members`,
/// and so gets the log even if they cannot dial it.
pub fn mark_joining(members: &[Member]) -> LogOperation {
    let addresses = members.iter().map(|member| (member.id.0, member.peer_urls.clone()));
    LogOperation::Mark { name: PEERS, value: encode(&addresses.collect::<Addresses>()) }
}

/// The operation that makes an imported log part of etcd's history. [`mark_restored`] then has no effect.
pub fn mark_imported() -> LogOperation {
    StatusRecord::new(MemberStatus::Active, Origin::Unknown).save()
}

/// The operations that begin a new history in the log of a member that was restored from a snapshot; none if the
/// member has run since. `revision` identifies the snapshot: members form a cluster only if it is the same.
pub fn mark_restored(log: &Log, revision: u64) -> Vec<LogOperation> {
    let record = StatusRecord::new(MemberStatus::Joining, Origin::Restore(revision));
    let is_unused = log.mark(STATUS).is_none() && log.indexes().is_empty();
    is_unused.then(|| record.save()).into_iter().collect()
}

/// Whether the member has lost data, and may still lack entries that it had acknowledged.
///
/// # Errors
/// `Damaged` if its status is unreadable.
pub fn is_recovering(log: &Log) -> Result<bool, Error> {
    let status = StatusRecord::load(log)?.status;
    Ok(matches!(status, MemberStatus::Rejoining { .. } | MemberStatus::CatchingUp { .. }))
}

/// As [`RaftInternals::history_id`](crate::RaftInternals::history_id) for a member that does not run. `None` if it has taken part in no
/// history yet.
///
/// # Errors
/// `Damaged` if its status is unreadable.
pub fn history_id(log: &Log) -> Result<Option<u64>, Error> {
    let StatusRecord { status, history } = StatusRecord::load(log)?;
    Ok((status != MemberStatus::Joining && history.origin != Origin::None)
        .then(|| history.digest()))
}

pub(crate) fn load_addresses(log: &Log) -> Result<Addresses, Error> {
    Ok(read(log, PEERS)?.unwrap_or_default())
}

/// Encodes a record for the log or for another member.
pub(crate) fn encode(record: &impl Serialize) -> Bytes {
    serde_json::to_vec(record).expect("numbers, strings and maps of them are JSON").into()
}

fn read<T: DeserializeOwned>(log: &Log, name: &str) -> Result<Option<T>, Error> {
    let decoded = log.mark(name).map(|bytes| serde_json::from_slice(&bytes)).transpose();
    decoded.map_err(|_| Error::Damaged(format!("{}: unreadable mark {name}", path(log))))
}
