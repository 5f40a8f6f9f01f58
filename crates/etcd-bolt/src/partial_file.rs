//! Writes a file in parts, each to a sink of its own.

use std::io::Write;

use crate::layout::FIRST_PAGE;
use crate::tree_builder::Pages;
use crate::writer::Trees;
use crate::{BoltWriter, Error, Layout};

/// A file that is being written. Between two parts it borrows nothing, so no thread need wait for the receiver. The
/// file is invalid after any error.
#[derive(Debug)]
pub struct PartialFile {
    layout: Layout,
    /// `None` before the first part.
    trees: Option<Trees>,
    next_page: u64,
}

impl PartialFile {
    /// A file with the contents that were measured as `layout`.
    pub fn new(layout: Layout) -> PartialFile {
        PartialFile { layout, trees: None, next_page: FIRST_PAGE }
    }

    /// Writes the pages that `fill` completes. Both `fill` and this method return true at the end
    /// of the contents.
    ///
    /// # Errors
    /// As [`Layout::write`].
    pub fn write<E: From<Error>>(
        &mut self,
        sink: &mut dyn Write,
        fill: impl FnOnce(&mut BoltWriter<'_>) -> Result<bool, E>,
    ) -> Result<bool, E> {
        if self.trees.is_none() {
            self.layout.write_metas(sink)?;
        }
        let pages = Pages::new(Some(sink), self.next_page);
        let mut writer = BoltWriter::resume(pages, self.trees.take().unwrap_or_default());
        if !fill(&mut writer)? {
            let (trees, next_page) = writer.pause();
            (self.trees, self.next_page) = (Some(trees), next_page);
            return Ok(false);
        }
        let (root, pages) = writer.finish()?;
        if (Layout { root, pages }) == self.layout { Ok(true) } else { Err(Error::Changed.into()) }
    }
}
