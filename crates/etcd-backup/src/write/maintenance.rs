//! Keeps a timeline restorable and small, beside the upload of changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::timeout;

use crate::Error;
use crate::archive::Extent;
use crate::catalog::Catalog;
use crate::format::name::{Kind, Name};
use crate::format::object::Object;
use crate::moment::now_micros;
use crate::write::base::upload_base;
use crate::write::context::{Backoff, Context, Head};
use crate::write::expiry::expire;
use crate::write::merge::merge_all;

/// The base is looked up after this many uploads or this time, to notice an emptied bucket.
const PROBE_UPLOADS: u64 = 10;
const PROBE_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// The timeline is listed after this many uploads or this time.
const LISTING_UPLOADS: u64 = 64;
const LISTING_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// A large timeline takes many requests to list, so it waits for one upload for each of these.
const OBJECTS_PER_UPLOAD: u64 = 100;
/// A new base is due when the changes since the last have twice its size, and at least this.
const MIN_CHANGE_BYTES: u64 = 256 << 20;
/// It is also due when they span this time, or half of the retention.
const MAX_BASE_AGE: Duration = Duration::from_secs(24 * 3600);
/// How long after its last part the manifest of a deposed leader may still arrive.
const LATE_MANIFEST_MICROS: u64 = 5 * 60 * 1_000_000;
const MAX_BACKOFF: Duration = Duration::from_secs(60);

pub(crate) struct Maintenance<'m> {
    context: &'m Arc<Context>,
    head: &'m watch::Sender<Head>,
    /// The merged objects that could not be made or read.
    unreadable: BTreeSet<Name>,
    /// The id of the last base that this task has begun.
    last_base: Option<u32>,
}

impl<'m> Maintenance<'m> {
    pub(crate) fn new(context: &'m Arc<Context>, head: &'m watch::Sender<Head>) -> Self {
        Maintenance { context, head, unreadable: BTreeSet::new(), last_base: None }
    }

    /// Runs until another process has written to the timeline.
    pub(crate) async fn run(mut self) -> Error {
        let mut backoff = Backoff::up_to(MAX_BACKOFF);
        let mut has_uploaded = false;
        loop {
            match self.round(has_uploaded).await {
                // The next listing must show the new base. If none does, the pauses grow.
                Ok(None) if std::mem::replace(&mut has_uploaded, true) => backoff.wait().await,
                Ok(None) => {}
                Ok(Some((base, objects))) => {
                    (backoff, has_uploaded) = (Backoff::up_to(MAX_BACKOFF), false);
                    self.wait_for_work(&base, objects).await;
                }
                Err(Error::Conflict) => return Error::Conflict,
                Err(error) => {
                    self.context.status.failed(&error);
                    backoff.wait().await;
                }
            }
        }
    }

    /// Returns the current base and the number of objects, or `None` if it has uploaded a base.
    async fn round(&mut self, has_uploaded: bool) -> Result<Option<(Object, u64)>, Error> {
        let Context { archive, source, status, upload_now, .. } = &**self.context;
        let head = *self.head.borrow();
        let mut catalog = archive.bucket.list(head.name.timeline).await?;
        // If this member still leads after the listing, no later leader has written anything in it.
        source.consensus.catch_up().await?;
        let last = self.head.borrow().name.sequence;
        let is_own = catalog.tail() <= last.next()
            || (catalog.tail().chain, catalog.tail().number) == (last.chain + 1, 0);
        if !source.consensus.is_leader() || !is_own {
            return Err(Error::Conflict);
        }
        let base = self.usable_base(&catalog, head).await?;
        let is_same_chain = self.head.borrow().name.sequence.chain == head.name.sequence.chain;
        status.set_has_base(base.is_some() && is_same_chain);
        upload_now.notify_one();
        // A bucket that forbids deletions must still get its bases.
        let cleaned = match archive.bucket.delete(&self.abandoned_parts(&catalog)).await {
            Ok(()) => expire(self.context, &mut catalog).await,
            failed => failed,
        };
        let Some(base) = base.filter(|base| has_uploaded || !self.is_outdated(base, &head)) else {
            let id = *self.last_base.insert(rand::random());
            return upload_base(self.context, self.head, id).await.map(|()| None);
        };
        self.unreadable.retain(|name| catalog.objects.range(..=name).next().is_some());
        if let Err(error) =
            cleaned.and(merge_all(self.context, &catalog, &mut self.unreadable).await)
        {
            status.failed(&error);
        }
        Ok(Some((base, catalog.objects.len() as u64)))
    }

    fn abandoned_parts(&self, catalog: &Catalog) -> Vec<Name> {
        let base =
            |it: &Name| if let Kind::Part { base, .. } = it.kind { Some(base) } else { None };
        let age = |it: &Name| now_micros().abs_diff(catalog.objects[it].modified_micros);
        let parts = catalog.unfinished_parts();
        let abandoned = parts.chunk_by(|one, next| base(one) == base(next)).filter(|parts| {
            parts.iter().all(|it| base(it) == self.last_base || age(it) > LATE_MANIFEST_MICROS)
        });
        abandoned.flatten().copied().collect()
    }

    /// The manifest of the newest base, if the state at `head` can be restored from it.
    async fn usable_base(&self, catalog: &Catalog, head: Head) -> Result<Option<Object>, Error> {
        let Some(name) = catalog.bases().pop() else { return Ok(None) };
        let last = catalog.changes_after(name.sequence).pop().unwrap_or(name);
        if last.sequence < head.name.sequence {
            return Ok(None);
        }
        match self.context.archive.fetch(name, Extent::Header).await {
            Err(error) if error.is_damage() => Ok(None),
            manifest => manifest.map(Some),
        }
    }

    fn is_outdated(&self, base: &Object, head: &Head) -> bool {
        let retention = Some(self.context.schedule.retention).filter(|it| !it.is_zero());
        let max_age = retention.map_or(MAX_BASE_AGE, |it| MAX_BASE_AGE.min(it / 2));
        let age = head.point().time_micros.abs_diff(base.end_point().time_micros);
        let change_bytes = head.end.bytes.saturating_sub(base.start().bytes);
        base.name.sequence.chain != head.name.sequence.chain
            || base.header.key_id != self.context.archive.keys.current_id()
            || Duration::from_micros(age) > max_age
            || change_bytes > MIN_CHANGE_BYTES.max(base.end().bytes.saturating_mul(2))
            || head.end.clock_resets > base.start().clock_resets
            || self.unreadable.iter().any(|name| name.sequence > base.name.sequence)
    }

    async fn wait_for_work(&self, base: &Object, objects: u64) {
        let (mut heads, listed_at) = (self.head.subscribe(), Instant::now());
        let number = || self.head.borrow().name.sequence.number;
        let listing = number() + LISTING_UPLOADS.max(objects / OBJECTS_PER_UPLOAD);
        loop {
            let probe = listing.min(number() + PROBE_UPLOADS);
            let is_due = |it: &Head| it.name.sequence.number >= probe || self.is_outdated(base, it);
            drop(timeout(PROBE_INTERVAL, heads.wait_for(is_due)).await);
            let head = *heads.borrow();
            if number() >= listing
                || listed_at.elapsed() >= LISTING_INTERVAL
                || self.is_outdated(base, &head)
                || self.context.archive.fetch(base.name, Extent::Header).await.is_err()
            {
                return;
            }
        }
    }
}
