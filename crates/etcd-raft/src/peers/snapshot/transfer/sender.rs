//! The leader's side of a transfer.

use std::path::Path;
use std::time::Duration;

use etcd_peer_protocol::{Connect, MAX_MESSAGE_BYTES};
use etcd_proto::raftpb::snapshots_client::SnapshotsClient;
use etcd_proto::raftpb::transfer_message::Step;
use etcd_proto::raftpb::{FileOffsets, Message, SnapshotOffer};
use etcd_storage::Storage;
use tokio_stream::StreamExt;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Status};

use super::digests;
use super::duplex::{self, Duplex, IDLE_TIMEOUT, out_of_order, silent};
use super::offer::{self, Missing};
use crate::Applied;
use crate::peers::peer_stream::codec;
use crate::peers::peer_stream::route::{Route, with_metadata};
use crate::peers::snapshot::{ScratchDirectory, SendError, invalid, scratch_directory};
use crate::runtime::tasks::Tasks;
use crate::types::openraft_types::Vote;

/// A receiver whose disk hangs still sends keep-alives. So each of its steps may take this long, plus the time to
/// process its bytes at [`MIN_DISK_SPEED`].
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// In bytes a second.
const MIN_DISK_SPEED: u64 = 4 << 20;

/// Sends a checkpoint of the state, and returns the response of the member once it has installed it.
///
/// The connection has a thread of its own, so no entry waits while gigabytes are copied and encrypted.
pub(crate) async fn send(
    storage: &Storage,
    vote: &Vote,
    route: &Route,
    connect: &Connect,
    tasks: &Tasks,
) -> Result<Message, SendError> {
    let (storage, route, connect) = (storage.clone(), route.clone(), connect.clone());
    let sender = Sender { storage, vote: *vote, route, connect, tasks: tasks.clone() };
    tasks.run_on_own_thread(sender.run()).await?
}

struct Sender {
    storage: Storage,
    vote: Vote,
    route: Route,
    connect: Connect,
    tasks: Tasks,
}

impl Sender {
    async fn run(self) -> Result<Message, SendError> {
        let Sender { storage, route, tasks, .. } = &self;
        let duplex = self.open().await.inspect_err(|status| route.gate.record_refusal(status))?;
        let pause = storage.internals().pause_conversions();
        let (checkpoint, offer) = self.checkpoint().await?;
        let sent = self.transfer(duplex, checkpoint.path(), offer).await;
        if matches!(&sent, Err(SendError::Peer(status)) if status.code() == Code::DataLoss) {
            // The snapshot arrived as it was sent, so this member's own files may be damaged.
            let storage = storage.clone();
            let verified = tasks
                .run_blocking(move || storage.internals().verify_own(checkpoint.path()))
                .await?;
            verified.map_err(crate::Error::from)?;
        }
        sent.inspect(|_| pause.end())
    }

    async fn open(&self) -> Result<Duplex, Status> {
        let channel = (self.connect)(&self.route.urls.current()).map_err(Status::unavailable)?;
        let mut client = SnapshotsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let (sent, messages) = duplex::outgoing();
        let request = with_metadata(Request::new(messages.map_while(Result::ok)), &self.route);
        let response = tokio::time::timeout(IDLE_TIMEOUT, client.transfer(request)).await;
        Ok(Duplex::new(sent, response.map_err(|_| silent())??.into_inner()))
    }

    async fn checkpoint(&self) -> Result<(ScratchDirectory, SnapshotOffer), SendError> {
        let (storage, vote) = (self.storage.clone(), self.vote);
        let (from, to) = (self.route.from.0, self.route.to.0);
        let work = move || {
            let checkpoint = ScratchDirectory(scratch_directory(&storage, "sending"));
            storage.checkpoint(checkpoint.path()).map_err(crate::Error::from)?;
            let applied = Applied::load_checkpoint(checkpoint.path())?;
            let header = Message { from, to, ..codec::snapshot_to_wire(&vote, applied.position) };
            let files = offer::list(checkpoint.path(), &format!("{from:x}-{}", header.vote_term))?;
            Ok((checkpoint, SnapshotOffer { header: Some(header), files }))
        };
        self.tasks.run_blocking(work).await?
    }

    async fn transfer(
        &self,
        mut duplex: Duplex,
        directory: &Path,
        offer: SnapshotOffer,
    ) -> Result<Message, SendError> {
        let (peer, index) = (self.route.to, offer.header.as_ref().map(|header| header.index));
        let total_bytes: u64 = offer.files.iter().map(|file| file.size).sum();
        tracing::info!(%peer, index, "sending database snapshot");
        let mut missing =
            with_step_timeout(total_bytes, self.negotiate(&mut duplex, directory, offer)).await??;
        let bytes = missing.bytes();
        while missing.bytes() > 0 {
            let chunk;
            (chunk, missing) = self.tasks.run_blocking(move || (missing.read(), missing)).await?;
            with_step_timeout(0, duplex.send(Step::Data(chunk?))).await??;
        }
        let Step::Response(response) = with_step_timeout(total_bytes, duplex.receive()).await??
        else {
            return Err(out_of_order().into());
        };
        let reused = total_bytes - bytes;
        tracing::info!(%peer, index, bytes, reused, "sent database snapshot");
        Ok(response)
    }

    /// Agrees with the receiver on the bytes that it lacks.
    async fn negotiate(
        &self,
        duplex: &mut Duplex,
        directory: &Path,
        offer: SnapshotOffer,
    ) -> Result<Missing, SendError> {
        let files = offer.files.clone();
        duplex.send(Step::Offer(offer)).await?;
        let Step::Held(held) = duplex.receive().await? else { return Err(out_of_order().into()) };
        let (path, cancel) = (directory.to_owned(), CancellationToken::new());
        let _cancel_on_drop = cancel.clone().drop_guard();
        let work = move || (digests::compute(&path, &files, &held.files, &cancel), files, held);
        let (own, files, held) = self.tasks.run_blocking(work).await?;
        let Step::Digests(others) = duplex.receive().await? else {
            return Err(out_of_order().into());
        };
        let offsets = digests::offsets(&held.files, &own?, &others.sha256);
        if offsets.len() != files.len() {
            return Err(invalid("files about which the receiver said nothing").into());
        }
        let missing = Missing::new(directory, &files, &offsets);
        duplex.send(Step::Offsets(FileOffsets { offsets })).await?;
        Ok(missing)
    }
}

/// Waits for a step in which the receiver processes up to `bytes`.
async fn with_step_timeout<T>(bytes: u64, step: impl Future<Output = T>) -> Result<T, Status> {
    let limit = STEP_TIMEOUT + Duration::from_secs(bytes / MIN_DISK_SPEED);
    let late = |_| Status::deadline_exceeded(format!("the member made no progress for {limit:?}"));
    tokio::time::timeout(limit, step).await.map_err(late)
}
