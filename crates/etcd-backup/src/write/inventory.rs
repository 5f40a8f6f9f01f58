//! What the leader knows of its timeline's objects, from frequent listings of the newest ones and rare
//! listings of all.

use std::time::Duration;

use tokio::time::Instant;

use crate::catalog::Catalog;
use crate::format::name::{Name, Sequence};
use crate::{Archive, Error};

/// The pause after a full listing is at least this many times as long as the listing was.
const REST_FACTOR: u32 = 50;
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Each step of the search for the newest base goes back this many times as far as the one before.
const SEARCH_FACTOR: u64 = 4;
/// Nothing counts as restorable until a base is listed. The first refresh finds one, or else the one after its upload.
const QUICK_REFRESHES: u8 = 2;

pub(crate) struct Inventory {
    pub(crate) catalog: Catalog,
    /// Where the last listing has begun. Earlier objects may have changed unnoticed.
    pub(crate) listed_from: Sequence,
    /// Why the last full listing has failed.
    pub(crate) failure: Option<Error>,
    next_from: Sequence,
    full_listing_at: Instant,
    /// The refreshes that are left before a full listing may delay one.
    quick_refreshes: u8,
}

impl Inventory {
    /// Begins with a listing that was just made.
    pub(crate) fn new(catalog: Catalog) -> Inventory {
        let mut full_listing_at = Instant::now();
        if catalog.is_whole() {
            full_listing_at += catalog.listing_interval();
        }
        Inventory {
            listed_from: catalog.from,
            failure: None,
            next_from: catalog.recent_start(),
            full_listing_at,
            quick_refreshes: if catalog.is_whole() { 0 } else { QUICK_REFRESHES },
            catalog,
        }
    }

    /// When the next full listing is due.
    pub(crate) fn full_listing_at(&self) -> Instant {
        self.full_listing_at
    }

    /// Makes a full listing due, since an object that it has is gone.
    pub(crate) fn distrust(&mut self) {
        if self.failure.is_none() {
            self.full_listing_at = Instant::now();
        }
    }

    /// Lists all objects if that is due, and otherwise the newest, back to a base.
    pub(crate) async fn refresh(&mut self, archive: &Archive) -> Result<(), Error> {
        if self.quick_refreshes > 0 {
            self.quick_refreshes -= 1;
        } else if Instant::now() >= self.full_listing_at {
            self.list_all(archive).await;
            if self.failure.is_none() {
                return Ok(());
            }
        }
        let timeline = self.catalog.timeline;
        self.update(archive.bucket.list_from(timeline, self.next_from).await?);
        while self.catalog.bases().is_empty()
            && let Some(from) = earlier(self.catalog.from, self.catalog.tail())
        {
            self.update(archive.bucket.list_from(timeline, from).await?);
        }
        Ok(())
    }

    /// Lists all objects, or notes the failure, since bases and merges must go on without.
    pub(crate) async fn list_all(&mut self, archive: &Archive) {
        let started = Instant::now();
        let listed = archive.bucket.list(self.catalog.timeline).await;
        let rest = started.elapsed() * REST_FACTOR;
        self.failure = listed.map(|catalog| self.update(catalog)).err();
        let least = match self.failure {
            None => self.catalog.listing_interval(),
            Some(_) => RETRY_INTERVAL,
        };
        self.full_listing_at = Instant::now() + rest.max(least);
    }

    /// Notes that the leader has written an object, so that the next listing includes it.
    pub(crate) fn created(&mut self, name: Name) {
        self.next_from = self.next_from.min(name.sequence);
    }

    /// Deletes objects from the bucket, and forgets them.
    pub(crate) async fn delete(&mut self, archive: &Archive, names: &[Name]) -> Result<(), Error> {
        archive.bucket.delete(names).await?;
        for name in names {
            self.catalog.objects.remove(name);
        }
        Ok(())
    }

    fn update(&mut self, later: Catalog) {
        self.listed_from = later.from;
        self.catalog.update(later);
        self.next_from = self.catalog.recent_start();
    }
}

/// Where the search for a base goes on, if there is none from `from` to `tail`. It ends with the chain.
fn earlier(from: Sequence, tail: Sequence) -> Option<Sequence> {
    let searched = tail.number.saturating_sub(from.number).max(1);
    let number = from.number.saturating_sub(searched * SEARCH_FACTOR);
    (from.chain == tail.chain && from.number > 0).then_some(Sequence { number, ..from })
}
