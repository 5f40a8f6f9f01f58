//! Writes one bucket of a file ahead of the others, in a single pass.

use std::fs::File;
use std::io::{BufWriter, Seek as _, Write as _};
use std::mem::replace;

use crate::layout::{FIRST_PAGE, Layout};
use crate::page::PAGE_SIZE;
use crate::tree_builder::{Pages, Tree};
use crate::{BoltWriter, Error, LeafRun};

/// A run of this size is written as soon as its last leaf is full.
const RUN_BYTES: usize = 256 << 10;

/// A file whose largest bucket grows over any length of time. The time to finish it does not depend on
/// the size of that bucket. The file is invalid until then, and after any error.
#[derive(Debug)]
pub struct GrowingFile {
    file: BufWriter<File>,
    name: Vec<u8>,
    tree: Tree,
    /// The pairs that are not in `tree` yet.
    run: LeafRun,
    next_page: u64,
}

impl GrowingFile {
    /// Begins the bucket `name` in an empty file.
    ///
    /// # Errors
    /// `Io`.
    pub fn new(file: File, name: &[u8]) -> Result<GrowingFile, Error> {
        let mut file = BufWriter::new(file);
        file.write_all(&[0; FIRST_PAGE as usize * PAGE_SIZE])?;
        let (name, tree, run) = (name.to_vec(), Tree::new(), LeafRun::with_capacity(RUN_BYTES));
        Ok(GrowingFile { file, name, tree, run, next_page: FIRST_PAGE })
    }

    /// Appends a pair to the bucket.
    ///
    /// # Errors
    /// As [`BoltWriter::pair`], but a wrong order may be found only by a later call.
    pub fn pair(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        let layout = self.run.layout();
        if layout.byte_size() >= RUN_BYTES && layout.starts_leaf(key, value.len()) {
            self.write_run()?;
        }
        self.run.pair(key, value)
    }

    /// Syncs the pages that are complete.
    ///
    /// # Errors
    /// `Io`.
    pub fn sync(&mut self) -> Result<(), Error> {
        self.file.flush()?;
        Ok(self.file.get_ref().sync_data()?)
    }

    /// Completes and syncs the file. `fill` writes all buckets. It must also begin the growing
    /// bucket, which then already contains the appended pairs.
    ///
    /// # Errors
    /// The errors of `fill` and of [`BoltWriter`]; `NoBucket` if `fill` leaves that bucket out.
    pub fn finish<E: From<Error>>(
        mut self,
        fill: impl FnOnce(&mut BoltWriter<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.write_run()?;
        let GrowingFile { mut file, name, tree, next_page, .. } = self;
        let mut writer = BoltWriter::new(Pages::new(Some(&mut file), next_page));
        writer.adopt(name, tree);
        fill(&mut writer)?;
        let (root, pages) = writer.finish()?;
        file.rewind().map_err(Error::from)?;
        Layout { root, pages }.write_metas(&mut file)?;
        Ok(file.flush().and_then(|()| file.get_ref().sync_all()).map_err(Error::from)?)
    }

    fn write_run(&mut self) -> Result<(), Error> {
        let mut pages = Pages::new(Some(&mut self.file), self.next_page);
        self.tree
            .push_run(replace(&mut self.run, LeafRun::with_capacity(RUN_BYTES)), &mut pages)?;
        self.next_page = pages.end();
        Ok(())
    }
}
