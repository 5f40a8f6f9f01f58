//! The command `snapshot save`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Instant;

use etcd_cli::{Failure, ParsedArgs, size};
use etcd_config::duration;
use etcd_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};

use super::{Command, MAINTENANCE};
use crate::Result;
use crate::arguments::exactly;
use crate::client::Client;
use crate::client::method;
use crate::log::log;
use crate::settings::Settings;
use crate::terminal::{print, progress_bar};

/// A snapshot is a multiple of this size, followed by a digest.
const SECTOR_BYTES: u64 = 512;
const DIGEST_BYTES: u64 = 32;

pub(super) const SNAPSHOT: Command = Command {
    name: "snapshot",
    about: "Manages etcd node snapshots",
    examples: include_str!("help/snapshot.txt").trim_ascii_end(),
    group: MAINTENANCE,
    subcommands: &[SAVE],
    ..Command::EMPTY
};

const SAVE: Command = Command {
    name: "save",
    synopsis: "save <filename> [flags]",
    about: "Stores an etcd node backend snapshot to a given file",
    examples: include_str!("help/snapshot.txt").trim_ascii_end(),
    action: run!(save),
    ..Command::EMPTY
};

async fn save(args: &ParsedArgs) -> Result {
    let [path] = exactly(args, "snapshot save expects one argument <filename>")?;
    let Settings { args, config, .. } = Settings::read(args).await?;
    // Invalid TLS files have their own exit code.
    config.dialer()?;
    if config.endpoints.len() != 1 {
        return Err(Failure::interrupted(format!(
            "snapshot must be requested to one selected node, not multiple [{}]",
            config.endpoints.join(" ")
        )));
    }
    let interrupted = |failure: Failure| Failure::interrupted(failure.message);
    let client = Client::connect(config).await.map_err(interrupted)?;
    let client = if args.is_set("command-timeout") { client.timed() } else { client };
    let part = format!("{path}.part");
    let saved =
        download(&client, &part).await.and_then(|version| publish(&part, &path).map(|()| version));
    let version = saved.map_err(|failure| {
        // The file may not have been created.
        let _ = fs::remove_file(&part);
        interrupted(failure)
    })?;
    print(format!("Snapshot saved at {path}\n"))?;
    if !version.is_empty() {
        print(format!("Server version {version}\n"))?;
    }
    Ok(())
}

/// Writes and syncs the file `part`, and returns the server's storage version.
async fn download(client: &Client, part: &str) -> Result<String> {
    let reason = |call, error: io::Error| Failure::io(call, Path::new(part), &error).message;
    let failed =
        |verb, reason: String| Failure::error(format!("could not {verb} snapshot: {reason}"));
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(part);
    let mut file = file.map_err(|error| {
        Failure::error(format!("could not open {part} ({})", reason("open", error)))
    })?;
    log("info", "created temporary db file", &[("path", part)]);
    let start = Instant::now();
    let mut stream = client
        .open(method::SNAPSHOT, &SnapshotRequest {})
        .await
        .map_err(|error| Failure::error(error.with_code()))?;
    let endpoint = ("endpoint", client.config.endpoints[0].as_str());
    log("info", "opened snapshot stream; downloading", &[]);
    log("info", "fetching snapshot", &[endpoint]);
    let first: SnapshotResponse = stream.receive().await?;
    let version = first.version.clone();
    let total = first.blob.len() as u64 + first.remaining_bytes + DIGEST_BYTES;
    let bar = progress_bar(total, "{wide_bar} {bytes}/{total_bytes}, {bytes_per_sec}, {eta} left");
    let (mut next, mut bytes) = (Some(first), 0);
    while let Some(SnapshotResponse { blob, .. }) = next {
        file.write_all(&blob).map_err(|error| failed("write", reason("write", error)))?;
        bytes += blob.len() as u64;
        bar.set_position(bytes);
        next = client
            .limit(stream.next())
            .await
            .map_err(|error| failed("write", error.to_string()))?;
    }
    bar.finish_and_clear();
    log("info", "completed snapshot read; closing", &[]);
    if bytes % SECTOR_BYTES != DIGEST_BYTES {
        return Err(Failure::error(format!("sha256 checksum not found [bytes: {bytes}]")));
    }
    file.sync_all().map_err(|error| failed("fsync", reason("sync", error)))?;
    let took = duration::format(start.elapsed());
    log(
        "info",
        "fetched snapshot",
        &[endpoint, ("size", &size(bytes)), ("took", &took), ("etcd-version", &version)],
    );
    Ok(version)
}

/// Gives the complete file its name.
fn publish(part: &str, path: &str) -> Result {
    // Go's rename reports any directory as an existing file.
    let renamed = fs::rename(part, path).map_err(|error| match error.kind() {
        io::ErrorKind::IsADirectory => rustix::io::Errno::EXIST.into(),
        _ => error,
    });
    renamed.map_err(|error| {
        let reason = Failure::io(&format!("rename {part}"), Path::new(path), &error).message;
        Failure::error(format!("could not rename {part} to {path} ({reason})"))
    })?;
    // Some file systems for backups cannot sync a directory.
    if let Err(error) =
        File::open(Path::new(path).with_file_name(".")).and_then(|directory| directory.sync_all())
    {
        log("warn", "could not sync the directory", &[("error", &error.to_string())]);
    }
    log("info", "saved", &[("path", path)]);
    Ok(())
}
