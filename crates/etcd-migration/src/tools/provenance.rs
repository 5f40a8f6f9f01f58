//! What a copy of the data shows of the cluster that has written it.

use std::collections::BTreeSet;
use std::fs;
use std::ops::ControlFlow;
use std::path::Path;

use etcd_apply::Authors;
use etcd_membership::{ClusterId, Member, MemberId};
use etcd_proto::mvccpb::KeyValue;
use etcd_raft::{Applied, Identity};
use etcd_storage::{Log, LogOptions, Storage, Table};
use prost::Message as _;

use crate::database::Database;
use crate::{AuthState, Error};

const MEMBER_TABLES: [Table; 2] = [Table::Members, Table::MembersRemoved];

/// Where a snapshot or a data directory comes from. Whatever it does not show is empty.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Provenance {
    /// All members that the cluster has had.
    pub members: BTreeSet<MemberId>,
    /// Those of them that were not removed.
    pub current_members: Vec<Member>,
    /// The cluster.
    pub cluster: Option<ClusterId>,
    /// Tells apart the pasts of clusters with that id: see [`etcd_raft::RaftInternals::history_id`].
    pub history: Option<u64>,
    /// The index of the last entry that the data have.
    pub index: Option<u64>,
    /// The Unix time of their last revision.
    pub written_micros: Option<i64>,
    /// How far they restrict access.
    pub auth: AuthState,
    /// The oldest change that they have. A cluster that was founded anew has the same ids, but other changes.
    pub(super) oldest_change: Option<Fingerprint>,
}

/// Identifies a row of [`Table::Key`] without its lease, which a bump changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fingerprint {
    /// The revision as it is stored.
    pub(super) row_key: Vec<u8>,
    crc: u32,
}

impl Fingerprint {
    pub(super) fn of(row_key: &[u8], row: &[u8]) -> Fingerprint {
        let change = KeyValue { lease: 0, ..KeyValue::decode(row).unwrap_or_default() };
        Fingerprint { row_key: row_key.to_vec(), crc: crc32c::crc32c(&change.encode_to_vec()) }
    }
}

impl Provenance {
    pub(super) fn of_snapshot(database: &Database) -> Provenance {
        let rows = MEMBER_TABLES.into_iter().flat_map(|table| database.rows(table));
        let current = database.rows(Table::Members).map_while(Result::ok);
        let oldest = database.rows(Table::Key).next().and_then(Result::ok);
        Provenance {
            auth: AuthState::read(|key| database.get(Table::Auth, key).ok()?),
            oldest_change: oldest.map(|(key, row)| Fingerprint::of(&key, &row)),
            current_members: current.filter_map(|(_, row)| Member::decode(&row).ok()).collect(),
            members: rows.map_while(Result::ok).filter_map(|(key, _)| member_id(&key)).collect(),
            index: database.consistent_index().ok().filter(|index| *index > 0),
            ..Provenance::default()
        }
    }

    /// `revision` is the last one of the state.
    pub(crate) fn of_state(state: &Storage, revision: i64) -> Result<Provenance, Error> {
        let (mut members, mut current_members) = (BTreeSet::new(), Vec::new());
        for table in MEMBER_TABLES {
            state.scan(table, &[]..&[], |key, row| {
                if table == Table::Members {
                    current_members.extend(Member::decode(row));
                }
                members.extend(member_id(key));
                ControlFlow::Continue(())
            })?;
        }
        let author = Authors::new(state).get(revision).ok().flatten();
        let mut oldest_change = None;
        // A damaged value must not stop a recovery.
        let _ = state.scan(Table::Key, &[]..&[], |key, row| {
            oldest_change = Some(Fingerprint::of(key, row));
            ControlFlow::Break(())
        });
        Ok(Provenance {
            auth: AuthState::read(|key| state.get(Table::Auth, key).ok()?),
            oldest_change,
            members,
            current_members,
            index: Some(Applied::load(state)?.position.index),
            written_micros: author.map(|it| it.time_micros).filter(|time| *time != 0),
            ..Provenance::default()
        })
    }

    /// Adds the ids in a log, if it can be opened. That may change its files, so they are copied to `scratch` first.
    pub(super) fn add_ids(&mut self, log: &Path, scratch: &Path) -> Option<()> {
        fs::create_dir(scratch).ok()?;
        for file in fs::read_dir(log).ok()?.flatten().filter(|it| it.path().is_file()) {
            fs::copy(file.path(), scratch.join(file.file_name())).ok()?;
        }
        let log = Log::open(scratch, &LogOptions::default()).ok()?;
        self.cluster = Some(Identity::load(&log).ok()??.cluster);
        self.history = etcd_raft::history_id(&log).ok()?;
        Some(())
    }
}

fn member_id(key: &[u8]) -> Option<MemberId> {
    u64::from_str_radix(str::from_utf8(key).ok()?, 16).ok().map(MemberId)
}
