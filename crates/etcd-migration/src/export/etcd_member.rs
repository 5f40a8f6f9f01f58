//! Writes the database, the snapshot file and the WAL of a member of etcd.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::ops::ControlFlow;
use std::path::Path;

use etcd_apply::Views;
use etcd_membership::Members;
use etcd_proto::leasepb::Lease;
use etcd_proto::{raftpb, walpb};
use etcd_raft::{HardState, Identity, Position};
use etcd_storage::{Batch, Storage, Table};
use etcd_wal::{SnapshotFile, WalWriter};
use prost::Message as _;

use crate::database::CLUSTER_VERSION;
use crate::export::v2_members;
use crate::{Error, EtcdVersion, files};

/// What a member of etcd is made from, besides a state.
pub(crate) struct EtcdMember {
    pub(crate) identity: Identity,
    pub(crate) members: Members,
    /// The last entry whose effects the state has. It counts as committed.
    pub(crate) applied: Position,
    pub(crate) hard_state: HardState,
    /// The entries after the applied one.
    pub(crate) entries: Vec<raftpb::Entry>,
    /// The etcd to write for. `None` keeps `cluster_version`.
    pub(crate) version: Option<EtcdVersion>,
    /// The cluster version of the state.
    pub(crate) cluster_version: Option<String>,
}

impl EtcdMember {
    /// A member whose log ends where a state does.
    pub(crate) fn of(
        identity: Identity,
        views: &Views,
        hard_state: HardState,
        version: Option<EtcdVersion>,
    ) -> EtcdMember {
        let (cluster, applied, entries) = (views.cluster(), views.applied(), Vec::new());
        let (members, cluster_version) = (cluster.members.clone(), cluster.version.clone());
        EtcdMember { identity, members, applied, hard_state, entries, version, cluster_version }
    }

    /// Creates `snap` and `wal` in `directory`, durably. The state is changed, so it must be a copy.
    pub(crate) fn write(&self, views: &Views, directory: &Path) -> Result<(), Error> {
        self.write_state(views, directory)?;
        self.write_log(directory)
    }

    /// Creates `snap` with the database, durably. The state is changed, so it must be a copy.
    pub(crate) fn write_state(&self, views: &Views, directory: &Path) -> Result<(), Error> {
        adapt_state(&views.storage, self.version)?;
        let path = directory.join("snap").join("db");
        files::create(files::parent(&path))?;
        write_database(views, &File::create_new(&path).map_err(Error::io(&path))?, &path)?;
        files::sync_all(files::parent(&path))
    }

    /// Creates `wal`, and the snapshot file in `snap`.
    pub(crate) fn write_log(&self, directory: &Path) -> Result<(), Error> {
        let snap = directory.join("snap");
        files::create(&snap)?;
        let mut conf_state = raftpb::ConfState::default();
        for member in self.members.iter() {
            let raftpb::ConfState { voters, learners, .. } = &mut conf_state;
            if member.is_learner { learners } else { voters }.push(member.id.0);
        }
        let Position { term, index } = self.applied;
        let version = self.version.map(|it| it.0.to_string());
        let version = version.or_else(|| self.cluster_version.clone());
        let data = v2_members::encode(&self.members, version).into();
        SnapshotFile { index, term, conf_state: conf_state.clone(), data }.write(&snap)?;

        let Identity { member, cluster } = self.identity;
        let metadata = walpb::Metadata { node_id: member.0, cluster_id: cluster.0 };
        let mut writer = WalWriter::create(&directory.join("wal"), metadata)?;
        writer.snapshot(&walpb::Snapshot { index, term, conf_state: Some(conf_state) })?;
        self.entries.iter().try_for_each(|entry| writer.entry(entry))?;
        let (term, vote) = (self.hard_state.term.max(term), self.hard_state.vote.0);
        writer.hard_state(&raftpb::HardState { term, vote, commit: index })?;
        Ok(writer.finish()?)
    }
}

/// Changes the rows of a state that this etcd would misread. `None` keeps the cluster version.
pub(crate) fn adapt_state(storage: &Storage, version: Option<EtcdVersion>) -> Result<(), Error> {
    let mut batch = Batch::new();
    if let Some(EtcdVersion(version)) = version {
        batch.put(Table::Cluster, CLUSTER_VERSION, version.to_string().as_bytes());
        batch.delete(Table::Cluster, b"downgrade");
    }
    // Without lease checkpoints, etcd would renew a lease only to its stored remaining TTL.
    storage.scan(Table::Lease, &[]..&[], |key, value| {
        if let Ok(lease @ Lease { remaining_ttl: 1.., .. }) = Lease::decode(value) {
            batch.put(Table::Lease, key, &Lease { remaining_ttl: 0, ..lease }.encode_to_vec());
        }
        ControlFlow::Continue(())
    })?;
    Ok(storage.commit(batch)?)
}

/// Writes a state to an empty file, without a sync. Errors name `path`.
pub(crate) fn write_database(views: &Views, file: &File, path: &Path) -> Result<(), Error> {
    let mut sink = BufWriter::with_capacity(1 << 20, file);
    views.buckets(|it| it.write(it.measure()?, &mut sink)).map_err(Error::state(path))?;
    sink.flush().map_err(Error::io(path))
}
