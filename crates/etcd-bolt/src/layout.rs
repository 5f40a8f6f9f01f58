//! Measures a file, and then writes it.

use std::io::{Seek, Write};

use crate::meta::Meta;
use crate::page::PAGE_SIZE;
use crate::tree_builder::Pages;
use crate::{BoltWriter, Error};

/// The first page after the two metas.
pub(crate) const FIRST_PAGE: u64 = 2;

/// The root page and the size of a file. The meta pages at the start of the file hold both, so the
/// contents are traversed twice: once to measure, once to write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    pub(crate) root: u64,
    pub(crate) pages: u64,
}

impl Layout {
    /// Finds the layout of what `fill` puts into a file.
    ///
    /// # Errors
    /// The errors of `fill` and of [`BoltWriter`].
    pub fn measure<E: From<Error>>(
        fill: impl FnOnce(&mut BoltWriter<'_>) -> Result<(), E>,
    ) -> Result<Layout, E> {
        run(None, fill)
    }

    /// The size of the file in bytes.
    pub fn byte_size(self) -> u64 {
        self.pages * PAGE_SIZE as u64
    }

    /// Writes the file sequentially. `fill` must produce the contents that were measured.
    ///
    /// # Errors
    /// `Changed` if it did not; the output is then invalid. Also the errors of `fill` and of
    /// [`BoltWriter`].
    pub fn write<E: From<Error>>(
        self,
        sink: &mut dyn Write,
        fill: impl FnOnce(&mut BoltWriter<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        self.write_metas(sink)?;
        if run(Some(sink), fill)? != self {
            return Err(Error::Changed.into());
        }
        Ok(())
    }

    /// Writes the same file in one pass, to a sink that can seek. The meta pages come last.
    ///
    /// # Errors
    /// The errors of `fill` and of [`BoltWriter`]. The output is then invalid.
    pub fn write_unmeasured<E: From<Error>>(
        sink: &mut (impl Write + Seek),
        fill: impl FnOnce(&mut BoltWriter<'_>) -> Result<(), E>,
    ) -> Result<Layout, E> {
        sink.write_all(&[0; FIRST_PAGE as usize * PAGE_SIZE]).map_err(Error::from)?;
        let layout = run(Some(sink), fill)?;
        sink.rewind().map_err(Error::from)?;
        layout.write_metas(sink)?;
        Ok(layout)
    }

    pub(crate) fn write_metas(self, sink: &mut dyn Write) -> Result<(), Error> {
        for (id, transaction) in [(0, 1), (1, 0)] {
            let page_size = u32::try_from(PAGE_SIZE).expect("it is small");
            let meta = Meta { page_size, root: self.root, pages: self.pages, transaction };
            sink.write_all(&meta.encode_page(id))?;
        }
        Ok(())
    }
}

fn run<E: From<Error>>(
    sink: Option<&mut dyn Write>,
    fill: impl FnOnce(&mut BoltWriter<'_>) -> Result<(), E>,
) -> Result<Layout, E> {
    let mut writer = BoltWriter::new(Pages::new(sink, FIRST_PAGE));
    fill(&mut writer)?;
    let (root, pages) = writer.finish()?;
    Ok(Layout { root, pages })
}
