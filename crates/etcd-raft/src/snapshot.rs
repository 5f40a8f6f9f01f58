//! The files of a snapshot, and the transfer of all of them in one stream, to and from members of earlier releases.
//! Other members use the module `transfer`.

pub(crate) mod transfer;

use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use etcd_metrics::Stopwatch;
use etcd_proto::raftpb::snapshot_chunk::Part;
use etcd_proto::raftpb::{Message, SnapshotChunk, SnapshotEnd, SnapshotFile};
use etcd_storage::Storage;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};

use crate::log::retention_pins::RetentionPin;
use crate::openraft_types::{TypeConfig, Vote};
use crate::peer_stream::codec;
use crate::peer_stream::route::{Connect, Route, client, with_metadata};
use crate::tasks::Tasks;
use crate::{Applied, Metrics};

/// Bytes of a file in one message.
const CHUNK_BYTES: usize = 256 << 10;
/// Chunks that are read and not sent yet.
const CHUNKS_IN_FLIGHT: usize = 4;
/// How long the receiver waits for a chunk. A half-open connection would keep its permit for ever.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(120);

/// A snapshot as openraft knows it.
pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFiles>;

/// The files of a snapshot.
#[derive(Debug)]
pub(crate) enum SnapshotFiles {
    /// None yet. The checkpoint is made when a member needs it, from the state at that time. The pin keeps the
    /// entries after the position in the snapshot's metadata, from where openraft continues.
    Deferred(RetentionPin),
    /// Received, complete and verified.
    Received(ScratchDirectory),
}

/// A directory that is removed on drop, unless it was moved before.
#[derive(Debug)]
pub(crate) struct ScratchDirectory(pub(crate) PathBuf);

impl ScratchDirectory {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        // The directory is gone if its snapshot was installed. After any other failure the next
        // start removes it.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Why a snapshot was not sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error(transparent)]
    Raft(#[from] crate::Error),
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("{}", .0.message())]
    Peer(#[from] Status),
}

impl SendError {
    /// The longest pause after a first failure. A broken connection may work again at once, but a disk may be full
    /// for hours.
    pub(crate) fn max_backoff(&self) -> Duration {
        let broken = [Code::Unavailable, Code::Unknown, Code::Cancelled];
        match self {
            SendError::Peer(status) if broken.contains(&status.code()) => Duration::from_secs(1),
            _ => Duration::from_secs(10),
        }
    }
}

/// Makes a checkpoint of the state and sends it. Returns the response of the member, which it sends when the snapshot
/// is installed.
pub(crate) async fn send(
    storage: &Storage,
    vote: &Vote,
    route: &Route,
    connect: &Connect,
    tasks: &Tasks,
) -> Result<Message, SendError> {
    let from = storage.clone();
    let directory = scratch_directory(storage, "sending");
    let checkpoint = tasks.run_blocking(move || {
        let scratch = ScratchDirectory(directory);
        from.checkpoint(&scratch.0).map_err(crate::Error::from)?;
        // The receiver may run release 0.1.0.
        from.decompress_checkpoint(&scratch.0).map_err(crate::Error::from)?;
        let applied = Applied::load_checkpoint(&scratch.0)?;
        Ok::<_, SendError>((scratch, applied))
    });
    let (scratch, applied) = checkpoint.await??;
    let header = Message {
        from: route.from.0,
        to: route.to.0,
        ..codec::snapshot_to_wire(vote, applied.position)
    };
    let index = applied.position.index;
    tracing::info!(peer = %route.to, index, "sending database snapshot");
    let (chunks, stream) = mpsc::channel(CHUNKS_IN_FLIGHT);
    let reader = tasks.clone();
    let reading = tokio::spawn(async move {
        let read = read_files(header, &scratch.0, &chunks, &reader).await;
        (read, scratch)
    });
    let request = with_metadata(Request::new(ReceiverStream::new(stream)), route);
    let channel = connect(&route.urls.current()).map_err(Status::unavailable)?;
    let answer = client(channel).snapshot(request).await;
    let answer = answer.inspect_err(|status| route.gate.record_refusal(status));
    let (read, scratch) = reading.await.map_err(std::io::Error::other)?;
    if answer.as_ref().is_err_and(|status| status.code() == Code::DataLoss) {
        // The snapshot arrived as it was sent, so this member's own files may be damaged.
        let own = storage.clone();
        let verified = tasks.run_blocking(move || own.verify_own(&scratch.0)).await?;
        verified.map_err(crate::Error::from)?;
    }
    let (answer, bytes) = (answer?, read?);
    tracing::info!(peer = %route.to, index, bytes, "sent database snapshot");
    Ok(answer.into_inner())
}

/// Sends the files of `directory`, and returns their bytes. Returns early, without an error, if the receiver is gone:
/// the call itself has the error.
async fn read_files(
    header: Message,
    directory: &Path,
    chunks: &mpsc::Sender<SnapshotChunk>,
    tasks: &Tasks,
) -> std::io::Result<u64> {
    let send = |part| async move { chunks.send(SnapshotChunk { part: Some(part) }).await.is_ok() };
    let mut bytes = 0;
    let mut checksum = 0;
    if !send(Part::Header(header)).await {
        return Ok(bytes);
    }
    let listed = directory.to_owned();
    for announced in tasks.run_blocking(move || list_files(&listed)).await?? {
        let (path, size) = (directory.join(&announced.name), announced.size);
        let file = Arc::new(tasks.run_blocking(move || std::fs::File::open(path)).await??);
        if !send(Part::File(announced)).await {
            return Ok(bytes);
        }
        for _ in 0..size.div_ceil(CHUNK_BYTES as u64) {
            let file = file.clone();
            let chunk;
            (chunk, checksum) = tasks.run_blocking(move || read_chunk(&file, checksum)).await??;
            bytes += chunk.len() as u64;
            if !send(Part::Data(chunk)).await {
                return Ok(bytes);
            }
        }
    }
    send(Part::End(SnapshotEnd { crc32c: checksum, bytes })).await;
    Ok(bytes)
}

/// The files of a directory, in an order that does not depend on the file system.
fn list_files(directory: &Path) -> std::io::Result<Vec<SnapshotFile>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        files.push(SnapshotFile { name, size: entry.metadata()?.len() });
    }
    files.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(files)
}

/// Reads the next chunk of a file, and adds it to the checksum.
fn read_chunk(file: &std::fs::File, checksum: u32) -> std::io::Result<(Bytes, u32)> {
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    file.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
    let checksum = crc32c::crc32c_append(checksum, &chunk);
    Ok((chunk.into(), checksum))
}

/// Receives a snapshot into a directory beside the state, and verifies it.
pub(crate) async fn receive(
    storage: &Storage,
    metrics: &Arc<Metrics>,
    mut chunks: Streaming<SnapshotChunk>,
    tasks: &Tasks,
) -> Result<(Message, Applied, SnapshotFiles), Status> {
    let started = Stopwatch::start();
    let header = match next_chunk(&mut chunks).await?.and_then(|chunk| chunk.part) {
        Some(Part::Header(header)) => header,
        _ => return Err(Status::invalid_argument("a snapshot starts with its header")),
    };
    let directory = scratch_directory(storage, "receiving");
    let (parts, received) = mpsc::channel::<Part>(CHUNKS_IN_FLIGHT);
    let writing =
        tokio::spawn(write_files(directory.clone(), received, metrics.clone(), tasks.clone()));
    while let Some(chunk) = next_chunk(&mut chunks).await? {
        let Some(part) = chunk.part else { continue };
        if parts.send(part).await.is_err() {
            // The writer has failed. Its error is returned below.
            break;
        }
    }
    drop(parts);
    let written = writing.await.map_err(|error| Status::internal(error.to_string()))?;
    let scratch = written.map_err(|error| write_error(&directory, &error))?;
    metrics.snapshot_saves.record_duration(started.elapsed());
    let (applied, files) = verify(scratch, tasks).await?;
    Ok((header, applied, files))
}

async fn next_chunk(
    chunks: &mut Streaming<SnapshotChunk>,
) -> Result<Option<SnapshotChunk>, Status> {
    let silent =
        |_| Status::unavailable(format!("the other member sent nothing for {CHUNK_TIMEOUT:?}"));
    tokio::time::timeout(CHUNK_TIMEOUT, chunks.message()).await.map_err(silent)?
}

/// The status for a snapshot that could not be written to `directory`.
pub(crate) fn write_error(directory: &Path, error: &std::io::Error) -> Status {
    let text = format!("cannot write a snapshot to {}: {error}", directory.display());
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Status::resource_exhausted(text),
        _ => Status::internal(text),
    }
}

/// Verifies the contents of a received snapshot, and reads its position.
pub(crate) async fn verify(
    scratch: ScratchDirectory,
    tasks: &Tasks,
) -> Result<(Applied, SnapshotFiles), Status> {
    let checked = tasks.run_blocking(move || {
        // Damage on the sender's disk must be found before this replaces the member's own state.
        Storage::verify_checkpoint(&scratch.0).map_err(crate::Error::from)?;
        Ok::<_, crate::Error>((Applied::load_checkpoint(&scratch.0)?, scratch))
    });
    let (applied, scratch) = checked.await?.map_err(|error| {
        Status::data_loss(format!("the snapshot arrived intact, but is unusable: {error}"))
    })?;
    Ok((applied, SnapshotFiles::Received(scratch)))
}

/// Writes parts until their sender is gone. An incomplete snapshot is removed on a blocking thread.
async fn write_files(
    directory: PathBuf,
    mut parts: mpsc::Receiver<Part>,
    metrics: Arc<Metrics>,
    tasks: Tasks,
) -> std::io::Result<ScratchDirectory> {
    let mut writer = tasks.run_blocking(move || PartWriter::create(directory, metrics)).await??;
    while let Some(part) = parts.recv().await {
        writer = tasks.run_blocking(move || writer.write(part).map(|()| writer)).await??;
    }
    tasks.run_blocking(move || writer.finish()).await?
}

/// Writes the parts of a snapshot to files, and checks that they are complete and unchanged.
struct PartWriter {
    /// Declared before `directory`: the file is closed before it is removed.
    file: Option<(std::fs::File, u64)>,
    directory: ScratchDirectory,
    metrics: Arc<Metrics>,
    bytes: u64,
    checksum: u32,
    complete: bool,
}

impl PartWriter {
    fn create(directory: PathBuf, metrics: Arc<Metrics>) -> std::io::Result<PartWriter> {
        let directory = ScratchDirectory(directory);
        std::fs::create_dir_all(&directory.0)?;
        Ok(PartWriter { directory, metrics, file: None, bytes: 0, checksum: 0, complete: false })
    }

    fn write(&mut self, part: Part) -> std::io::Result<()> {
        match part {
            Part::Header(_) => Err(invalid("a second header")),
            Part::File(file) => self.start(&file),
            Part::Data(data) => {
                let (file, left) =
                    self.file.as_mut().ok_or_else(|| invalid("data outside any file"))?;
                *left = left
                    .checked_sub(data.len() as u64)
                    .ok_or_else(|| invalid("a file longer than announced"))?;
                self.bytes += data.len() as u64;
                self.checksum = crc32c::crc32c_append(self.checksum, &data);
                file.write_all(&data)
            }
            Part::End(end) => {
                self.close()?;
                if (end.bytes, end.crc32c) != (self.bytes, self.checksum) {
                    return Err(invalid("a wrong checksum"));
                }
                self.complete = true;
                Ok(())
            }
        }
    }

    fn start(&mut self, file: &SnapshotFile) -> std::io::Result<()> {
        self.close()?;
        // Only plain names: no file outside the directory may be written.
        let plain = Path::new(&file.name).file_name().is_some_and(|name| name == &file.name[..]);
        if !plain {
            return Err(invalid("a file name with a path"));
        }
        let created = std::fs::File::create_new(self.directory.0.join(&file.name))?;
        self.file = Some((created, file.size));
        Ok(())
    }

    fn close(&mut self) -> std::io::Result<()> {
        match self.file.take() {
            Some((file, 0)) => {
                let started = Stopwatch::start();
                file.sync_all()?;
                self.metrics.snapshot_syncs.record_duration(started.elapsed());
                Ok(())
            }
            Some(_) => Err(invalid("a file shorter than announced")),
            None => Ok(()),
        }
    }

    fn finish(self) -> std::io::Result<ScratchDirectory> {
        if !self.complete {
            return Err(invalid("no end"));
        }
        std::fs::File::open(&self.directory.0)?.sync_all()?;
        Ok(self.directory)
    }
}

pub(crate) fn invalid(what: &str) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, format!("the snapshot has {what}"))
}

/// A directory that no other snapshot uses.
pub(crate) fn scratch_directory(storage: &Storage, what: &str) -> PathBuf {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    storage.scratch_directory(&format!("{what}-{number}"))
}
