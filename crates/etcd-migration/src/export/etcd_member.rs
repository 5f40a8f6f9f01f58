//! Writes the database, the snapshot file and the WAL of a member of etcd.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::ops::ControlFlow;
use std::path::Path;

use etcd_apply::Views;
use etcd_proto::leasepb::Lease;
use etcd_proto::{raftpb, walpb};
use etcd_raft::{HardState, Identity, Position};
use etcd_storage::{Batch, Table};
use etcd_wal::{SnapshotFile, Wal, WalWriter};
use prost::Message as _;

use crate::database::CLUSTER_VERSION;
use crate::export::v2_members;
use crate::{Error, EtcdVersion, files};

/// What a member of etcd is made from.
pub(crate) struct EtcdMember<'m> {
    pub(crate) identity: Identity,
    /// A temporary state, which is changed. All that it has applied counts as committed.
    pub(crate) views: &'m Views,
    pub(crate) hard_state: HardState,
    /// The entries after the applied one.
    pub(crate) entries: &'m [raftpb::Entry],
    /// `None` keeps the cluster version of the state.
    pub(crate) version: Option<EtcdVersion>,
}

impl EtcdMember<'_> {
    /// Creates `snap` and `wal` in `directory`, durably.
    pub(crate) fn write(&self, directory: &Path) -> Result<(), Error> {
        self.adapt_state()?;
        let snap = directory.join("snap");
        files::create(&snap)?;
        let path = snap.join("db");
        write_database(self.views, &File::create_new(&path).map_err(Error::io(&path))?, &path)?;
        let cluster = self.views.cluster();
        let mut conf_state = raftpb::ConfState::default();
        for member in cluster.members.iter() {
            let raftpb::ConfState { voters, learners, .. } = &mut conf_state;
            if member.is_learner { learners } else { voters }.push(member.id.0);
        }
        let Position { term, index } = self.views.applied();
        let version = self.version.map(|it| it.0.to_string()).or_else(|| cluster.version.clone());
        let data = v2_members::encode(&cluster.members, version).into();
        SnapshotFile { index, term, conf_state: conf_state.clone(), data }.write(&snap)?;

        let Identity { member, cluster } = self.identity;
        let metadata = walpb::Metadata { node_id: member.0, cluster_id: cluster.0 };
        let mut writer = WalWriter::create(&directory.join("wal"), metadata)?;
        writer.snapshot(&walpb::Snapshot { index, term, conf_state: Some(conf_state) })?;
        self.entries.iter().try_for_each(|entry| writer.entry(entry))?;
        let (term, vote) = (self.hard_state.term.max(term), self.hard_state.vote.0);
        writer.hard_state(&raftpb::HardState { term, vote, commit: index })?;
        writer.finish()?;
        files::sync_all(&snap)
    }

    fn adapt_state(&self) -> Result<(), Error> {
        let mut batch = Batch::new();
        if let Some(EtcdVersion(version)) = self.version {
            batch.put(Table::Cluster, CLUSTER_VERSION, version.to_string().as_bytes());
            batch.delete(Table::Cluster, b"downgrade");
        }
        // Without lease checkpoints, etcd would renew a lease only to its stored remaining TTL.
        self.views.storage.scan(Table::Lease, &[]..&[], |key, value| {
            if let Ok(lease @ Lease { remaining_ttl: 1.., .. }) = Lease::decode(value) {
                batch.put(Table::Lease, key, &Lease { remaining_ttl: 0, ..lease }.encode_to_vec());
            }
            ControlFlow::Continue(())
        })?;
        Ok(self.views.storage.commit(batch)?)
    }
}

/// Writes a state to an empty file, without a sync. Errors name `path`.
pub(crate) fn write_database(views: &Views, file: &File, path: &Path) -> Result<(), Error> {
    let mut sink = BufWriter::with_capacity(1 << 20, file);
    views.buckets(|it| it.write(it.measure()?, &mut sink)).map_err(Error::state(path))?;
    sink.flush().map_err(Error::io(path))
}

/// Fails if a directory has a WAL, which may hold the only copy of an etcd's writes.
pub(crate) fn ensure_no_wal(directory: &Path) -> Result<(), Error> {
    let reason = "it has the WAL of an etcd, as after an export: if no etcd uses the files *.wal, \
                  move them elsewhere";
    if Wal::exists(directory)? { Err(Error::data(directory, reason)) } else { Ok(()) }
}
