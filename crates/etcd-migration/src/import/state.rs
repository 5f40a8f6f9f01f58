//! Copies what an etcd's database holds into this server's state.

use std::mem;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use etcd_membership::REMOVED_RECORD;
use etcd_raft::Applied;
use etcd_storage::{Batch, Storage, StorageOptions, Table};

use crate::Error;
use crate::database::{CLUSTER_VERSION, Database};
use crate::import::cluster::Cluster;

/// The directory name of the first generation of a storage.
pub(crate) const FIRST_GENERATION: &str = "00000001";
const BATCH_BYTES: usize = 4 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Batches that wait to be written.
const QUEUED_BATCHES: usize = 2;
/// The tables that have the same format in etcd and in this server.
const COPIED: [Table; 8] = [
    Table::Key,
    Table::Lease,
    Table::Alarm,
    Table::Auth,
    Table::AuthUsers,
    Table::AuthRoles,
    Table::Meta,
    Table::Cluster,
];
/// The keys of `meta` that are copied. The rest is raft metadata, which is stored elsewhere here.
const COPIED_META: [&[u8]; 3] =
    [b"scheduledCompactRev", b"finishedCompactRev", etcd_apply::RULES_KEY];

/// Makes a state in an empty directory: the database's tables, with the members and the version
/// that the cluster had at the applied position. Returns the bytes that count against the quota.
pub(crate) fn create(
    directory: &Path,
    database: &Database,
    cluster: &Cluster,
    applied: &Applied,
) -> Result<u64, Error> {
    let storage = Storage::open(directory, StorageOptions::default())?;
    let mut progress = Progress::of(database);
    // One thread reads while the other one writes: each takes half of the time.
    thread::scope(|scope| {
        let (batches, written) = sync_channel(QUEUED_BATCHES);
        scope.spawn(move || read(database, &batches));
        for batch in written {
            let batch: Batch = batch?;
            progress.add(batch.byte_size());
            storage.commit(batch)?;
            // Index finished files now, while they are still in the page cache.
            etcd_mvcc::write_indexes(&storage)?;
        }
        Ok::<_, Error>(())
    })?;
    let mut last = Batch::new();
    if let Some(version) = &cluster.version {
        last.put(Table::Cluster, CLUSTER_VERSION, version.as_bytes());
    }
    for member in cluster.members.iter() {
        last.put(Table::Members, &member.key(), &member.encode());
    }
    for id in cluster.members.removed() {
        last.put(Table::MembersRemoved, id.to_string().as_bytes(), REMOVED_RECORD);
    }
    if applied.position.index > 0 {
        applied.save(&mut last);
    }
    storage.commit(last)?;
    storage.flush()?;
    Ok(storage.sizes().in_use)
}

/// Sends the rows to copy in batches. Stops at a read error, or when the receiver is dropped.
fn read(database: &Database, batches: &SyncSender<Result<Batch, Error>>) {
    let mut batch = Batch::with_capacity(BATCH_BYTES);
    for table in COPIED {
        for row in database.rows(table) {
            match row {
                Ok((key, _)) if table == Table::Meta && !COPIED_META.contains(&&*key) => {}
                Ok((key, value)) => batch.put(table, &key, &value),
                Err(error) => {
                    // If the receiver is gone, it has already failed with its own error.
                    let _ = batches.send(Err(error));
                    return;
                }
            }
            if batch.byte_size() >= BATCH_BYTES {
                let full = mem::replace(&mut batch, Batch::with_capacity(BATCH_BYTES));
                if batches.send(Ok(full)).is_err() {
                    return;
                }
            }
        }
    }
    let _ = batches.send(Ok(batch));
}

/// Logs the progress of the copy periodically.
struct Progress {
    total_bytes: u64,
    copied_bytes: u64,
    last_logged: Instant,
}

impl Progress {
    fn of(database: &Database) -> Progress {
        Progress { total_bytes: database.byte_size(), copied_bytes: 0, last_logged: Instant::now() }
    }

    fn add(&mut self, bytes: usize) {
        self.copied_bytes += bytes as u64;
        if self.last_logged.elapsed() >= PROGRESS_INTERVAL {
            self.last_logged = Instant::now();
            let (copied_mib, database_mib) = (self.copied_bytes >> 20, self.total_bytes >> 20);
            tracing::info!(copied_mib, database_mib, "importing the keys of an etcd");
        }
    }
}
