//! Reads what a snapshot or a state shows of the cluster that has written it.

use std::fs;
use std::ops::ControlFlow;
use std::path::Path;

use etcd_apply::{Authors, HistoryRow};
use etcd_membership::{ClusterId, Member, MemberId};
use etcd_raft::{Applied, Identity};
use etcd_recovery::{DataCopy, UsersHash};
use etcd_storage::{Batch, Log, LogOptions, Storage, Table};

use crate::Error;
use crate::auth_tables::auth_state;
use crate::database::Database;

const MEMBER_TABLES: [Table; 2] = [Table::Members, Table::MembersRemoved];
const USER_TABLES: [Table; 2] = [Table::AuthUsers, Table::AuthRoles];

/// `revision` is the last one of the snapshot.
pub(super) fn of_snapshot(database: &Database, revision: i64) -> DataCopy {
    let index = database.consistent_index().unwrap_or_default();
    let row = database.get(Table::Meta, HistoryRow::KEY).unwrap_or_default();
    let row = row.and_then(|value| HistoryRow::decode(&value, index));
    let mut rows = USER_TABLES.into_iter().flat_map(|table| database.rows(table));
    let users = rows.try_fold(UsersHash::default(), |hash, row| Some(hash.with(&row.ok()?.1)));
    let mut copy = DataCopy {
        name: format!("the snapshot {}", database.path().display()),
        revision,
        index: (index > 0).then_some(index),
        // Snapshots with one revision can have different users and leases.
        users_index: index,
        cluster: row.map(|it| ClusterId(it.cluster)),
        history: row.map(|it| it.history).filter(|id| *id != 0),
        auth: auth_state(|key| database.get(Table::Auth, key).ok()?, users),
        ..DataCopy::default()
    };
    for table in MEMBER_TABLES {
        for (key, row) in database.rows(table).map_while(Result::ok) {
            add_member(&mut copy, &key, &row);
        }
    }
    copy
}

/// `revision` is the last one of the state. The ids are in its log.
pub(crate) fn of_state(state: &Storage, revision: i64) -> Result<DataCopy, Error> {
    let author = Authors::new(state).get(revision).ok().flatten();
    let mut users = UsersHash::default();
    for table in USER_TABLES {
        state.scan(table, &[]..&[], |_, row| {
            users = users.with(row);
            ControlFlow::Continue(())
        })?;
    }
    let mut copy = DataCopy {
        revision,
        index: Some(Applied::load(state)?.position.index),
        auth: auth_state(|key| state.get(Table::Auth, key).ok()?, Some(users)),
        written_micros: author.map(|it| it.time_micros).filter(|time| *time != 0),
        ..DataCopy::default()
    };
    for table in MEMBER_TABLES {
        state.scan(table, &[]..&[], |key, row| {
            add_member(&mut copy, key, row);
            ControlFlow::Continue(())
        })?;
    }
    Ok(copy)
}

/// Adds the ids in a log, if it can be opened. That may change its files, so they are copied to `scratch` first.
pub(super) fn add_ids(copy: &mut DataCopy, log: &Path, scratch: &Path) -> Option<()> {
    fs::create_dir(scratch).ok()?;
    for file in fs::read_dir(log).ok()?.flatten().filter(|it| it.path().is_file()) {
        fs::copy(file.path(), scratch.join(file.file_name())).ok()?;
    }
    let log = Log::open(scratch, &LogOptions::default()).ok()?;
    copy.cluster = Some(Identity::load(&log).ok()??.cluster);
    copy.history = etcd_raft::history_id(&log).ok()?;
    Some(())
}

/// Records the ids in a temporary state, for the snapshot that is made of it.
pub(super) fn record_ids(
    state: &Storage,
    cluster: ClusterId,
    history: Option<u64>,
) -> Result<(), Error> {
    let row = HistoryRow { cluster: cluster.0, history: history.unwrap_or_default() };
    let mut batch = Batch::new();
    batch.put(Table::Meta, HistoryRow::KEY, &row.encode(Applied::load(state)?.position.index));
    Ok(state.commit(batch)?)
}

/// The row of a removed member has only the key.
fn add_member(copy: &mut DataCopy, key: &[u8], row: &[u8]) {
    copy.members.extend(Member::decode(row));
    copy.member_ids.extend(str::from_utf8(key).ok().and_then(|id| id.parse::<MemberId>().ok()));
}
