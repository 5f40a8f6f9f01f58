//! Downloads a snapshot of the source.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use etcd_client_core::method::SNAPSHOT;
use etcd_migration::SnapshotDigest;
use etcd_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};

use crate::Error;
use crate::progress::Progress;
use crate::source::{Source, catch_up};

/// The timeout for opening the snapshot stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

/// Streams a snapshot of the source to a file.
///
/// # Errors
/// `Unreachable` also if the connection breaks during the download, or the snapshot is corrupt.
pub(crate) async fn download(
    source: &Source,
    path: &Path,
    progress: &Progress,
) -> Result<(), Error> {
    let (connection, mut chunks) = source
        .at_one_member(OPEN_TIMEOUT, async |connection| {
            // A linearizable read first: a lagging member would send revisions that are already
            // compacted.
            catch_up(&connection.client).await?;
            let chunks = connection.client.open(SNAPSHOT, &SnapshotRequest {}).await?;
            Ok((connection, chunks))
        })
        .await?;
    let endpoint = connection.endpoint();
    let mut file = File::create(path).map_err(Error::io(path))?;
    let mut bytes = 0;
    loop {
        match chunks.next::<SnapshotResponse>().await {
            Ok(Some(chunk)) => {
                file.write_all(&chunk.blob).map_err(Error::io(path))?;
                bytes += chunk.blob.len();
                let (mib, left_mib) = (bytes >> 20, chunk.remaining_bytes >> 20);
                progress
                    .show(format!("snapshot of {endpoint}: {mib} MiB, {left_mib} MiB remaining"));
            }
            Ok(None) => break,
            Err(error) => {
                source.endpoints.fail_over(&connection);
                let reason = error.reason();
                return Err(Error::Unreachable(format!("{endpoint}: snapshot: {reason}")));
            }
        }
    }
    drop(file);
    if SnapshotDigest::check(path)? != SnapshotDigest::Valid {
        source.endpoints.fail_over(&connection);
        let reason = "the snapshot is damaged or truncated";
        return Err(Error::Unreachable(format!("{endpoint}: {reason}")));
    }
    Ok(())
}
