//! The receiving side of transfers. It keeps the files of an interrupted one for the next.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use etcd_metrics::Stopwatch;
use etcd_proto::raftpb::transfer_message::Step;
use etcd_proto::raftpb::{FileDigests, HeldFiles, Message, OfferedFile, SnapshotOffer};
use etcd_storage::Storage;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::duplex::{Duplex, out_of_order};
use super::staging::Staging;
use crate::peers::snapshot::{self, ScratchDirectory, SnapshotFiles, scratch_directory};
use crate::runtime::tasks::Tasks;
use crate::{Applied, Metrics};

/// How long the files of an interrupted transfer wait for the next one.
const STAGING_LIFETIME: Duration = Duration::from_secs(600);
/// A smaller state is not searched for offered files: that takes a flush, which costs more than it saves.
const REUSE_BYTES_MIN: u64 = 1 << 20;

/// The locked staging directory. Blocking work shares the lock, since it goes on when its transfer has ended.
type Locked = Arc<Mutex<OwnedMutexGuard<Option<Staging>>>>;

/// Receives one snapshot at a time. A new transfer ends the one before, whose connection may be half open.
pub(crate) struct SnapshotReceiver {
    storage: Storage,
    metrics: Arc<Metrics>,
    tasks: Tasks,
    staging: Arc<tokio::sync::Mutex<Option<Staging>>>,
    /// The term of the latest transfer, or zero once it has finished, and the token that ends it.
    latest: Mutex<(u64, CancellationToken)>,
}

/// One attempt to receive a snapshot.
pub(crate) struct Attempt<'r> {
    receiver: &'r SnapshotReceiver,
    duplex: Duplex,
    /// Once the offer is accepted: its index, and the token that the next attempt cancels.
    accepted: Option<(u64, CancellationToken)>,
    /// The lock is held during the install too, so the next attempt finds the files in the state.
    locked: Option<Locked>,
}

impl SnapshotReceiver {
    pub(crate) fn new(storage: Storage, metrics: Arc<Metrics>, tasks: Tasks) -> SnapshotReceiver {
        let (staging, latest) = Default::default();
        SnapshotReceiver { storage, metrics, tasks, staging, latest }
    }

    pub(crate) fn attempt(&self, duplex: Duplex) -> Attempt<'_> {
        Attempt { receiver: self, duplex, accepted: None, locked: None }
    }

    /// Ends the latest attempt, unless a later leader makes it. Returns the token of the new one.
    fn supersede(&self, term: u64) -> Result<CancellationToken, Status> {
        let mut latest = self.latest.lock();
        if term < latest.0 {
            return Err(Status::failed_precondition("a later leader has offered a snapshot"));
        }
        latest.1.cancel();
        *latest = (term, CancellationToken::new());
        Ok(latest.1.clone())
    }

    /// Works on the staging directory, which is created if there is none, and removed after an error.
    async fn with_staging<T: Send + 'static>(
        &self,
        locked: &Locked,
        work: impl FnOnce(&mut Staging) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        let (locked, storage) = (locked.clone(), self.storage.clone());
        let working = self.tasks.run_blocking(move || {
            let mut locked = locked.lock();
            let create = || Staging::create(scratch_directory(&storage, "receiving"));
            let mut staging = locked.take().map_or_else(create, Ok)?;
            let result = work(&mut staging)?;
            **locked = Some(staging);
            Ok(result)
        });
        working.await?.map_err(|error| self.write_error(&error))
    }

    fn write_error(&self, error: &io::Error) -> Status {
        snapshot::write_error(&self.storage.scratch_directory(""), error)
    }
}

impl Attempt<'_> {
    /// Receives the missing bytes, and verifies the whole snapshot.
    pub(crate) async fn receive(&mut self) -> Result<(Message, Applied, SnapshotFiles), Status> {
        let (receiver, started) = (self.receiver, Stopwatch::start());
        let Step::Offer(SnapshotOffer { header: Some(header), files }) =
            self.duplex.receive().await?
        else {
            return Err(Status::invalid_argument("a snapshot starts with its header"));
        };
        let superseded = receiver.supersede(header.vote_term)?;
        self.accepted = Some((header.index, superseded.clone()));
        let locked = tokio::select! {
            biased;
            () = superseded.cancelled() => Err(Status::aborted("a later snapshot was offered")),
            downloaded = self.download(files) => downloaded,
        }?;
        let staging = locked.lock().take().expect("only an error removes it");
        self.locked = Some(locked);
        let finished = receiver.tasks.run_blocking(move || staging.finish()).await?;
        let directory = finished.map_err(|error| receiver.write_error(&error))?;
        receiver.metrics.snapshot_saves.record_duration(started.elapsed());
        let (applied, files) = snapshot::verify(directory, &receiver.tasks).await?;
        Ok((header, applied, files))
    }

    /// Sends the response. After a failure it waits for the next attempt, and removes the files if that does not
    /// come, or if `applied` completes: then this member has reached the snapshot's index in another way.
    pub(crate) async fn finish<F: Future<Output = ()>>(
        self,
        response: Result<Message, Status>,
        applied: impl FnOnce(u64) -> F,
    ) {
        let Attempt { receiver, duplex, accepted, locked } = self;
        drop(locked);
        if let Some((_, superseded)) = &accepted {
            // Raft may not have accepted the term, so it must not keep later offers out.
            let mut latest = receiver.latest.lock();
            if !superseded.is_cancelled() {
                latest.0 = 0;
            }
        }
        let interrupted = accepted.filter(|_| response.is_err());
        duplex.finish(response.map(Step::Response));
        let Some((index, superseded)) = interrupted else { return };
        let expired = async {
            let _ = tokio::time::timeout(STAGING_LIFETIME, applied(index)).await;
            receiver.staging.lock().await.take()
        };
        let staging = tokio::select! {
            biased;
            () = superseded.cancelled() => return,
            staging = expired => staging,
        };
        // If the member is stopping, its next start removes the files.
        let _ = receiver.tasks.run_blocking(move || drop(staging)).await;
    }

    async fn download(&mut self, files: Vec<OfferedFile>) -> Result<Locked, Status> {
        let Attempt { receiver, duplex, .. } = self;
        let locked = Arc::new(Mutex::new(receiver.staging.clone().lock_owned().await));
        let storage = receiver.storage.clone();
        let held = receiver.with_staging(&locked, move |staging| {
            staging.accept(files, own_checkpoint(&storage).as_ref().map(ScratchDirectory::path))
        });
        duplex.send(Step::Held(HeldFiles { files: held.await? })).await?;
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let sha256 =
            receiver.with_staging(&locked, move |staging| staging.digests(&cancel)).await?;
        duplex.send(Step::Digests(FileDigests { sha256 })).await?;
        let Step::Offsets(start) = duplex.receive().await? else { return Err(out_of_order()) };
        let mut missing = receiver
            .with_staging(&locked, move |staging| staging.resume_at(&start.offsets))
            .await?;
        while missing > 0 {
            let Step::Data(chunk) = duplex.receive().await? else { return Err(out_of_order()) };
            let metrics = receiver.metrics.clone();
            let write = move |staging: &mut Staging| staging.write(&chunk, &metrics);
            missing = receiver.with_staging(&locked, write).await?;
        }
        Ok(locked)
    }
}

/// A checkpoint of this member's state, whose files need not be sent.
fn own_checkpoint(storage: &Storage) -> Option<ScratchDirectory> {
    if storage.sizes().total < REUSE_BYTES_MIN {
        return None;
    }
    let checkpoint = ScratchDirectory(scratch_directory(storage, "comparing"));
    let created = storage
        .internals()
        .check_space_to_flush()
        .and_then(|()| storage.checkpoint(checkpoint.path()));
    if let Err(error) = created {
        tracing::warn!(%error, "cannot reuse this member's files for a snapshot");
        return None;
    }
    Some(checkpoint)
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use etcd_storage::StorageOptions;
    use tokio::time::Instant;
    use tonic::Code;

    use super::super::duplex::outgoing;
    use super::*;

    fn receiver() -> (tempfile::TempDir, SnapshotReceiver) {
        let root = tempfile::tempdir().unwrap();
        let storage = Storage::open(root.path(), StorageOptions::default()).unwrap();
        let tasks = Tasks::simulated(Arc::new(|work| work()));
        (root, SnapshotReceiver::new(storage, Arc::default(), tasks))
    }

    /// Returns the sender's side and the receiver's, after an offer.
    async fn offer(receiver: &SnapshotReceiver, vote_term: u64) -> (Duplex, Attempt<'_>) {
        let ((one, from_one), (other, from_other)) = (outgoing(), outgoing());
        let mut sender = Duplex::new(one, from_other);
        let header = Some(Message { vote_term, ..Message::default() });
        sender.send(Step::Offer(SnapshotOffer { header, files: Vec::new() })).await.unwrap();
        (sender, receiver.attempt(Duplex::new(other, from_one)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_transfer_yields_to_the_next_but_not_to_an_earlier_leader() {
        let (_root, receiver) = receiver();
        let (mut sender, mut stalled) = offer(&receiver, 5).await;
        let (first, ()) = tokio::join!(stalled.receive(), async {
            sender.receive().await.unwrap();
            for (term, code) in [(4, Code::FailedPrecondition), (5, Code::Unavailable)] {
                let (_, mut next) = offer(&receiver, term).await;
                assert_eq!(next.receive().await.unwrap_err().code(), code);
            }
        });
        assert_eq!(first.as_ref().unwrap_err().code(), Code::Aborted);
        stalled.finish(Err(first.unwrap_err()), |_| ready(())).await;
        assert!(receiver.staging.lock().await.is_some(), "the files belong to the next");
        assert!(receiver.supersede(4).is_err(), "and so does the term");
    }

    #[tokio::test(start_paused = true)]
    async fn the_term_of_a_finished_attempt_keeps_no_leader_out() {
        let (_root, receiver) = receiver();
        for term in [u64::MAX, 1] {
            let (_, mut attempt) = offer(&receiver, term).await;
            let error = attempt.receive().await.unwrap_err();
            assert_eq!(error.code(), Code::Unavailable);
            attempt.finish(Err(error), |_| ready(())).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn files_are_kept_until_the_member_catches_up_or_they_expire() {
        let (root, receiver) = receiver();
        let entries = || std::fs::read_dir(root.path()).unwrap().count();
        let before = entries();
        for (catches_up, kept) in [(true, Duration::ZERO), (false, STAGING_LIFETIME)] {
            let (_, mut attempt) = offer(&receiver, 1).await;
            let (error, started) = (attempt.receive().await.unwrap_err(), Instant::now());
            assert_eq!(entries(), before + 1);
            let applied = async |_| {
                if !catches_up {
                    pending().await
                }
            };
            attempt.finish(Err(error), applied).await;
            assert_eq!((entries(), started.elapsed()), (before, kept));
        }
    }
}
