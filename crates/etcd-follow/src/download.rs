//! Downloads a snapshot of the source.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use etcd_migration::SnapshotDigest;
use etcd_proto::etcdserverpb::SnapshotRequest;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_transport::Dialer;

use crate::Error;
use crate::progress::Progress;
use crate::source::{RESPONSE_BYTES_MAX, Source};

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
        .call(OPEN_TIMEOUT, async |connection| {
            // A linearizable read first: a lagging member would send revisions that are already
            // compacted.
            connection.revision().await?;
            let mut client = MaintenanceClient::new(connection.channel.clone())
                .max_decoding_message_size(RESPONSE_BYTES_MAX);
            let chunks =
                client.snapshot(connection.request(SnapshotRequest {})).await?.into_inner();
            Ok((connection.clone(), chunks))
        })
        .await?;
    let endpoint = source.endpoint(&connection);
    let mut file = File::create(path).map_err(Error::io(path))?;
    let mut bytes = 0;
    loop {
        match chunks.message().await {
            Ok(Some(chunk)) => {
                file.write_all(&chunk.blob).map_err(Error::io(path))?;
                bytes += chunk.blob.len();
                let (mib, left_mib) = (bytes >> 20, chunk.remaining_bytes >> 20);
                progress
                    .show(format!("snapshot of {endpoint}: {mib} MiB, {left_mib} MiB remaining"));
            }
            Ok(None) => break,
            Err(status) => {
                source.fail_over(&connection);
                let reason = Dialer::reason(&status);
                return Err(Error::Unreachable(format!("{endpoint}: snapshot: {reason}")));
            }
        }
    }
    drop(file);
    if SnapshotDigest::check(path)? != SnapshotDigest::Valid {
        source.fail_over(&connection);
        let reason = "the snapshot is damaged or truncated";
        return Err(Error::Unreachable(format!("{endpoint}: {reason}")));
    }
    Ok(())
}
