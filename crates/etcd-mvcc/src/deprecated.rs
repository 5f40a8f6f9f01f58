//! Earlier names of public items.

use bytes::BufMut;

use crate::{Error, Metrics, Mvcc, Operations, RangePages, RangeQuery, WriteTxn, put_field_header};

/// The earlier name of [`Metrics`].
#[deprecated(note = "renamed to `Metrics`")]
pub use crate::Metrics as Figures;

/// The earlier name of [`RangePages`].
#[deprecated(note = "renamed to `RangePages`")]
pub use crate::RangePages as Listing;

/// The earlier name of [`put_field_header`].
#[deprecated(note = "renamed to `put_field_header`")]
pub fn put_field_head(record_bytes: usize, target: &mut impl BufMut) {
    put_field_header(record_bytes, target);
}

impl Mvcc {
    /// The earlier name of [`Mvcc::range_pages`].
    ///
    /// # Errors
    /// See [`Mvcc::range_pages`].
    #[deprecated(note = "renamed to `range_pages`")]
    pub fn list(&self, query: &RangeQuery) -> Result<RangePages, Error> {
        self.range_pages(query)
    }

    /// The earlier name of [`Mvcc::metrics`].
    #[deprecated(note = "renamed to `metrics`")]
    pub fn figures(&self) -> &Metrics {
        self.metrics()
    }
}

impl Operations {
    /// The earlier name of [`Operations::as_txn`].
    #[deprecated(note = "renamed to `as_txn`")]
    #[must_use]
    pub fn together(self) -> Operations {
        self.as_txn()
    }
}

impl WriteTxn<'_> {
    /// The earlier name of [`WriteTxn::skip_events`].
    #[deprecated(note = "renamed to `skip_events`")]
    pub fn spare_events(&mut self) {
        self.skip_events();
    }
}
