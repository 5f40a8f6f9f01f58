//! The command `snapshot save`.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Instant;

use etcd_cli::{Failure, ParsedArgs, printable, size};
use etcd_client_core::Client;
use etcd_client_core::freshness::Freshness;
use etcd_client_core::log::log;
use etcd_client_core::method;
use etcd_config::duration;
use etcd_console::arguments::exactly;
use etcd_console::settings::Settings;
use etcd_console::terminal::{print, progress_bar, prompt_on_stderr};
use etcd_console::{Command, MAINTENANCE, Result, run};
use etcd_proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};

use super::etcdutl;

/// A snapshot is a multiple of this size, followed by a digest.
const SECTOR_BYTES: u64 = 512;
const DIGEST_BYTES: u64 = 32;
/// The file goes to the disk in steps of this size.
const WRITEBACK_BYTES: u64 = 8 << 20;

pub(crate) const SNAPSHOT: Command = Command {
    name: "snapshot",
    about: "Manages etcd node snapshots",
    examples: include_str!("help/snapshot.txt").trim_ascii_end(),
    group: MAINTENANCE,
    subcommands: &[SAVE, etcdutl::RESTORE, etcdutl::STATUS],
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
    save_to(args, &path, |_| Ok(())).await
}

/// Saves a snapshot. Before a new file takes the place of `path`, `before_replacing` gets its name.
pub(super) async fn save_to(
    args: &ParsedArgs,
    path: &str,
    before_replacing: impl FnOnce(&str) -> Result,
) -> Result {
    let stdout = standard_output(path).inspect(|_| prompt_on_stderr());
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
    let limited = || if args.is_set("command-timeout") { client.timed() } else { client.clone() };
    // A snapshot that begins afterwards has all that the check has seen.
    let freshness = Freshness::of(&limited()).await;
    let freshness = freshness.map_err(|error| Failure::interrupted(error.with_code()))?;
    let client = limited();
    let version = if let Some(stdout) = stdout {
        download(&client, stdout, path).await.map_err(interrupted)?;
        // Any message would become part of the snapshot.
        return judge(freshness, path);
    } else if is_stream(path) {
        let file = create(path).map_err(interrupted)?;
        download(&client, file, path).await.map_err(interrupted)?
    } else if matches!(freshness, Freshness::Behind { .. }) && Path::new(path).exists() {
        // The earlier snapshot may have later writes.
        let aside = format!("{path}.stale");
        replace_file(&client, &aside, |_| Ok(())).await.map_err(interrupted)?;
        return judge(freshness, &aside);
    } else {
        replace_file(&client, path, before_replacing).await.map_err(interrupted)?
    };
    judge(freshness, path)?;
    print(format!("Snapshot saved at {path}\n"))?;
    if !version.is_empty() {
        print(format!("Server version {version}\n"))?;
    }
    Ok(())
}

/// Fails if a later snapshot can be had. A survivor's is the best there is, and launchers recover from it.
fn judge(freshness: Freshness, path: &str) -> Result {
    match freshness {
        Freshness::Current => Ok(()),
        Freshness::NoQuorum => {
            let message = "the member has no quorum, and no other member was found that serves, \
                           so the snapshot may lack the latest writes";
            log("warn", message, &[("path", path)]);
            Ok(())
        }
        Freshness::Behind { ahead } => Err(Failure::error(format!(
            "the snapshot was written to {path}, but may lack acknowledged writes: its member has \
             no quorum, while another one serves or has a later revision. Save a snapshot from {}",
            printable(&ahead.join(" or "))
        ))),
    }
}

/// The standard output, if `path` is `-` or another name of it.
fn standard_output(path: &str) -> Option<File> {
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned().ok()?);
    let id = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
    (path == "-" || id(fs::metadata(path).ok()?) == id(stdout.metadata().ok()?)).then_some(stdout)
}

/// Whether `path` is a pipe, a character device or an open file, which a rename must not replace.
fn is_stream(path: &str) -> bool {
    let kind = fs::metadata(path).map(|metadata| metadata.file_type());
    path.starts_with("/dev/fd/") || kind.is_ok_and(|kind| kind.is_fifo() || kind.is_char_device())
}

/// Replaces the file only with a complete snapshot. Returns the server's storage version.
async fn replace_file(
    client: &Client,
    path: &str,
    before_replacing: impl FnOnce(&str) -> Result,
) -> Result<String> {
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir()) {
        return Err(Failure::error(format!("{path} is a socket or a block device")));
    }
    let part = format!("{path}.part");
    let file = create(&part)?;
    log("info", "created temporary db file", &[("path", &part)]);
    let saved = download(client, file, &part).await;
    let saved = saved.and_then(|version| before_replacing(&part).map(|()| version));
    saved.and_then(|version| publish(&part, path).map(|()| version)).inspect_err(|_| {
        // The first error is the one to report.
        let _ = fs::remove_file(&part);
    })
}

fn create(path: &str) -> Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path).map_err(
        |error| {
            let reason = Failure::io("open", Path::new(path), &error).message;
            Failure::error(format!("could not open {path} ({reason})"))
        },
    )
}

/// Writes and syncs the file, and returns the server's storage version.
async fn download(client: &Client, mut file: File, path: &str) -> Result<String> {
    let reason = |call, error: io::Error| Failure::io(call, Path::new(path), &error).message;
    let failed =
        |verb, reason: String| Failure::error(format!("could not {verb} snapshot: {reason}"));
    if file.is_terminal() {
        return Err(failed("write", format!("{path} is a terminal, which would alter its bytes")));
    }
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
        if bytes % WRITEBACK_BYTES < blob.len() as u64 {
            start_writeback(&file);
        }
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
    if file.metadata()?.is_file() {
        file.sync_all().map_err(|error| failed("fsync", reason("sync", error)))?;
    }
    let took = duration::format(start.elapsed());
    log(
        "info",
        "fetched snapshot",
        &[endpoint, ("size", &size(bytes)), ("took", &took), ("etcd-version", &version)],
    );
    Ok(version)
}

/// Lets the kernel write the file's new pages now, and drop the written ones from its cache. One sync of gigabytes
/// would delay the log of a member on the same disk for seconds. Syncs in steps would make some file systems for
/// backups upload the whole file each time.
fn start_writeback(file: &File) {
    // This is only advice, and a pipe takes none. The sync at the end reports a failed write.
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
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
