//! Keeps a timeline restorable and small, beside the upload of changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use etcd_proto::backuppb::Point;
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
use crate::write::inventory::Inventory;
use crate::write::merge::merge_all;
use crate::write::retention;

/// The base is looked up after this many uploads, to notice an emptied bucket.
const PROBE_UPLOADS: u64 = 10;
/// The newest objects are listed after this many uploads, or after [`Catalog::listing_interval`].
const LISTING_UPLOADS: u64 = 64;
/// A new base is due when the changes since the last have twice its size, and at least this.
const MIN_CHANGE_BYTES: u64 = 256 << 20;
/// How long after its last part the manifest of a deposed leader may still arrive.
const LATE_MANIFEST_MICROS: u64 = 5 * 60 * 1_000_000;
const MAX_BACKOFF: Duration = Duration::from_secs(60);

pub(crate) struct Maintenance<'m> {
    context: &'m Arc<Context>,
    head: &'m watch::Sender<Head>,
    inventory: Inventory,
    /// The merged objects that could not be made or read.
    unreadable: BTreeSet<Name>,
    /// The id of the last base that this task has begun.
    last_base: Option<u32>,
}

impl<'m> Maintenance<'m> {
    /// `catalog` was listed just now.
    pub(crate) fn new(
        context: &'m Arc<Context>,
        head: &'m watch::Sender<Head>,
        catalog: Catalog,
    ) -> Self {
        let inventory = Inventory::new(catalog);
        Maintenance { context, head, inventory, unreadable: BTreeSet::new(), last_base: None }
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
                Ok(Some(base)) => {
                    (backoff, has_uploaded) = (Backoff::up_to(MAX_BACKOFF), false);
                    self.wait_for_work(&base).await;
                }
                Err(Error::Conflict) => return Error::Conflict,
                Err(error) => {
                    self.context.status.set_outcome(Some(&error));
                    backoff.wait().await;
                }
            }
        }
    }

    /// Returns the current base, or `None` if it has uploaded one.
    async fn round(&mut self, has_uploaded: bool) -> Result<Option<Object>, Error> {
        let Context { archive, status, schedule, upload_now, .. } = &**self.context;
        let head = *self.head.borrow();
        self.list(head).await?;
        let catalog = &self.inventory.catalog;
        retention::update(&mut status.timeline.lock(), schedule, catalog, now_micros());
        let base = self.usable_base(head).await?;
        let is_same_chain = self.head.borrow().name.sequence.chain == head.name.sequence.chain;
        status.set_has_base(base.is_some() && is_same_chain);
        upload_now.notify_one();
        // A bucket that forbids deletions must still get its bases.
        let abandoned = self.abandoned_parts();
        let cleaned = match self.inventory.delete(archive, &abandoned).await {
            Ok(()) => expire(self.context, &mut self.inventory.catalog).await,
            failed => failed,
        };
        self.record(head);
        let objects = &self.inventory.catalog.objects;
        self.unreadable.retain(|name| objects.range(..=name).next().is_some());
        let Some(base) = base.filter(|base| has_uploaded || !self.is_outdated(base, &head)) else {
            let id = *self.last_base.insert(rand::random());
            self.inventory.created(head.name);
            let uploaded = upload_base(self.context, self.head, id).await;
            if uploaded.as_ref().is_err_and(|error| !matches!(error, Error::Conflict)) {
                // Small objects would pile up while bases fail. The base's error is the one to report.
                let _ = merge_all(self.context, &mut self.inventory, &mut self.unreadable).await;
            }
            return uploaded.map(|()| None);
        };
        let merged = merge_all(self.context, &mut self.inventory, &mut self.unreadable).await;
        let error = cleaned.and(merged).and(self.check_oldest_key().await).err();
        status.set_outcome(error.as_ref().or(self.inventory.failure.as_ref()));
        Ok(Some(base))
    }

    /// Brings the inventory up to date, and reports losses.
    async fn list(&mut self, head: Head) -> Result<(), Error> {
        let Context { archive, source, status, .. } = &**self.context;
        let has_loss = |catalog: &Catalog| {
            losses::has_new(&status.timeline.lock(), catalog, head.name.sequence, now_micros())
        };
        self.inventory.refresh(archive).await?;
        if has_loss(&self.inventory.catalog) {
            // A deposed leader may have merged objects during the listing.
            self.inventory.list_all(archive).await;
        }
        // If this member still leads after the listing, no later leader has written anything in it.
        source.consensus.catch_up().await?;
        let last = self.head.borrow().name.sequence;
        let tail = self.inventory.catalog.tail();
        let is_own = tail <= last.next() || (tail.chain, tail.number) == (last.chain + 1, 0);
        if !source.consensus.is_leader() || !is_own {
            return Err(Error::Conflict);
        }
        if has_loss(&self.inventory.catalog) {
            status.report_loss();
        }
        self.record(head);
        Ok(())
    }

    /// Fails if a key was removed while a base needs it. The operator may still have it now.
    async fn check_oldest_key(&self) -> Result<(), Error> {
        let archive = &self.context.archive;
        let [oldest, _, ..] = self.inventory.catalog.bases()[..] else { return Ok(()) };
        match archive.fetch(oldest, Extent::Header).await {
            // The next full listing tells whether it is lost or has expired.
            Err(Error::Missing(_)) => Ok(()),
            manifest => manifest?.authenticate(&archive.keys).map(drop),
        }
    }

    fn record(&self, head: Head) {
        let mut state = self.context.status.timeline.lock();
        losses::record(&mut state, &self.inventory.catalog, head.name.sequence);
        state.forget_expired_gap(now_micros());
    }

    /// Only a part that was listed just now is known to have no manifest.
    fn abandoned_parts(&self) -> Vec<Name> {
        let Inventory { catalog, listed_from, .. } = &self.inventory;
        let age = |it: &Name| now_micros().abs_diff(catalog.objects[it].modified_micros);
        let mut parts = catalog.unfinished_parts();
        parts.retain(|part| part.sequence >= *listed_from);
        let abandoned = parts.chunk_by(|one, next| one.base() == next.base()).filter(|parts| {
            parts.iter().all(|it| it.base() == self.last_base || age(it) > LATE_MANIFEST_MICROS)
        });
        abandoned.flatten().copied().collect()
    }

    /// The manifest of the newest base, if the state at `head` can be restored from it.
    async fn usable_base(&mut self, head: Head) -> Result<Option<Object>, Error> {
        let Some(name) = self.inventory.catalog.base_for(head.name.sequence) else {
            return Ok(None);
        };
        match self.context.archive.fetch(name, Extent::Header).await {
            Err(error) if error.is_damage() => {
                self.context.status.report_damage(&error);
                self.inventory.distrust();
                Ok(None)
            }
            manifest => manifest.map(Some),
        }
    }

    fn is_outdated(&self, base: &Object, head: &Head) -> bool {
        let max_age = self.context.status.timeline.lock().max_base_age_micros();
        // On a quiet cluster only the heartbeats advance.
        let time =
            |confirmed, point: Point| if confirmed == 0 { point.time_micros } else { confirmed };
        let made = time(base.state.complete_micros, base.end_point());
        let change_bytes = head.end.bytes.saturating_sub(base.start().bytes);
        base.name.sequence.chain != head.name.sequence.chain
            || base.header.key_id != self.context.archive.keys.current_id()
            || time(head.confirmed_micros, head.point()).abs_diff(made) > max_age.unsigned_abs()
            || change_bytes > MIN_CHANGE_BYTES.max(base.end().bytes.saturating_mul(2))
            || head.end.clock_resets > base.start().clock_resets
            || head.contested.is_some_and(|it| base.name.sequence < it && it <= head.name.sequence)
            || self.unreadable.iter().any(|name| name.sequence > base.name.sequence)
    }

    async fn wait_for_work(&mut self, base: &Object) {
        let mut heads = self.head.subscribe();
        let routine = Instant::now() + self.inventory.catalog.listing_interval();
        let deadline = routine.min(self.inventory.full_listing_at());
        let number = || self.head.borrow().name.sequence.number;
        let listing = number() + LISTING_UPLOADS;
        loop {
            let probe = listing.min(number() + PROBE_UPLOADS);
            let is_due = |it: &Head| it.name.sequence.number >= probe || self.is_outdated(base, it);
            drop(timeout_at(deadline, heads.wait_for(is_due)).await);
            let head = *heads.borrow();
            if number() >= listing || Instant::now() >= deadline || self.is_outdated(base, &head) {
                return;
            }
            match self.context.archive.fetch(base.name, Extent::Header).await {
                Ok(_) => {}
                Err(Error::Missing(_)) => return self.inventory.distrust(),
                Err(_) => return,
            }
        }
    }
}
