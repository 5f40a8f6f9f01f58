//! Imports an etcd data directory, keeping the identity of its member.

pub(crate) mod v2_store;
pub(crate) mod password;
mod entry;
pub(crate) mod cluster;
pub(crate) mod state;
mod permissions;
pub(crate) mod quota;
pub(crate) mod inspection;

use std::fs::{self, File};
use std::ops::Range;
use std::path::Path;

use etcd_apply::Version;
use etcd_input::quote;
use etcd_membership::{MemberId, Members};
use etcd_proto::{raftpb, walpb};
use etcd_raft::{Applied, Entry, HardState, Identity, LogImport, Position};
use etcd_storage::{LogOptions, Table};
use etcd_wal::{Log, SnapshotFile, Wal};

use crate::database::Database;
use crate::directory::staging;
use crate::directory::{exported_wal, guard};
use crate::import::cluster::Cluster;
use crate::import::entry::{EtcdEntry, V2_UNSUPPORTED};
use crate::import::permissions::{PartlyCheckedTxn, Trial};
use crate::import::v2_store::V2Store;
use crate::{DataPaths, Error, EtcdVersion};

/// Applied entries that are kept for followers that lack them (etcd: 5000, too).
const CATCH_UP_ENTRIES: u64 = 5000;
/// The first storage version whose database is authoritative for the membership.
const MEMBERS_IN_DATABASE: (u64, u64) = (3, 7);

/// The data directory of a stopped etcd.
///
/// Its database holds the effects of all entries up to the applied position. The membership and the
/// log are read as the etcd version that wrote them would read them. Later entries go into this
/// server's log unapplied, so that members which stopped at different positions resume by the
/// normal rules of Raft.
#[derive(Debug)]
pub struct EtcdDirectory {
    pub(crate) paths: DataPaths,
    pub(crate) database: Database,
    wal: Wal,
    /// The snapshot after which the log is read.
    start: walpb::Snapshot,
    /// The last entry whose effects the database holds.
    applied: Position,
    /// The cluster at the applied position.
    cluster: Cluster,
    /// The imported log starts after this position. Invariant: no later entry up to the applied one
    /// changes the membership, or is a txn that this server might refuse though etcd has executed it.
    kept_after: Position,
    /// Prevents two processes from importing the same data.
    _lock: Option<File>,
}

impl EtcdDirectory {
    /// Reads the etcd data at `paths`. Returns `None` if there are none, or if this call has
    /// finished an interrupted import.
    ///
    /// # Errors
    /// The data are in use, damaged, or mixed with this server's. Nothing was changed.
    pub fn find(paths: &DataPaths, max_learners: usize) -> Result<Option<EtcdDirectory>, Error> {
        let lock = staging::lock(&paths.member())?;
        guard::ensure_complete(paths)?;
        if staging::recover(paths)? {
            tracing::info!(data_dir = %paths.data_dir.display(), "finished an interrupted import");
            return Ok(None);
        }
        let path = paths.etcd_database();
        let has_log = Wal::exists(&paths.etcd_wal())?;
        // An export leaves a WAL beside this server's log.
        if !paths.has_etcd_database()? && (!has_log || paths.state().exists()) {
            exported_wal::ensure_unused(&paths.etcd_wal())?;
            return reject_proxy(paths).map(|()| None);
        }
        if !has_log && Database::is_unused_file(&path)? {
            return Ok(None);
        }
        let database = Database::open(&path)?;
        if paths.state().exists() {
            let reason = "it holds data of etcd-rust, and there are data of an etcd beside it: move \
                          away what you do not want";
            return Err(Error::data(&paths.state(), reason));
        }
        if !has_log {
            let reason = "there is no log of the etcd that it belongs to: if that had --wal-dir, give \
                          the same; if the log is lost, restore this file with `etcdutl snapshot \
                          restore --skip-hash-check`";
            return Err(Error::data(&path, reason));
        }
        let wal = Wal::open(&paths.etcd_wal())?;
        let directory = EtcdDirectory::read(paths, max_learners, database, wal)?;
        Ok(Some(EtcdDirectory { _lock: lock, ..directory }))
    }

    pub(crate) fn read(
        paths: &DataPaths,
        max_learners: usize,
        database: Database,
        wal: Wal,
    ) -> Result<EtcdDirectory, Error> {
        reject_newer(database.storage_version()?.as_deref(), &database)?;
        reject_newer(database.cluster_version()?.as_deref(), &database)?;
        let ReplayStart { snapshot: start, store } = ReplayStart::find(paths, &database, &wal)?;
        let database = database_covering(database, paths, start.index)?;
        let log = wal.log_after(&start)?;
        let applied = database.consistent_index()?;
        let term = match term_of(&log, &start, applied) {
            Some(term) => term,
            // The log ends before the database does.
            None => database.term()?.unwrap_or(wal.hard_state().term),
        };
        let applied = Position { term, index: applied };
        let uses_database_members = store.is_none();
        let store = store.map_or_else(|| members_in_database(&database), Ok)?;
        let mut cluster = Cluster { members: store.members, version: store.version, max_learners };
        let replayed = start.index + 1..log.indexes().end.min(applied.index + 1);
        let last = replayed.end.max(1) - 1;
        let mut kept_after = start.index.max(last.saturating_sub(CATCH_UP_ENTRIES));
        let may_check_fewer = permissions::may_check_fewer(&database)?;
        for index in replayed {
            if uses_database_members && index <= kept_after {
                continue;
            }
            let entry = read(&log, index, paths)?;
            if matches!(entry, EtcdEntry::Change(_))
                || may_check_fewer && PartlyCheckedTxn::of(&entry).is_some()
            {
                kept_after = kept_after.max(index);
            }
            if !uses_database_members {
                cluster.apply(&entry).map_err(|reason| unreadable(paths, index, &reason))?;
            }
        }
        let kept_after = match term_of(&log, &start, kept_after) {
            Some(term) if log.indexes().end > applied.index => Position { term, index: kept_after },
            _ => applied,
        };
        let paths = paths.clone();
        Ok(EtcdDirectory { paths, database, wal, start, applied, cluster, kept_after, _lock: None })
    }

    /// The ids of the member and of its cluster.
    pub fn identity(&self) -> Identity {
        let metadata = self.wal.metadata();
        Identity {
            member: MemberId(metadata.node_id),
            cluster: etcd_membership::ClusterId(metadata.cluster_id),
        }
    }

    /// The members at the last applied entry.
    pub fn members(&self) -> &Members {
        &self.cluster.members
    }

    /// The cluster version, such as "3.5.0".
    pub fn cluster_version(&self) -> Option<&str> {
        self.cluster.version.as_deref()
    }

    /// Logs that an import begins.
    pub(crate) fn log_start(&self) {
        let EtcdDirectory { paths, applied, .. } = self;
        let identity = self.identity();
        tracing::info!(
            data_dir = %paths.data_dir.display(), local_member_id = %identity.member,
            cluster_id = %identity.cluster, applied = %applied, "importing the data of an etcd");
        if let Some(torn) = self.wal.torn_tail() {
            tracing::warn!(
                file = %torn.file.display(), offset = torn.offset,
                "the log ends with a record that was not written completely: it is ignored");
        }
    }

    /// The cluster at the end of the log. Fails if its version is too new.
    pub(crate) fn last_cluster(&self) -> Result<Cluster, Error> {
        let (log, mut cluster) = (self.wal.log_after(&self.start)?, self.cluster.clone());
        for index in self.applied.index + 1..log.indexes().end {
            let applied = cluster.apply(&read(&log, index, &self.paths)?);
            applied.map_err(|reason| unreadable(&self.paths, index, &reason))?;
        }
        // After a restore, only the database has a version.
        cluster.version = cluster.version.or(self.database.cluster_version()?);
        reject_newer(cluster.version.as_deref(), &self.database)?;
        Ok(cluster)
    }

    /// Creates a state and a log in these directories. Returns the bytes that count against the quota.
    pub(crate) fn convert(&self, state: &Path, log: &Path) -> Result<u64, Error> {
        let mut applied = Applied::default();
        applied.position = self.applied;
        applied.membership = self.cluster.membership(self.kept_after);
        let used_bytes = state::create(state, &self.database, &self.cluster, &applied)?;
        self.ensure_no_write_is_dropped(state)?;
        self.import_log(&etcd_storage::Log::open(log, &LogOptions::default())?, self.identity())?;
        Ok(used_bytes)
    }

    /// The index of the last unapplied txn for which this server checks more permissions than that etcd.
    pub(crate) fn last_partly_checked_txn(&self) -> Result<Option<u64>, Error> {
        if !permissions::may_check_fewer(&self.database)? {
            return Ok(None);
        }
        let log = self.wal.log_after(&self.start)?;
        for index in (self.applied.index + 1..log.indexes().end).rev() {
            if PartlyCheckedTxn::of(&read(&log, index, &self.paths)?).is_some() {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    /// Fails if etcd may have acknowledged an unapplied txn that this server would refuse on the imported `state`.
    fn ensure_no_write_is_dropped(&self, state: &Path) -> Result<(), Error> {
        let Some(last) = self.last_partly_checked_txn()? else { return Ok(()) };
        let (log, first) = (self.wal.log_after(&self.start)?, self.applied.index + 1);
        let mut trial = Trial::begin(state)?;
        for index in first..=last {
            let term = log.term(index).expect("it is one of the log's indexes");
            let entry = read(&log, index, &self.paths)?;
            if let Some(user) = trial.apply(Position { term, index }, &entry)? {
                let reason = format!(
                    "etcd may have acknowledged this txn of the user {}, which lacks a permission that \
                     etcd-rust demands, and its database does not have the txn yet. Start etcd once more on \
                     all members, put any key, and stop it. If the other members are migrated already, empty \
                     this data directory instead, and let the member rejoin",
                    quote(user)
                );
                return Err(unreadable(&self.paths, index, &reason));
            }
        }
        Ok(())
    }

    /// Decodes the entries to import, and returns the bytes of their requests.
    pub(crate) fn check_entries(&self) -> Result<u64, Error> {
        let log = self.wal.log_after(&self.start)?;
        let bytes = |index| match read(&log, index, &self.paths)? {
            EtcdEntry::Request(request) => Ok(request.len() as u64),
            EtcdEntry::Blank | EtcdEntry::Change(_) => Ok(0),
        };
        self.entries(&log).map(bytes).sum()
    }

    fn import_log(&self, log: &etcd_storage::Log, identity: Identity) -> Result<(), Error> {
        let etcd_log = self.wal.log_after(&self.start)?;
        let mut cluster = self.cluster.clone();
        let mut import = LogImport::begin(log, identity, self.kept_after)?;
        for index in self.entries(&etcd_log) {
            let term = etcd_log.term(index).expect("it is one of the log's indexes");
            let position = Position { term, index };
            let entry = read(&etcd_log, index, &self.paths)?;
            import.append(Entry { position, payload: cluster.convert(position, entry) })?;
        }
        let raftpb::HardState { mut term, mut vote, commit } = self.wal.hard_state();
        let last = etcd_log.indexes().end - 1;
        let term_at = |index| term_of(&etcd_log, &self.start, index).unwrap_or(self.applied.term);
        // etcd writes the first entries of a term before the hard state, and can be killed in
        // between. The member has then sent no response in that term, and grants no vote in it.
        let newest_term = term_at(last).max(self.applied.term);
        if newest_term > term {
            (term, vote) = (newest_term, 0);
        }
        // An applied entry is committed, even if the commit index in the log is lower.
        let commit = commit.min(last).max(self.applied.index);
        let commit = Position { term: term_at(commit), index: commit };
        import.finish(HardState { term, vote: MemberId(vote), commit })?;
        // A founder that has never had a leader has the state of a restored member, but no snapshot in its WAL.
        if self.start.index == 0 && self.applied.term == 1 {
            log.write(vec![etcd_raft::mark_imported()])?;
        }
        Ok(())
    }

    /// The indexes of the entries to import.
    fn entries(&self, log: &Log<'_>) -> Range<u64> {
        self.kept_after.index + 1..log.indexes().end
    }
}

/// The snapshot from which the etcd version that wrote the data would replay the log.
struct ReplayStart {
    snapshot: walpb::Snapshot,
    /// The v2 store at the snapshot; `None` if the membership comes from the database.
    store: Option<V2Store>,
}

impl ReplayStart {
    fn find(paths: &DataPaths, database: &Database, wal: &Wal) -> Result<ReplayStart, Error> {
        let snapshots = wal.snapshots();
        let Some(newest) = snapshots.last() else {
            let reason =
                "the log has no usable snapshot record: restore this member from a snapshot";
            return Err(Error::data(&paths.etcd_wal(), reason));
        };
        let version = database.storage_version()?;
        if version.as_deref().and_then(major_minor).is_some_and(|v| v >= MEMBERS_IN_DATABASE) {
            return Ok(ReplayStart { snapshot: newest.clone(), store: None });
        }
        let mut damage = None;
        for path in SnapshotFile::list(&paths.etcd_snap())? {
            let file = match SnapshotFile::read(&path) {
                Ok(file) => file,
                Err(error) => {
                    tracing::warn!(%error, "skipping a snapshot file");
                    damage = damage.or(Some(error));
                    continue;
                }
            };
            let mut known = snapshots.iter();
            let known = known.find(|known| (known.index, known.term) == (file.index, file.term));
            if let Some(snapshot) = known {
                let store =
                    members_in_snapshot(&file).map_err(|reason| Error::data(&path, reason))?;
                return Ok(ReplayStart { snapshot: snapshot.clone(), store: Some(store) });
            }
        }
        // If the log starts at the first entry, replaying it yields the membership.
        let store = (newest.index == 0).then(V2Store::default);
        if let (None, Some(damage)) = (&store, damage) {
            return Err(damage.into());
        }
        Ok(ReplayStart { snapshot: newest.clone(), store })
    }
}

/// Reads the members from a snapshot file. The learners are taken from its conf state, because some
/// etcd versions lost the learner flag in the v2 store when a member's URLs changed.
fn members_in_snapshot(file: &SnapshotFile) -> Result<V2Store, String> {
    let mut store = V2Store::decode(&file.data)?;
    if let Some(key) = &store.user_key {
        return Err(format!("{key} is a key of the v2 API, which {V2_UNSUPPORTED}"));
    }
    let learners = &file.conf_state.learners;
    let members = store.members.iter().cloned().map(|mut member| {
        member.is_learner = learners.contains(&member.id.0);
        member.encode()
    });
    let members: Vec<_> = members.collect();
    let removed = store.members.removed().map(|id| id.to_string()).collect::<Vec<_>>();
    store.members = Members::from_records(members, removed).map_err(|error| error.to_string())?;
    Ok(store)
}

fn members_in_database(database: &Database) -> Result<V2Store, Error> {
    let (mut members, mut removed) = (Vec::new(), Vec::new());
    for row in database.rows(Table::Members) {
        members.push(row?.1);
    }
    for row in database.rows(Table::MembersRemoved) {
        removed.push(row?.0);
    }
    let members = Members::from_records(members, removed);
    let members = members.map_err(|error| Error::data(database.path(), error.to_string()))?;
    let version = database.cluster_version()?;
    Ok(V2Store { members, version, user_key: None })
}

/// Returns a database that has applied `index`: the member's own, or one that was received from a
/// leader but not yet installed.
fn database_covering(
    mut database: Database,
    paths: &DataPaths,
    index: u64,
) -> Result<Database, Error> {
    let received = paths.etcd_snap().join(format!("{index:016x}.snap.db"));
    if database.consistent_index()? < index && received.exists() {
        database = Database::open(&received)?;
    }
    let applied = database.consistent_index()?;
    if applied >= index {
        return Ok(database);
    }
    let reason = format!(
        "it ends at entry {applied}, but the log begins only after entry {index}: restore this member \
         from a snapshot, or remove it from its cluster and add it again"
    );
    Err(Error::data(database.path(), reason))
}

fn read(log: &Log<'_>, index: u64, paths: &DataPaths) -> Result<EtcdEntry, Error> {
    EtcdEntry::decode(&log.read(index)?).map_err(|reason| unreadable(paths, index, &reason))
}

fn unreadable(paths: &DataPaths, index: u64, reason: &str) -> Error {
    Error::data(&paths.etcd_wal(), format!("entry {index}: {reason}"))
}

/// The term of an entry, or of the snapshot before the first one.
fn term_of(log: &Log<'_>, start: &walpb::Snapshot, index: u64) -> Option<u64> {
    if index == start.index { Some(start.term) } else { log.term(index) }
}

fn major_minor(version: &str) -> Option<(u64, u64)> {
    let mut major_minor = version.split('.').map(str::parse);
    Some((major_minor.next()?.ok()?, major_minor.next()?.ok()?))
}

/// etcd up to 3.5 can be a proxy, which has no data.
fn reject_proxy(paths: &DataPaths) -> Result<(), Error> {
    let proxy = paths.data_dir.join("proxy");
    if fs::exists(&proxy).map_err(Error::io(&proxy))? {
        let reason = "it is of a proxy of etcd's v2 API, which ended with etcd 3.5: give another \
                      --data-dir";
        return Err(Error::data(&proxy, reason));
    }
    Ok(())
}

fn reject_newer(version: Option<&str>, database: &Database) -> Result<(), Error> {
    let newer = version.and_then(Version::parse).filter(|it| *it > EtcdVersion::NEWEST);
    let Some(newer) = newer else { return Ok(()) };
    let (newer, own) = (newer.short(), EtcdVersion::NEWEST.short());
    let reason = format!(
        "invalid downgrade; it is of etcd {newer}, and etcd-rust imports up to {own}: run \
         `etcdctl downgrade enable {own}` with that etcd first"
    );
    Err(Error::data(database.path(), reason))
}
