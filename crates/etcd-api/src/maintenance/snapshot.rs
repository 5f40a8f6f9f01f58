//! Streams a snapshot: a database file of etcd, which is made while it is sent.

use std::io;
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::{Bytes, BytesMut};
use etcd_apply::Views;
use etcd_budget::{Budget, Client, Cost, Pool, Reservation};
use etcd_metrics::Stopwatch;
use etcd_proto::etcdserverpb::{ResponseHeader, SnapshotResponse};
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::Error;
use crate::admission::accounting::Admission;
use crate::call::response_header::ResponseHeaders;
use crate::maintenance::snapshot_file::Source;

/// The maximum number of bytes of the file in a message (etcd: 32 KiB).
const CHUNK_BYTES: usize = 32 << 10;
/// The same for files of at least `LARGE_FILE_BYTES`. Fewer messages save time on both sides. With its
/// other fields, such a message fills an allocation of 48 KiB.
const LARGE_CHUNK_BYTES: usize = 47 << 10;
const LARGE_FILE_BYTES: u64 = 64 << 20;
/// About how many bytes of the file are read at once.
const PART_BYTES: usize = 128 << 10;

/// The responses of a call.
pub(crate) type Messages = BoxStream<'static, Result<SnapshotResponse, Status>>;

/// Consecutive messages.
type Part = Vec<SnapshotResponse>;
type Parts = mpsc::Sender<Result<Part, Status>>;

/// The maximum number of snapshots that are sent at a time. Each keeps replaced data on disk.
const MAX_SNAPSHOTS: usize = 1024;
/// The memory of a snapshot while it is measured, which reads whole index files.
const MEASURING_BYTES: usize = 10 << 20;
/// Its memory while it is sent: two parts of short records, and the send buffers.
const SENDING_BYTES: usize = 896 << 10;
/// A longer record needs memory in addition to `SENDING_BYTES`.
const SHORT_RECORD_BYTES: usize = 64 << 10;
/// The number of copies of a record in memory while it is read: compressed, in its block, in its
/// leaf and in its pages.
const RECORD_COPIES: usize = 4;

/// What all calls of Snapshot share.
pub(crate) struct SnapshotSender {
    pub(super) views: Views,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) admission: Arc<Admission>,
}

/// Sends the current state as fast as the client takes it. It writes nothing to disk and blocks no
/// write: the storage keeps replaced data until the stream ends.
pub(crate) fn start(snapshots: Arc<SnapshotSender>, client: Client, source: Source) -> Messages {
    let (sender, parts) = mpsc::channel(1);
    tokio::spawn(async move {
        let started = Stopwatch::start();
        let sent = tokio::select! {
            biased;
            sent = send(&snapshots, &client, &source, &sender) => sent,
            () = sender.closed() => Ok(None),
        };
        match sent {
            Ok(Some(bytes)) => {
                let cost = Cost { requests: 1, bytes };
                snapshots.admission.budget().usage().record(&client, "Snapshot", b"", cost);
                snapshots.views.metrics().copies.record_duration(started.elapsed());
                tracing::info!(
                    total_bytes = bytes,
                    "successfully sent database snapshot to client"
                );
            }
            Ok(None) => tracing::info!("a client disconnected during a snapshot transfer"),
            // The client may have gone.
            Err(error) => {
                drop(sender.send(Err(source.explain(&snapshots.views, error).into())).await)
            }
        }
    });
    with_digest(parts)
}

/// Puts the SHA-256 of the file into the empty message that follows it. The task of the call computes that while the
/// next part is read.
fn with_digest(parts: mpsc::Receiver<Result<Part, Status>>) -> Messages {
    let messages = ReceiverStream::new(parts).flat_map(|part| {
        let (messages, error) = part.map_or_else(|it| (Vec::new(), Some(it)), |it| (it, None));
        stream::iter(messages.into_iter().map(Ok).chain(error.map(Err)))
    });
    let mut digest = Context::new(&SHA256);
    Box::pin(messages.map(move |message| {
        let mut message = message?;
        match message.blob.is_empty() {
            true => message.blob = Bytes::copy_from_slice(digest.clone().finish().as_ref()),
            false => digest.update(&message.blob),
        }
        Ok(message)
    }))
}

/// Waits for the turn and the memory of a snapshot.
async fn admit(budget: &Budget, client: &Client) -> Result<[Reservation; 2], etcd_budget::Error> {
    let turn = budget.reserve(Pool::Snapshots, client, Pool::MIN_BYTES / MAX_SNAPSHOTS).await?;
    Ok([turn, budget.reserve(Pool::Lists, client, MEASURING_BYTES).await?])
}

/// Returns the size of the file, or `None` if the client has gone. While it waits for the client, it holds no thread,
/// and reserves only what it has read.
async fn send(
    snapshots: &SnapshotSender,
    client: &Client,
    source: &Source,
    sender: &Parts,
) -> Result<Option<u64>, Error> {
    let budget = snapshots.admission.budget();
    let [_turn, mut memory] = admit(budget, client).await?;
    let sorting_bytes = source.sorting_bytes(&snapshots.views)?;
    if sorting_bytes > 0 {
        memory = memory.wait_for(MEASURING_BYTES + sorting_bytes).await;
    }
    // The snapshot has at least the revision of this header.
    let header = snapshots.headers.added_header();
    let file = source.measure(&snapshots.views, client).await?;
    let kept_bytes = SENDING_BYTES + file.memory_bytes();
    memory.resize(kept_bytes);
    let (total_bytes, longest) = (file.byte_size(), file.longest_record_bytes());
    let version = file.storage_version().unwrap_or_default().to_owned();
    tracing::info!(total_bytes, storage_version = version, "sending database snapshot to client");
    let mut reading = (file, Chunks::new(header, total_bytes, version));
    loop {
        let Ok(slot) = sender.reserve().await else { return Ok(None) };
        if longest > SHORT_RECORD_BYTES {
            memory = memory.wait_for(kept_bytes + RECORD_COPIES * longest).await;
        }
        let unread = usize::try_from(reading.1.remaining).unwrap_or(usize::MAX);
        let read = budget.read_page(unread, move || {
            let is_last = reading.0.write_next(PART_BYTES, &mut reading.1);
            (is_last, reading)
        });
        let is_last;
        (is_last, reading) = read.await.ok_or(Error::Stopped)?;
        let is_last = is_last?;
        let part = reading.1.take_part(is_last);
        let bytes: usize = part.iter().map(|message| message.blob.len()).sum();
        let excess = bytes.saturating_sub(2 * PART_BYTES);
        memory.resize(kept_bytes + excess);
        slot.send(Ok(part));
        // Keep the memory reserved until this part is sent. To find out when that is, queue an
        // empty part behind it, and wait until the call has taken that.
        if (excess > 0 || is_last) && sender.send(Ok(Part::new())).await.is_ok() {
            drop(sender.reserve().await);
            memory.resize(kept_bytes);
        }
        if is_last {
            return Ok(Some(total_bytes));
        }
    }
}

/// Splits the file into messages.
struct Chunks {
    header: Option<ResponseHeader>,
    /// Bytes of the file that are in no message yet.
    remaining: u64,
    chunk_bytes: usize,
    version: String,
    buffer: BytesMut,
    messages: Part,
}

impl Chunks {
    fn new(header: Option<ResponseHeader>, remaining: u64, version: String) -> Chunks {
        let chunk_bytes =
            if remaining < LARGE_FILE_BYTES { CHUNK_BYTES } else { LARGE_CHUNK_BYTES };
        let (buffer, messages) = Default::default();
        Chunks { header, remaining, chunk_bytes, version, buffer, messages }
    }

    /// The complete messages. The last part has the rest of the file, and an empty message for its digest.
    fn take_part(&mut self, is_last: bool) -> Part {
        if is_last {
            if !self.buffer.is_empty() {
                self.end_message();
            }
            self.end_message();
        }
        std::mem::take(&mut self.messages)
    }

    fn end_message(&mut self) {
        let blob = self.buffer.split().freeze();
        self.remaining -= blob.len() as u64;
        let (remaining_bytes, version) = (self.remaining, self.version.clone());
        self.messages.push(SnapshotResponse {
            header: self.header,
            remaining_bytes,
            blob,
            version,
        });
    }
}

impl io::Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.reserve(self.chunk_bytes - self.buffer.len());
        let taken = bytes.len().min(self.chunk_bytes - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        if self.buffer.len() == self.chunk_bytes {
            self.end_message();
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use futures_util::future::try_join_all;

    use super::*;

    async fn take_all_turns(budget: &Budget, client: &Client) -> Vec<[Reservation; 2]> {
        try_join_all((0..MAX_SNAPSHOTS).map(|_| admit(budget, client))).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_waits_for_its_turn() {
        let (budget, client) = (Budget::default(), Client::default());
        let mut running = take_all_turns(&budget, &client).await;
        let mut waiting = Box::pin(admit(&budget, &client));
        assert!((&mut waiting).now_or_never().is_none());
        running.pop();
        assert!(waiting.await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn the_snapshot_of_one_user_passes_the_many_of_another() {
        let budget = Budget::default();
        let [flood, backup] =
            ["flood", "backup"].map(|user| Client { address: None, user: user.into() });
        let mut running = take_all_turns(&budget, &flood).await;
        let mut waiting = [&flood, &flood, &backup].map(|client| Box::pin(admit(&budget, client)));
        assert!(waiting.iter_mut().all(|snapshot| snapshot.now_or_never().is_none()));
        running.pop();
        let [.., last] = waiting;
        assert!(matches!(last.now_or_never(), Some(Ok(_))));
    }
}
