//! Lists the objects of a bucket.
//!
//! A bucket with versioning keeps a delete marker for each merged upload, and its server steps over each
//! marker in the range of a listing. So a listing of a whole timeline can take any time.

use std::io::{self, ErrorKind};
use std::time::{Duration, UNIX_EPOCH};

use object_store::list::{PaginatedListOptions, PaginatedListResult};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::retries::{patiently, within};
use super::store::Store;
use super::{Bucket, Place, SILENCE, failed};
use crate::Error;
use crate::catalog::{Catalog, ObjectMetadata};
use crate::format::name::{Name, Sequence, TimelineId};

const MAX_FOREIGN_NAMES: usize = 100;
/// Every name in an archive begins with this many hex digits.
const LEADING_DIGITS: usize = 6;
/// A listing that takes longer is taken to step over delete markers.
const QUICK: Duration = Duration::from_secs(2);
/// One late answer misleads a search for the end of a timeline, so there are several.
const SEARCHES: usize = 3;
/// The search for the end of a timeline stops this many uploads before it.
const RECENT_UPLOADS: u64 = 64;
/// The least chain and the least upload that do not fit into a name.
const CHAINS: u64 = 1_000_000;
const UPLOADS: u64 = 1_000_000_000_000;

impl Bucket {
    pub(crate) async fn timelines(&self) -> Result<Vec<TimelineId>, Error> {
        let mut ids = Vec::new();
        self.visit("", None, |name, file| {
            ids.extend(name.parse::<TimelineId>().ok().filter(|_| file.is_none()));
        })
        .await?;
        ids.sort();
        ids.dedup();
        Ok(ids)
    }

    pub(crate) async fn list(&self, timeline: TimelineId) -> Result<Catalog, Error> {
        self.list_once(timeline, Sequence::default()).await
    }

    /// Lists the objects from `from` on, or all if the server cannot begin a listing there.
    pub(crate) async fn list_from(
        &self,
        timeline: TimelineId,
        from: Sequence,
    ) -> Result<Catalog, Error> {
        match self.list_once(timeline, from).await {
            Err(Error::Bucket(text)) if from != Sequence::default() && is_unsupported(&text) => {
                self.list(timeline).await
            }
            catalog => catalog,
        }
    }

    /// Like [`Bucket::list_from`]. If that is slow, it may list only the newest objects, with at least
    /// one object of changes.
    pub(crate) async fn list_end(
        &self,
        timeline: TimelineId,
        from: Sequence,
    ) -> Result<Catalog, Error> {
        let has_changes = |it: &Catalog| !it.changes().is_empty();
        let listing = async {
            match self.list_from(timeline, from).await? {
                catalog if catalog.is_whole() || has_changes(&catalog) => Ok(catalog),
                _ => self.list(timeline).await,
            }
        };
        let search = async {
            for _ in 0..SEARCHES {
                sleep(QUICK).await;
                if let Some(from) = self.find_end(timeline).await
                    && let Ok(catalog) = self.list_once(timeline, from).await
                    && has_changes(&catalog)
                {
                    return Some(catalog);
                }
            }
            None
        };
        tokio::select! {
            catalog = listing => catalog,
            Some(catalog) = search => Ok(catalog),
        }
    }

    /// Guesses where the newest objects begin. `None` if the bucket cannot tell.
    async fn find_end(&self, timeline: TimelineId) -> Option<Sequence> {
        let chain_start = |chain: u64| Sequence { chain: chain as u32, number: 0 };
        let chain = self.bisect(timeline, CHAINS, 1, chain_start).await?.chain;
        let upload = |number| Sequence { chain, number };
        let last = self.bisect(timeline, UPLOADS, RECENT_UPLOADS, upload).await?;
        Some(upload(last.number.saturating_sub(RECENT_UPLOADS)))
    }

    /// The last place below `high` from which on the timeline has objects, to within `precision`.
    async fn bisect(
        &self,
        timeline: TimelineId,
        mut high: u64,
        precision: u64,
        place: impl Fn(u64) -> Sequence,
    ) -> Option<Sequence> {
        let Place::Remote(store) = &*self.place else { return None };
        let folder = self.folder(&timeline.to_string());
        let mut low = 0;
        while high - low > precision {
            let middle = low.midpoint(high);
            let request = first_after(store, &folder, format!("{folder}{}", place(middle)));
            match timeout(QUICK, request).await {
                Ok(Err(_)) => return None,
                Ok(Ok(page)) if page.result.objects.is_empty() && next_token(&page).is_none() => {
                    high = middle;
                }
                // Delete markers delay the answer, and the newest objects come after all markers.
                Ok(Ok(_)) | Err(_) => low = middle,
            }
        }
        Some(place(low))
    }

    async fn list_once(&self, timeline: TimelineId, from: Sequence) -> Result<Catalog, Error> {
        let mut catalog = Catalog { from, ..Catalog::new(timeline) };
        let folder = timeline.to_string();
        let start = (!catalog.is_whole()).then(|| from.to_string());
        self.visit(&folder, start, |name, file| {
            let text = format!("{folder}/{name}");
            match Name::parse(&text).zip(file) {
                Some((name, _)) if name.sequence < from => {}
                Some(object) => catalog.objects.extend([object]),
                None if catalog.foreign.len() < MAX_FOREIGN_NAMES => catalog.foreign.push(text),
                None => {}
            }
        })
        .await?;
        Ok(catalog)
    }

    /// Passes on the name of all that is directly in `folder`, with the metadata if it is an object. Names
    /// up to `start` may be left out.
    async fn visit(
        &self,
        folder: &str,
        start: Option<String>,
        mut visit: impl FnMut(&str, Option<ObjectMetadata>),
    ) -> Result<(), Error> {
        let store = match &*self.place {
            Place::Remote(store) => store,
            Place::Directory(path, _) => {
                let path = path.join(folder);
                let entries = spawn_blocking(move || {
                    read_directory(&path)
                        .map_err(|error| Error::Bucket(format!("{}: {error}", path.display())))
                });
                entries.await??.into_iter().for_each(|(name, file)| visit(&name, file));
                return Ok(());
            }
        };
        let folder = self.folder(folder);
        let offset = start.map(|start| format!("{folder}{start}"));
        let mut pages = vec![(folder.clone(), None)];
        while let Some((prefix, token)) = pages.pop() {
            let page = match self
                .read(|| page(store, &prefix, offset.as_deref(), token.as_deref()))
                .await
            {
                // The library fails a page with a name such as `a//b`. Longer prefixes leave it out.
                Err(object_store::Error::InvalidPath { .. })
                    if prefix.len() < folder.len() + LEADING_DIGITS =>
                {
                    pages.extend((0..16).rev().map(|digit| (format!("{prefix}{digit:x}"), None)));
                    continue;
                }
                page => page.map_err(failed)?,
            };
            let folders = page.result.common_prefixes.iter().map(|path| (path, None));
            let objects = page.result.objects.iter().map(|object| {
                let modified_micros = object.last_modified.timestamp_micros();
                (&object.location, Some(ObjectMetadata { bytes: object.size, modified_micros }))
            });
            for (path, file) in folders.chain(objects) {
                path.as_ref().strip_prefix(&folder).into_iter().for_each(|name| visit(name, file));
            }
            match next_token(&page) {
                None => {}
                next if next == token => {
                    return Err(Error::Bucket("the bucket repeats a page of a listing".to_owned()));
                }
                next => pages.push((prefix, next)),
            }
        }
        Ok(())
    }

    /// The prefix of the names in a folder.
    fn folder(&self, name: &str) -> String {
        String::from_iter(self.path(name).parts().map(|it| format!("{}/", it.as_ref())))
    }
}

/// Waits for a page for as long as the server answers a listing that has nothing to step over.
async fn page(
    store: &Store,
    prefix: &str,
    offset: Option<&str>,
    token: Option<&str>,
) -> object_store::Result<PaginatedListResult> {
    let options = PaginatedListOptions {
        delimiter: Some("/".into()),
        offset: offset.filter(|_| token.is_none()).map(str::to_owned),
        page_token: token.map(str::to_owned),
        ..Default::default()
    };
    let start = Some(prefix).filter(|it| !it.is_empty());
    let unused = format!("{prefix}unused/");
    let probe = || store.client().list_paginated(Some(&unused), PaginatedListOptions::default());
    let request = || store.client().list_paginated(start, options.clone());
    patiently(request, || within(SILENCE, probe())).await
}

async fn first_after(
    store: &Store,
    folder: &str,
    offset: String,
) -> object_store::Result<PaginatedListResult> {
    // Names that sort after all of ours, such as `notes`, would look like later uploads.
    let prefix = format!("{folder}0");
    let options =
        PaginatedListOptions { offset: Some(offset), max_keys: Some(1), ..Default::default() };
    store.client().list_paginated(Some(&prefix), options).await
}

/// Some servers end a listing with an empty token.
fn next_token(page: &PaginatedListResult) -> Option<String> {
    page.page_token.clone().filter(|token| !token.is_empty())
}

fn is_unsupported(error: &str) -> bool {
    ["status code: 400", "status code: 501"].iter().any(|status| error.contains(status))
}

/// The library's listing fails on a name with a control character. Blocks.
fn read_directory(path: &std::path::Path) -> io::Result<Vec<(String, Option<ObjectMetadata>)>> {
    let mut entries = Vec::new();
    for entry in unless_missing(std::fs::read_dir(path))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_temporary = name.rsplit_once('#').is_some_and(|(_, it)| it.parse::<u64>().is_ok());
        let Some(metadata) = unless_missing(std::fs::metadata(entry.path()))? else { continue };
        let modified = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let file =
            ObjectMetadata { bytes: metadata.len(), modified_micros: modified.as_micros() as i64 };
        entries.extend((!is_temporary).then(|| (name, metadata.is_file().then_some(file))));
    }
    Ok(entries)
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
