//! Streams sorted buckets and pairs into pages.

use crate::page::BUCKET_FLAG;
use crate::tree_builder::{Pages, Tree};
use crate::{Error, LeafRun, RunLayout};

/// Takes the contents of a file in order. [`Layout`](crate::Layout) makes one.
///
/// It holds one page for each level of two trees, and the current value, so its memory does not
/// grow with the file.
pub struct BoltWriter<'s> {
    pages: Pages<'s>,
    /// The tree of the buckets.
    root: Tree,
    bucket: Option<OpenBucket>,
    /// A bucket that was written ahead, until its turn comes.
    adopted: Option<OpenBucket>,
}

/// The unfinished pages of a writer between two sinks.
#[derive(Debug)]
pub(crate) struct Trees {
    root: Tree,
    bucket: Option<OpenBucket>,
}

impl Default for Trees {
    fn default() -> Trees {
        Trees { root: Tree::new(), bucket: None }
    }
}

#[derive(Debug)]
struct OpenBucket {
    name: Vec<u8>,
    tree: Tree,
}

impl std::fmt::Debug for BoltWriter<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.bucket.as_ref().map(|bucket| String::from_utf8_lossy(&bucket.name));
        formatter
            .debug_struct("BoltWriter")
            .field("pages", &self.pages.end())
            .field("bucket", &name)
            .finish_non_exhaustive()
    }
}

impl<'s> BoltWriter<'s> {
    pub(crate) fn new(pages: Pages<'s>) -> BoltWriter<'s> {
        BoltWriter::resume(pages, Trees::default())
    }

    pub(crate) fn resume(pages: Pages<'s>, Trees { root, bucket }: Trees) -> BoltWriter<'s> {
        BoltWriter { pages, root, bucket, adopted: None }
    }

    /// Also returns the number of the next page.
    pub(crate) fn pause(self) -> (Trees, u64) {
        (Trees { root: self.root, bucket: self.bucket }, self.pages.end())
    }

    /// Makes the bucket `name` begin with the pairs of `tree`.
    pub(crate) fn adopt(&mut self, name: Vec<u8>, tree: Tree) {
        self.adopted = Some(OpenBucket { name, tree });
    }

    /// Begins the next bucket, which stays empty unless pairs follow.
    ///
    /// # Errors
    /// `Unordered` for a name that is empty or not greater than the last (found when the bucket
    /// ends), `Io` from the sink.
    pub fn bucket(&mut self, name: &[u8]) -> Result<(), Error> {
        self.end_bucket()?;
        let adopted = self.adopted.take_if(|bucket| bucket.name == name);
        self.bucket =
            adopted.or_else(|| Some(OpenBucket { name: name.to_vec(), tree: Tree::new() }));
        Ok(())
    }

    /// Appends a pair to the bucket.
    ///
    /// # Errors
    /// `NoBucket` before the first bucket, `Unordered` for a key that is empty or not greater than
    /// the last, `TooLarge` for 2 GiB and more, `Io` from the sink.
    pub fn pair(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let bucket = self.bucket.as_mut().ok_or(Error::NoBucket)?;
        bucket.tree.push(0, key, value, &mut self.pages)
    }

    /// Appends the pairs of a run to the bucket.
    ///
    /// # Errors
    /// As [`BoltWriter::pair`].
    pub fn leaves(&mut self, run: LeafRun) -> Result<(), Error> {
        let bucket = self.bucket.as_mut().ok_or(Error::NoBucket)?;
        bucket.tree.push_run(run, &mut self.pages)
    }

    /// Takes the place of [`BoltWriter::leaves`] while a file is measured.
    ///
    /// # Errors
    /// As [`BoltWriter::pair`], and `Changed` while the file is written.
    pub fn measure_leaves(&mut self, run: &RunLayout) -> Result<(), Error> {
        let bucket = self.bucket.as_mut().ok_or(Error::NoBucket)?;
        bucket.tree.begin_run(run, &mut self.pages)?;
        let first = self.pages.end();
        self.pages.skip(run.byte_size())?;
        bucket.tree.end_run(run, first, &mut self.pages)
    }

    /// Writes the remaining pages. Returns the root page and the number of pages.
    pub(crate) fn finish(mut self) -> Result<(u64, u64), Error> {
        if self.adopted.is_some() {
            return Err(Error::NoBucket);
        }
        self.end_bucket()?;
        let root = self.root.finish_pages(&mut self.pages)?;
        Ok((root, self.pages.end()))
    }

    fn end_bucket(&mut self) -> Result<(), Error> {
        let Some(OpenBucket { name, tree }) = self.bucket.take() else { return Ok(()) };
        let value = tree.finish(&mut self.pages)?;
        self.root.push(BUCKET_FLAG, &name, &value, &mut self.pages)
    }
}
