//! Earlier names of public items.

use crate::{Diagnostic, Error, Location, UnsafeFlags};

/// The earlier name of [`UnsafeFlags`].
#[deprecated(note = "renamed to `UnsafeFlags`")]
pub type Hazards = UnsafeFlags;

/// The earlier name of [`Diagnostic`].
#[deprecated(note = "renamed to `Diagnostic`")]
pub type Fault = Diagnostic;

/// The earlier name of [`Location`].
#[deprecated(note = "renamed to `Location`")]
pub type Place = Location;

impl Error {
    /// The earlier name of [`Error::diagnostics`].
    #[deprecated(note = "renamed to `diagnostics`")]
    pub fn faults(&self) -> &[Diagnostic] {
        self.diagnostics()
    }
}
