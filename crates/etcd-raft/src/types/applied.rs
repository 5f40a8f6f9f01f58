//! The position up to which the state has applied the log.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use etcd_membership::MemberId;
use etcd_proto::raftpb::MembershipRecord;
use etcd_storage::{Batch, Storage, StorageInternals, Table, View};
use prost::Message as _;

use crate::{Entry, Error, Membership, Payload, Position};

const POSITION: &[u8] = b"applied";
const MEMBERSHIP: &[u8] = b"membership";
/// The ids of the removed members, in eight bytes each. It may be missing.
const REMOVED: &[u8] = b"removed";

/// The last applied position, and the membership there. It is written in one batch with the changes of the entries up
/// to it, so it always fits the state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Applied {
    /// The last applied entry.
    pub position: Position,
    /// The membership of the last membership entry up to there.
    pub membership: Membership,
    /// The position that was saved before the current batch.
    pub(crate) previous: Position,
    /// The members that have left the membership. Empty if the state machine tracks the members itself.
    pub(crate) removed: BTreeSet<MemberId>,
}

impl Applied {
    /// Adds the record to the batch with the changes of the entries up to it.
    pub fn save(&self, batch: &mut Batch) {
        batch.put(Table::Raft, POSITION, &self.position.to_bytes());
        // The membership is written only if this batch changes it.
        if self.membership.position.index > self.previous.index {
            batch.put(Table::Raft, MEMBERSHIP, &self.membership.record().encode_to_vec());
            if !self.removed.is_empty() {
                let ids: Vec<u8> = self.removed.iter().flat_map(|id| id.0.to_be_bytes()).collect();
                batch.put(Table::Raft, REMOVED, &ids);
            }
        }
    }

    /// Notes the members that the next batch removes. Must be called before [`Applied::advance`].
    pub(crate) fn record_removals(&mut self, entries: &[Entry]) {
        let mut before = &self.membership;
        for entry in entries {
            if let Payload::Membership(after) = &entry.payload {
                self.removed.extend(before.members.keys());
                self.removed.retain(|id| !after.members.contains_key(id));
                before = after;
            }
        }
    }

    /// Advances the record to the end of the next batch.
    pub(crate) fn advance(&mut self, entries: &[Entry]) {
        self.previous = self.position;
        for entry in entries {
            self.position = entry.position;
            if let Payload::Membership(membership) = &entry.payload {
                self.membership = membership.clone();
            }
        }
    }

    /// Reads the record; the default if no entry was ever applied.
    pub fn load(storage: &Storage) -> Result<Applied, Error> {
        Applied::read(|key| storage.get(Table::Raft, key))
    }

    /// Reads the record as of a view.
    pub fn load_view(view: &View<'_>) -> Result<Applied, Error> {
        Applied::read(|key| view.get(Table::Raft, key))
    }

    /// Reads the record of a checkpoint, without the removed members: each row opens the checkpoint anew.
    pub(crate) fn load_checkpoint(directory: &Path) -> Result<Applied, Error> {
        Applied::read(|key| match key {
            REMOVED => Ok(None),
            _ => StorageInternals::read_checkpoint(directory, Table::Raft, key),
        })
    }

    fn read(
        row: impl Fn(&[u8]) -> Result<Option<Bytes>, etcd_storage::Error>,
    ) -> Result<Applied, Error> {
        let Some(position) = row(POSITION)? else { return Ok(Applied::default()) };
        let position = Position::from_bytes(&position).ok_or_else(unreadable)?;
        let record = MembershipRecord::decode(row(MEMBERSHIP)?.ok_or_else(unreadable)?);
        let membership = Membership::from_record(record.map_err(|_| unreadable())?);
        let ids = row(REMOVED)?.unwrap_or_default();
        let ids = ids.as_chunks().0.iter().map(|id| MemberId(u64::from_be_bytes(*id)));
        let removed = ids.collect();
        Ok(Applied { position, membership, previous: position, removed })
    }
}

fn unreadable() -> Error {
    Error::Damaged("the applied position in the state is unreadable".into())
}
