//! Earlier names of public items.

use std::ops::Range;

use crate::{
    Batch, EngineStats, Error, Log, LogMetrics, OnWritten, Seek, StateMetrics, Storage, Table, View,
};

/// The earlier name of [`LogMetrics`].
#[deprecated(note = "renamed to `LogMetrics`")]
pub use crate::LogMetrics as LogFigures;

/// The earlier name of [`StateMetrics`].
#[deprecated(note = "renamed to `StateMetrics`")]
pub use crate::StateMetrics as StateFigures;

/// The earlier name of [`Seek`].
#[deprecated(note = "renamed to `Seek`")]
pub use crate::Seek as Leap;

/// The earlier name of [`EngineStats`].
#[deprecated(note = "renamed to `EngineStats`")]
pub use crate::EngineStats as Engine;

/// The earlier name of [`OnWritten`].
#[deprecated(note = "renamed to `OnWritten`")]
pub type Done = OnWritten;

impl Batch {
    /// The earlier name of [`Batch::with_capacity`].
    #[deprecated(note = "renamed to `with_capacity`")]
    pub fn with_room(bytes: usize) -> Batch {
        Batch::with_capacity(bytes)
    }
}

impl Storage {
    /// The earlier name of [`Storage::scan_with_seeks`].
    ///
    /// # Errors
    /// See [`Storage::scan_with_seeks`].
    #[deprecated(note = "renamed to `scan_with_seeks`")]
    pub fn leap(
        &self,
        table: Table,
        range: Range<&[u8]>,
        visit: impl FnMut(&[u8], &[u8]) -> Seek,
    ) -> Result<(), Error> {
        self.scan_with_seeks(table, range, visit)
    }

    /// The earlier name of [`Storage::with_view`].
    #[deprecated(note = "renamed to `with_view`")]
    pub fn at_one_moment<T>(&self, read: impl FnOnce(&View<'_>) -> T) -> T {
        self.with_view(read)
    }

    /// The earlier name of [`Storage::engine_stats`].
    #[deprecated(note = "renamed to `engine_stats`")]
    pub fn engine(&self) -> EngineStats {
        self.engine_stats()
    }

    /// The earlier name of [`Storage::metrics`].
    #[deprecated(note = "renamed to `metrics`")]
    pub fn figures(&self) -> &StateMetrics {
        self.metrics()
    }
}

impl Log {
    /// The earlier name of [`Log::metrics`].
    #[deprecated(note = "renamed to `metrics`")]
    pub fn figures(&self) -> &LogMetrics {
        self.metrics()
    }
}
