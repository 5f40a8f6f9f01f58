//! What exists only for programs that were written against an earlier release.

pub(crate) mod config;

use crate::{Diagnostic, Error};

/// The earlier name of [`UnsafeFlags`](crate::UnsafeFlags).
#[deprecated(note = "renamed to `UnsafeFlags`")]
#[expect(clippy::unsafe_removed_from_name, reason = "the flags are not unsafe code")]
pub use crate::UnsafeFlags as Hazards;

/// The earlier name of [`Diagnostic`].
#[deprecated(note = "renamed to `Diagnostic`")]
pub use crate::Diagnostic as Fault;

/// The earlier name of [`Location`](crate::Location).
#[deprecated(note = "renamed to `Location`")]
pub use crate::Location as Place;

impl Error {
    /// The earlier name of [`Error::diagnostics`].
    #[deprecated(note = "renamed to `diagnostics`")]
    pub fn faults(&self) -> &[Diagnostic] {
        self.diagnostics()
    }
}
