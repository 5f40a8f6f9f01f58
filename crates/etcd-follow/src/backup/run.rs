//! Backs up a running etcd from outside.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use etcd_backup::{Archive, Backup, Schedule};
use etcd_proto::etcdserverpb::WatchResponse;
use etcd_proto::leasepb::Lease;
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until};

use crate::backup::compaction::remove_compacted;
use crate::backup::error::BackupError;
use crate::backup::journaled_copy::JournaledCopy;
use crate::download::download;
use crate::leases::{lease_ids, leases_by_id};
use crate::output_dir::OutputDir;
use crate::progress::Progress;
use crate::signals::Signals;
use crate::source::Source;
use crate::watch::Watch;
use crate::{Error, SourceOptions};

/// No watch reports leases, users or compactions.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A compaction of the copy builds an index of all keys.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(60);
/// For a lease that had ended before its time to live could be read.
const ENDED_LEASE_TTL: i64 = 5;

/// Keeps a copy of `source` in `directory`, and uploads its changes until SIGINT or SIGTERM. Needs a
/// runtime with several threads.
///
/// # Errors
/// The source is unreachable at the start or rejects a request, or the copy cannot be written.
pub async fn back_up(
    source: &SourceOptions,
    directory: &Path,
    archive: &Archive,
    schedule: Schedule,
) -> Result<(), BackupError> {
    let source = Source::new(source)?;
    source.revision().await?;
    let output_dir = OutputDir::lock(directory, None)?;
    let signals = Signals::listen().map_err(Error::io(directory))?;
    let run = Run { source, output_dir, signals, archive, schedule, progress: Progress::new() };
    let outcome = loop {
        match run.back_up_one_copy().await {
            Err(BackupError::Copy(error @ (Error::Outdated(_) | Error::Unreachable(_)))) => {
                run.progress.print(&format!("{error}: copying the source again"));
                sleep(POLL_INTERVAL).await;
            }
            outcome => break outcome,
        }
    };
    // The next run removes what is left, too.
    let _ = run.output_dir.clear();
    outcome
}

struct Run<'r> {
    source: Source,
    output_dir: OutputDir,
    signals: Signals,
    archive: &'r Archive,
    schedule: Schedule,
    progress: Progress,
}

/// What the last poll has found.
#[derive(Default)]
struct Polled {
    revision: i64,
    /// The source had no later revision at this time.
    time_micros: Option<i64>,
    /// The keys of these leases are deleted by that revision.
    revoked: BTreeSet<i64>,
}

impl Run<'_> {
    /// Succeeds at a signal.
    async fn back_up_one_copy(&self) -> Result<(), BackupError> {
        let (cluster_id, mut copy) = tokio::select! {
            copy = self.copy() => copy?,
            () = self.signals.any() => return Err(BackupError::NotFlushed),
        };
        let (archive, journal) = (self.archive.clone(), copy.journal.clone());
        let backup = Backup::of_copy(archive, self.schedule, cluster_id, journal);
        let uploading = tokio::spawn(backup.clone().run());
        let outcome = tokio::select! {
            Err(error) = self.follow(&mut copy, &backup) => Err(error),
            () = self.signals.any() => Ok(()),
        };
        let is_flushed = backup.flush().await;
        uploading.abort();
        drop(uploading.await);
        outcome?;
        if is_flushed { Ok(()) } else { Err(BackupError::NotFlushed) }
    }

    async fn copy(&self) -> Result<(u64, JournaledCopy), Error> {
        let cluster_id = self.source.header().await?.cluster_id;
        let file = self.output_dir.prepare_scratch_file()?;
        download(&self.source, &file, &self.progress).await?;
        // A reader of the previous copy may still hold the lock of its path.
        let directory = tempfile::tempdir_in(self.output_dir.unfinished());
        let directory = directory.map_err(Error::io(&file))?.keep();
        let copy = spawn_blocking(move || JournaledCopy::create(&directory, &file));
        Ok((cluster_id, copy.await.expect("it does not panic")?))
    }

    async fn follow(&self, copy: &mut JournaledCopy, backup: &Backup) -> Result<Infallible, Error> {
        let (mut watch, mut polled) = (Watch::new(&self.source, &self.progress), Polled::default());
        let (mut next_poll, mut compacted) = (Instant::now(), (Instant::now(), -1));
        loop {
            tokio::select! {
                response = watch.next(copy.converter.watch_revision()) => {
                    self.add(copy, response?, &mut polled).await?;
                    continue;
                }
                () = sleep_until(next_poll) => {}
            }
            if copy.converter.revision() < polled.revision {
                watch.fail_over_if_silent();
            } else if let Some(time) = polled.time_micros.take() {
                backup.confirm_copy(time);
            }
            let restorable = backup.restorable_revision();
            self.progress.show(match self.poll(copy, &mut polled).await {
                Ok(revision) => format!("revision {revision}, restorable up to {restorable}"),
                Err(error @ Error::Unreachable(_)) => error.to_string(),
                Err(error) => return Err(error),
            });
            let revision = copy.converter.compact_revision();
            if compacted.0.elapsed() >= COMPACTION_INTERVAL && compacted.1 < revision {
                block_in_place(|| remove_compacted(copy.journal.storage()))?;
                compacted = (Instant::now(), revision);
            }
            next_poll = Instant::now() + POLL_INTERVAL;
        }
    }

    /// Adds the leases of new keys first, or a restored key could live for ever.
    async fn add(
        &self,
        copy: &mut JournaledCopy,
        response: WatchResponse,
        polled: &mut Polled,
    ) -> Result<(), Error> {
        let used = response.events.iter().filter_map(|event| Some(event.kv.as_ref()?.lease));
        let mut ids = BTreeSet::from_iter(used.filter(|id| *id != 0));
        // A client may grant an id again.
        ids.retain(|id| polled.revoked.remove(id) || !copy.leases.contains(id));
        while !ids.is_empty() {
            match leases_by_id(&self.source, ids.iter().copied()).await {
                Ok(live) => {
                    let ended = |id| Lease { id, ttl: ENDED_LEASE_TTL, ..Lease::default() };
                    // Of two rows with one id, the later one counts.
                    let leases = std::mem::take(&mut ids).into_iter().map(ended).chain(live);
                    copy.change_leases(&Vec::from_iter(leases), &[])?;
                }
                Err(error @ Error::Unreachable(_)) => {
                    self.progress.show(error.to_string());
                    sleep(POLL_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
        copy.add(response)
    }

    /// Copies leases and the compact revision, and returns the source's revision.
    async fn poll(&self, copy: &mut JournaledCopy, polled: &mut Polled) -> Result<i64, Error> {
        let time_micros = Some(etcd_backup::now_micros());
        let live = BTreeSet::from_iter(lease_ids(&self.source).await?);
        let revision = self.source.revision().await?;
        if revision < copy.converter.revision() {
            return Err(Error::Outdated("the source has lost changes".to_owned()));
        }
        if copy.auth.compare(&self.source).await?.is_some() {
            return Err(Error::Outdated(
                "users, roles, limits or authentication have changed".to_owned(),
            ));
        }
        if copy.converter.revision() >= polled.revision {
            copy.change_leases(&[], &Vec::from_iter(std::mem::take(&mut polled.revoked)))?;
            *polled = Polled { revision, time_micros, revoked: &copy.leases - &live };
        }
        let granted = leases_by_id(&self.source, &live - &copy.leases).await?;
        copy.change_leases(&granted, &[])?;
        let known = copy.converter.compact_revision();
        copy.compact(self.source.compact_revision(known, revision).await?)?;
        Ok(revision)
    }
}
