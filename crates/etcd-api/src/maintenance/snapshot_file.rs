//! Chooses what a snapshot has: the whole cluster for root, or the keyspace of a tenant.

use std::io::Write;

use bytes::Bytes;
use etcd_apply::{HistoryRow, KeyspaceSnapshot, SnapshotParts, Views};
use etcd_auth::Identity;
use etcd_budget::Client;
use etcd_namespace::{Keyed as _, Namespace};
use etcd_proto::etcdserverpb::RangeRequest;

use crate::Error;

/// What a caller gets a snapshot of.
pub(crate) enum Source {
    Cluster(HistoryRow),
    /// The keyspace of this caller.
    Keyspace(Identity),
}

/// A measured file, which is made part by part.
pub(super) enum SnapshotFile {
    Cluster(Box<SnapshotParts>),
    Keyspace(Box<KeyspaceSnapshot>),
}

impl Source {
    /// The memory that measuring takes to sort the keys.
    pub(super) fn sorting_bytes(&self, views: &Views) -> Result<usize, Error> {
        let Source::Keyspace(caller) = self else { return Ok(0) };
        let mut all = RangeRequest {
            key: Bytes::from_static(b"\0"),
            range_end: Bytes::from_static(b"\0"),
            count_only: true,
            ..RangeRequest::default()
        };
        all.add_prefix(&Namespace::new(&caller.keyspace));
        let keys = usize::try_from(views.stored_range(&all)?.count).unwrap_or(0);
        Ok(keys * KeyspaceSnapshot::SORTED_KEY_BYTES)
    }

    /// Measures the current state. A keyspace's file counts against the rates at once, since measuring reads all its values.
    pub(super) async fn measure(
        &self,
        views: &Views,
        client: &Client,
    ) -> Result<SnapshotFile, Error> {
        let budget = views.budget();
        let views = views.clone();
        let measured = match self {
            &Source::Cluster(history) => {
                let measure = move || {
                    let file = SnapshotParts::measure(&views.storage, Some(history))?;
                    Ok::<_, etcd_apply::Error>(SnapshotFile::Cluster(Box::new(file)))
                };
                budget.read_large(client, measure).await
            }
            Source::Keyspace(caller) => {
                let caller = caller.clone();
                let payer = client.clone();
                // The charge is made on the thread, which goes on if the client cancels the call.
                let measure = move || {
                    let file = KeyspaceSnapshot::measure(&views, &caller)?;
                    let prefix = caller.keyspace.as_bytes();
                    let bytes = usize::try_from(file.byte_size()).unwrap_or(usize::MAX);
                    views.budget().charge_rates(&payer, prefix, 0);
                    views.budget().charge_large_response(&payer, prefix, bytes);
                    Ok(SnapshotFile::Keyspace(Box::new(file)))
                };
                budget.read_large(client, measure).await
            }
        };
        Ok(measured.ok_or(Error::Stopped)??)
    }

    /// The error that the caller gets. A snapshot needs every value, so any known damage fails it. Only root may learn
    /// the real names of the lost keys.
    pub(super) fn explain(&self, views: &Views, error: Error) -> Error {
        match (self, error) {
            (_, Error::Stopped) => Error::Stopped,
            (Source::Cluster(_), error) => views.mvcc.damage().map_or(error, Error::other),
            (Source::Keyspace(Identity { keyspace, .. }), Error::Other(cause)) => {
                tracing::warn!(keyspace, error = %cause, "failed to read the snapshot of a keyspace");
                Error::other("the member cannot read the keyspace: its log has the cause")
            }
            (Source::Keyspace(_), error) => error,
        }
    }
}

impl SnapshotFile {
    pub(super) fn byte_size(&self) -> u64 {
        match self {
            SnapshotFile::Cluster(file) => file.byte_size(),
            SnapshotFile::Keyspace(file) => file.byte_size(),
        }
    }

    pub(super) fn longest_record_bytes(&self) -> usize {
        match self {
            SnapshotFile::Cluster(file) => file.longest_record_bytes(),
            SnapshotFile::Keyspace(file) => file.longest_record_bytes(),
        }
    }

    /// The memory that it keeps between two parts, if that grows with the file.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            SnapshotFile::Cluster(_) => 0,
            SnapshotFile::Keyspace(file) => file.memory_bytes(),
        }
    }

    pub(super) fn storage_version(&self) -> Option<&str> {
        match self {
            SnapshotFile::Cluster(file) => file.storage_version(),
            SnapshotFile::Keyspace(file) => file.storage_version(),
        }
    }

    /// Writes about `bytes`. Returns whether that was the last part.
    pub(super) fn write_next(
        &mut self,
        bytes: usize,
        sink: &mut dyn Write,
    ) -> Result<bool, etcd_apply::Error> {
        match self {
            SnapshotFile::Cluster(file) => file.write_next(bytes, sink),
            SnapshotFile::Keyspace(file) => file.write_next(bytes, sink),
        }
    }
}
