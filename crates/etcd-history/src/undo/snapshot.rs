//! Finds the keys of `undo --from-snapshot` in a file, which may be that of a tenant or of the whole cluster.

use std::path::Path;

use etcd_cli::{quote, shell_word};
use etcd_client_core::Client;
use etcd_console::Result;

use crate::pace::tenant_limits;
use crate::past::keys::Keys;
use crate::past::memory::Memory;
use crate::past::reader::{PastReader, Values};
use crate::past::snapshot_file::SnapshotFile;
use crate::past::tenant::{self, Tenant};

/// A file, with the names that the command uses for its keys.
pub(crate) struct Snapshot<'p> {
    file: SnapshotFile<'p>,
    /// The prefix that the file's keys have, and the command's keys lack.
    keyspace: String,
    /// A reason to demand `--force`.
    pub(super) doubt: Option<String>,
}

impl<'p> Snapshot<'p> {
    pub(super) async fn open(path: &'p Path, reader: &PastReader) -> Result<Snapshot<'p>> {
        let file = SnapshotFile::open(path)?;
        let (keyspace, doubt) = match &reader.tenant {
            Some(tenant) => find_keyspace(&file, tenant)?,
            None => (String::new(), doubt_missing_flag(&file, &reader.client).await?),
        };
        Ok(Snapshot { file, keyspace, doubt })
    }

    /// The snapshot's revision, and those of `keys` that are live at it.
    pub(super) fn read(&self, keys: &Keys) -> Result<(i64, Values)> {
        self.file.read(&self.keyspace, keys, Memory::UNBOUNDED)
    }
}

/// Returns the prefix of the tenant's keys in the file, and a doubt.
fn find_keyspace(file: &SnapshotFile<'_>, tenant: &Tenant) -> Result<(String, Option<String>)> {
    if let Some(row) = file.keyspaces()?.into_iter().find(|row| row.id == tenant.keyspace_id) {
        return Ok((row.prefix, (!row.is_open).then(|| tenant::CLOSED_IN_FILE.to_owned())));
    }
    let is_own = file.keyspace_id()? == Some(tenant.keyspace_id);
    Ok((String::new(), (!is_own).then(|| tenant::foreign_file(&tenant.user))))
}

/// Without `--tenant`, root would write the keys of a tenant's snapshot outside its keyspace.
async fn doubt_missing_flag(file: &SnapshotFile<'_>, client: &Client) -> Result<Option<String>> {
    let Some(id) = file.keyspace_id()? else { return Ok(None) };
    let users = tenant_limits(client).await.users;
    let owner = users.iter().find(|user| !user.keyspace.is_empty() && user.keyspace_id == id);
    Ok(owner.map(|user| {
        format!(
            "the snapshot is of the keyspace {}, and its keys would be written outside it unless you add --tenant {}",
            quote(&user.keyspace),
            shell_word(user.name.as_bytes())
        )
    }))
}
