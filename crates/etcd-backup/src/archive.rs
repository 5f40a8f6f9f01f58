//! An archive: a bucket, and the keys to its objects.

use std::path::Path;
use std::sync::Arc;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::task::spawn_blocking;

use crate::bucket::Bucket;
use crate::catalog::Catalog;
use crate::format::block::Block;
use crate::format::builder::{OBJECT_BYTES, Sealed};
use crate::format::keys::Keys;
use crate::format::name::Name;
use crate::format::object::Object;
use crate::{Error, known_timeline};

/// Enough for nearly every header.
const HEADER_BYTES: usize = 8 << 10;
/// The blocks that are decoded at the same time.
const DECODED_BLOCKS: usize = 3;
/// How many damaged objects at the end of a timeline are skipped in search of its last point.
const MAX_DAMAGED_HEADS: usize = 16;

/// The backups under one URL. It is cheap to clone.
#[derive(Clone)]
pub struct Archive {
    pub(crate) bucket: Bucket,
    pub(crate) keys: Arc<Keys>,
    /// With a file, the lack of a key is the operator's choice.
    pub(crate) has_key_file: bool,
}

/// How much of an object is fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    Header,
    Records,
    Whole,
}

impl Archive {
    /// Reads the key file, and the credentials in the environment. Connects to nothing.
    ///
    /// # Errors
    /// `Options` if one of them or the URL is invalid.
    pub fn open(url: &str, key_file: Option<&Path>) -> Result<Archive, Error> {
        let keys = Keys::load(key_file)?.into();
        Ok(Archive { keys, has_key_file: key_file.is_some(), bucket: Bucket::open(url)? })
    }

    /// Whether a URL names a bucket, and not a directory.
    pub fn is_bucket(url: &str) -> bool {
        url::Url::parse(url).is_ok_and(|url| url.scheme() != "file")
    }

    /// Whether a member would begin to upload plain data to a bucket, although nobody has chosen that in a key file.
    /// `timeline_file` is that of [`Backup::of_member`](crate::Backup::of_member). Blocks.
    pub fn needs_key_file(&self, timeline_file: &Path) -> bool {
        self.bucket.is_remote()
            && !self.has_key_file
            && !known_timeline::names_bucket(timeline_file, self.bucket.id)
    }

    /// Makes each read outlast up to ten minutes of a bucket's trouble. `report` gets a line for each
    /// attempt that has failed.
    #[must_use]
    pub fn with_retries(self, report: impl Fn(&str) + Send + Sync + 'static) -> Archive {
        Archive { bucket: self.bucket.with_retries(report), ..self }
    }

    /// Fetches an object. An unusually large one is read in full only after its header has
    /// confirmed the size.
    pub(crate) async fn fetch(&self, name: Name, extent: Extent) -> Result<Object, Error> {
        let usual = 2 * OBJECT_BYTES as usize;
        let first = if extent == Extent::Whole { usual } else { HEADER_BYTES };
        let (mut bytes, size) = self.bucket.get(name, 0..first).await?;
        let header_end = Object::header_end(name, &bytes)?;
        if (first + 1..usual).contains(&header_end) {
            (bytes, _) = self.bucket.get(name, 0..header_end).await?;
        }
        let object = Object::decode(name, bytes, size)?;
        let end = match extent {
            Extent::Header => 0,
            Extent::Records => object.records_end(),
            Extent::Whole => size as usize,
        };
        if end <= object.bytes.len() {
            return Ok(object);
        }
        Object::decode(name, self.bucket.get(name, 0..end).await?.0, size)
    }

    /// The newest header of a timeline that can be read; `None` if it has neither changes nor a base.
    pub(crate) async fn last_header(&self, catalog: &Catalog) -> Result<Option<Object>, Error> {
        let names = [catalog.bases(), catalog.changes()].concat();
        let mut damage = None;
        for name in names.into_iter().rev().take(MAX_DAMAGED_HEADS) {
            match self.fetch(name, Extent::Header).await {
                Err(error) if error.is_damage() => damage = damage.or(Some(error)),
                header => return header.map(Some),
            }
        }
        damage.map_or(Ok(None), Err)
    }

    /// Fetches objects in order, and a few ahead.
    pub(crate) fn fetch_all(
        &self,
        names: Vec<Name>,
        extent: Extent,
    ) -> BoxStream<'static, Result<Object, Error>> {
        let archive = self.clone();
        let fetches = stream::iter(names).map(move |name| {
            let archive = archive.clone();
            let task = tokio::spawn(async move { archive.fetch(name, extent).await });
            async move { task.await? }
        });
        fetches.buffered(if extent == Extent::Whole { 3 } else { 8 }).boxed()
    }

    /// Decodes the blocks of a whole object, on other threads.
    pub(crate) fn blocks(
        &self,
        object: Object,
    ) -> Result<BoxStream<'static, Result<Block, Error>>, Error> {
        let shared = Arc::new((object.authenticate(&self.keys)?, object));
        let blocks = stream::iter(0..shared.1.blocks()).map(move |number| {
            let shared = Arc::clone(&shared);
            let task = spawn_blocking(move || shared.1.block(&shared.0, number));
            async move { task.await? }
        });
        Ok(blocks.buffered(DECODED_BLOCKS).boxed())
    }

    /// Checks that all of a whole object can be decoded.
    pub(crate) async fn check(&self, object: Object) -> Result<(), Error> {
        let mut blocks = self.blocks(object)?;
        while blocks.try_next().await?.is_some() {}
        Ok(())
    }

    pub(crate) async fn read_back(&self, name: Name) -> Result<(), Error> {
        self.check(self.fetch(name, Extent::Whole).await?).await
    }

    /// Creates an object, unless an attempt whose response was lost has done so.
    pub(crate) async fn create(&self, object: &Sealed) -> Result<(), Error> {
        match self.bucket.create(object).await {
            Err(Error::Conflict) => match self.fetch(object.name, Extent::Header).await {
                Ok(found) if found.header == object.header => Ok(()),
                Err(error) if !error.is_damage() => Err(error),
                _ => Err(Error::Conflict),
            },
            result => result,
        }
    }
}

impl std::fmt::Debug for Archive {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Archive").finish_non_exhaustive()
    }
}
