//! Streams a snapshot: a database file of etcd, which is made while it is sent.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use etcd_apply::Views;
use etcd_budget::{Budget, Client, Cost, Pool, Reservation};
use etcd_metrics::Stopwatch;
use etcd_proto::etcdserverpb::{ResponseHeader, SnapshotResponse};
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::admission::accounting::Admission;
use crate::call::response_header::ResponseHeaders;
use crate::{Api, Error};

/// The maximum number of bytes of the file in a message (etcd: 32 KiB).
const CHUNK_BYTES: usize = 32 << 10;
/// The same for files of at least `LARGE_FILE_BYTES`. Fewer messages save time on both sides. With its
/// other fields, such a message fills an allocation of 48 KiB.
const LARGE_CHUNK_BYTES: usize = 47 << 10;
const LARGE_FILE_BYTES: u64 = 64 << 20;
/// The maximum number of messages that wait for a slow client.
const MESSAGE_QUEUE: usize = 1;

/// The responses of a call.
pub(crate) type Messages = BoxStream<'static, Result<SnapshotResponse, Status>>;

/// The maximum number of snapshots that are sent at a time. Each has a thread, which waits for its
/// client.
const MAX_SNAPSHOTS: usize = 1024;
/// The memory of a snapshot while it is measured, which reads whole index files.
const MEASURING_BYTES: usize = 10 << 20;
/// Its memory while it is sent: its thread, its pages, its messages and the send buffers.
const SENDING_BYTES: usize = 896 << 10;
/// How often a record is in memory: compressed, in its block, in its leaf and in its pages.
const RECORD_COPIES: usize = 4;

/// What all calls of Snapshot share.
pub(crate) struct SnapshotSender {
    views: Views,
    headers: Arc<ResponseHeaders>,
    admission: Arc<Admission>,
}

impl SnapshotSender {
    pub(crate) fn new(api: &Api) -> Arc<SnapshotSender> {
        Arc::new(SnapshotSender {
            views: api.views.clone(),
            headers: ResponseHeaders::new(api),
            admission: Admission::new(api),
        })
    }
}

/// Sends the current state as fast as the client takes it. It writes nothing to disk and blocks no
/// write: the storage keeps replaced data until the stream ends.
pub(crate) fn start(snapshots: Arc<SnapshotSender>, client: Client) -> Messages {
    let (sender, messages) = mpsc::channel(MESSAGE_QUEUE);
    tokio::spawn(async move {
        let admitted = tokio::select! {
            admitted = admit(snapshots.admission.budget(), &client) => admitted,
            () = sender.closed() => return,
        };
        let reservations = match admitted {
            Ok(reservations) => reservations,
            Err(error) => return drop(sender.send(Err(Error::from(error).into())).await),
        };
        // Use a dedicated thread, because waiting for clients would exhaust the runtime's blocking
        // threads.
        let thread = std::thread::Builder::new().name("snapshot".to_owned());
        let error_sender = sender.clone();
        let sending = thread.spawn(move || {
            let [_thread, mut memory] = reservations;
            let started = Stopwatch::start();
            let sent = send(&snapshots, &mut memory, &sender);
            if let Ok(bytes) = sent {
                snapshots.admission.budget().usage().record(
                    &client,
                    "Snapshot",
                    b"",
                    Cost { requests: 1, bytes },
                );
                snapshots.views.figures.copies.record_duration(started.elapsed());
            }
            finish(sent, &sender);
        });
        if let Err(error) = sending {
            let _ = error_sender.send(Err(Status::resource_exhausted(error.to_string()))).await;
        }
    });
    with_digest(messages)
}

/// Puts the SHA-256 of the file into the empty message that follows it. The task of the call computes that while the
/// thread reads on.
fn with_digest(messages: mpsc::Receiver<Result<SnapshotResponse, Status>>) -> Messages {
    let mut digest = Sha256::new();
    Box::pin(ReceiverStream::new(messages).map(move |message| {
        let mut message = message?;
        match message.blob.is_empty() {
            true => message.blob = Bytes::copy_from_slice(&digest.finalize_reset()),
            false => digest.update(&message.blob),
        }
        Ok(message)
    }))
}

/// Waits for the thread and the memory of a snapshot.
async fn admit(budget: &Budget, client: &Client) -> Result<[Reservation; 2], etcd_budget::Error> {
    let thread = budget.reserve(Pool::Snapshots, client, Pool::MIN_BYTES / MAX_SNAPSHOTS).await?;
    Ok([thread, budget.reserve(Pool::Lists, client, MEASURING_BYTES).await?])
}

/// Logs the end of a snapshot, or sends the error to the client.
fn finish(
    sent: Result<u64, etcd_apply::Error>,
    sender: &mpsc::Sender<Result<SnapshotResponse, Status>>,
) {
    match sent {
        Ok(bytes) => {
            tracing::info!(total_bytes = bytes, "successfully sent database snapshot to client")
        }
        Err(_) if sender.is_closed() => {
            tracing::info!("a client disconnected during a snapshot transfer")
        }
        Err(error) => {
            // The client may have gone.
            let _ = sender.blocking_send(Err(Error::from(error).into()));
        }
    }
}

fn send(
    snapshots: &SnapshotSender,
    memory: &mut Reservation,
    sender: &mpsc::Sender<Result<SnapshotResponse, Status>>,
) -> Result<u64, etcd_apply::Error> {
    // The snapshot has at least the revision of this header.
    let header = snapshots.headers.added_header();
    snapshots.views.buckets(|buckets| {
        let layout = buckets.measure()?;
        memory.resize(SENDING_BYTES + RECORD_COPIES * buckets.longest_record_bytes());
        let version = buckets.storage_version().unwrap_or_default().to_owned();
        tracing::info!(
            total_bytes = layout.byte_size(),
            storage_version = version,
            "sending database snapshot to client"
        );
        let mut chunks = Chunks::new(sender, header, layout.byte_size(), version);
        buckets.write(layout, &mut chunks)?;
        chunks.finish().map_err(etcd_bolt::Error::from)?;
        Ok(layout.byte_size())
    })
}

/// Splits the file into messages.
struct Chunks<'s> {
    sender: &'s mpsc::Sender<Result<SnapshotResponse, Status>>,
    header: Option<ResponseHeader>,
    /// Bytes of the file that are not sent yet.
    remaining: u64,
    chunk_bytes: usize,
    version: String,
    buffer: BytesMut,
}

impl<'s> Chunks<'s> {
    fn new(
        sender: &'s mpsc::Sender<Result<SnapshotResponse, Status>>,
        header: Option<ResponseHeader>,
        remaining: u64,
        version: String,
    ) -> Chunks<'s> {
        let chunk_bytes =
            if remaining < LARGE_FILE_BYTES { CHUNK_BYTES } else { LARGE_CHUNK_BYTES };
        Chunks { sender, header, remaining, chunk_bytes, version, buffer: BytesMut::new() }
    }

    /// Sends the rest of the file, and an empty message for its digest.
    fn finish(mut self) -> io::Result<()> {
        if !self.buffer.is_empty() {
            self.send_buffer()?;
        }
        self.send(Bytes::new())
    }

    fn send_buffer(&mut self) -> io::Result<()> {
        let blob = self.buffer.split().freeze();
        self.remaining -= blob.len() as u64;
        self.send(blob)
    }

    fn send(&self, blob: Bytes) -> io::Result<()> {
        let (remaining_bytes, version) = (self.remaining, self.version.clone());
        let message = SnapshotResponse { header: self.header, remaining_bytes, blob, version };
        let sent = self.sender.blocking_send(Ok(message));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl io::Write for Chunks<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.reserve(self.chunk_bytes - self.buffer.len());
        let taken = bytes.len().min(self.chunk_bytes - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        if self.buffer.len() == self.chunk_bytes {
            self.send_buffer()?;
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

    async fn take_all_threads(budget: &Budget, client: &Client) -> Vec<[Reservation; 2]> {
        try_join_all((0..MAX_SNAPSHOTS).map(|_| admit(budget, client))).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_waits_for_a_thread() {
        let (budget, client) = (Budget::default(), Client::default());
        let mut running = take_all_threads(&budget, &client).await;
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
        let mut running = take_all_threads(&budget, &flood).await;
        let mut waiting = [&flood, &flood, &backup].map(|client| Box::pin(admit(&budget, client)));
        assert!(waiting.iter_mut().all(|snapshot| snapshot.now_or_never().is_none()));
        running.pop();
        let [.., last] = waiting;
        assert!(matches!(last.now_or_never(), Some(Ok(_))));
    }
}
