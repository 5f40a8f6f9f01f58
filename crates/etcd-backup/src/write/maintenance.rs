//! Keeps a timeline restorable and small, beside the upload of changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::Error;
use crate::archive::Extent;
use crate::backoff::Backoff;
use crate::catalog::Catalog;
use crate::format::name::Name;
use crate::format::object::Object;
use crate::losses;
use crate::moment::now_micros;
use crate::write::base::upload_base;
use crate::write::context::{Context, Head};
use crate::write::expiry::expire;
use crate::write::merge::merge_all;
use crate::write::retention;

/// The base is looked up after this many uploads, to notice an emptied bucket.
const PROBE_UPLOADS: u64 = 10;
/// The timeline is listed after this many uploads, or after [`Catalog::listing_interval`].
const LISTING_UPLOADS: u64 = 64;
/// Listings are also at least `objects / OBJECTS_PER_UPLOAD` uploads apart, because a large
/// timeline takes many requests to list.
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
                Ok(Some((base, catalog))) => {
                    (backoff, has_uploaded) = (Backoff::up_to(MAX_BACKOFF), false);
                    self.wait_for_work(&base, catalog).await;
                }
                Err(Error::Conflict) => return Error::Conflict,
                Err(error) => {
                    self.context.status.set_outcome(Some(&error));
                    backoff.wait().await;
                }
            }
        }
    }

    /// Returns the current base and the listing, or `None` if it has uploaded a base.
    async fn round(&mut self, has_uploaded: bool) -> Result<Option<(Object, Catalog)>, Error> {
        let Context { archive, source, status, schedule, upload_now, .. } = &**self.context;
        let head = *self.head.borrow();
        let mut catalog = archive.bucket.list(head.name.timeline).await?;
        let has_loss = |catalog: &Catalog| {
            losses::has_new(&status.timeline.lock(), catalog, head.name.sequence, now_micros())
        };
        if has_loss(&catalog) {
            // A deposed leader may have merged objects during the listing.
            catalog = archive.bucket.list(head.name.timeline).await?;
        }
        // If this member still leads after the listing, no later leader has written anything in it.
        source.consensus.catch_up().await?;
        let last = self.head.borrow().name.sequence;
        let is_own = catalog.tail() <= last.next()
            || (catalog.tail().chain, catalog.tail().number) == (last.chain + 1, 0);
        if !source.consensus.is_leader() || !is_own {
            return Err(Error::Conflict);
        }
        if has_loss(&catalog) {
            status.report_loss();
        }
        self.record(&catalog, head);
        retention::update(&mut status.timeline.lock(), schedule, &catalog, now_micros());
        let base = self.usable_base(&catalog, head).await?;
        let is_same_chain = self.head.borrow().name.sequence.chain == head.name.sequence.chain;
        status.set_has_base(base.is_some() && is_same_chain);
        upload_now.notify_one();
        // A bucket that forbids deletions must still get its bases.
        let cleaned = match archive.bucket.delete(&self.abandoned_parts(&catalog)).await {
            Ok(()) => expire(self.context, &mut catalog).await,
            failed => failed,
        };
        self.record(&catalog, head);
        self.unreadable.retain(|name| catalog.objects.range(..=name).next().is_some());
        let Some(base) = base.filter(|base| has_uploaded || !self.is_outdated(base, &head)) else {
            let id = *self.last_base.insert(rand::random());
            let uploaded = upload_base(self.context, self.head, id).await;
            if uploaded.as_ref().is_err_and(|error| !matches!(error, Error::Conflict)) {
                // Small objects would pile up while bases fail. The base's error is the one to report.
                let _ = merge_all(self.context, &catalog, &mut self.unreadable).await;
            }
            return uploaded.map(|()| None);
        };
        let merged = merge_all(self.context, &catalog, &mut self.unreadable).await;
        status.set_outcome(
            cleaned.and(merged).and(self.check_oldest_key(&catalog).await).err().as_ref(),
        );
        Ok(Some((base, catalog)))
    }

    /// Fails if a key was removed while a base needs it. The operator may still have it now.
    async fn check_oldest_key(&self, catalog: &Catalog) -> Result<(), Error> {
        let (archive, bases) = (&self.context.archive, catalog.bases());
        let [oldest, _, ..] = bases[..] else { return Ok(()) };
        archive.fetch(oldest, Extent::Header).await?.authenticate(&archive.keys).map(drop)
    }

    fn record(&self, catalog: &Catalog, head: Head) {
        let mut state = self.context.status.timeline.lock();
        losses::record(&mut state, catalog, head.name.sequence);
        state.forget_expired_gap(now_micros());
    }

    fn abandoned_parts(&self, catalog: &Catalog) -> Vec<Name> {
        let age = |it: &Name| now_micros().abs_diff(catalog.objects[it].modified_micros);
        let parts = catalog.unfinished_parts();
        let abandoned = parts.chunk_by(|one, next| one.base() == next.base()).filter(|parts| {
            parts.iter().all(|it| it.base() == self.last_base || age(it) > LATE_MANIFEST_MICROS)
        });
        abandoned.flatten().copied().collect()
    }

    /// The manifest of the newest base, if the state at `head` can be restored from it.
    async fn usable_base(&self, catalog: &Catalog, head: Head) -> Result<Option<Object>, Error> {
        let Some(name) = catalog.base_for(head.name.sequence) else { return Ok(None) };
        match self.context.archive.fetch(name, Extent::Header).await {
            Err(error) if error.is_damage() => Ok(None),
            manifest => manifest.map(Some),
        }
    }

    fn is_outdated(&self, base: &Object, head: &Head) -> bool {
        let retention = self.context.status.timeline.lock().retention_micros;
        let max_age = MAX_BASE_AGE.min(Duration::from_micros(retention.unsigned_abs() / 2));
        let age = head.point().time_micros.abs_diff(base.end_point().time_micros);
        let change_bytes = head.end.bytes.saturating_sub(base.start().bytes);
        base.name.sequence.chain != head.name.sequence.chain
            || base.header.key_id != self.context.archive.keys.current_id()
            || Duration::from_micros(age) > max_age
            || change_bytes > MIN_CHANGE_BYTES.max(base.end().bytes.saturating_mul(2))
            || head.end.clock_resets > base.start().clock_resets
            || self.unreadable.iter().any(|name| name.sequence > base.name.sequence)
    }

    async fn wait_for_work(&self, base: &Object, catalog: Catalog) {
        let (mut heads, deadline) =
            (self.head.subscribe(), Instant::now() + catalog.listing_interval());
        let objects = catalog.objects.len() as u64;
        drop(catalog);
        let number = || self.head.borrow().name.sequence.number;
        let listing = number() + LISTING_UPLOADS.max(objects / OBJECTS_PER_UPLOAD);
        loop {
            let probe = listing.min(number() + PROBE_UPLOADS);
            let is_due = |it: &Head| it.name.sequence.number >= probe || self.is_outdated(base, it);
            drop(timeout_at(deadline, heads.wait_for(is_due)).await);
            let head = *heads.borrow();
            if number() >= listing
                || Instant::now() >= deadline
                || self.is_outdated(base, &head)
                || self.context.archive.fetch(base.name, Extent::Header).await.is_err()
            {
                return;
            }
        }
    }
}
