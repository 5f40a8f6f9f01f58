//! The first error of the log or the state.

use std::sync::{Arc, OnceLock};

/// Keeps the text of the first error. Openraft wraps errors into its own, and an operator with a full disk needs
/// the cause. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct FirstError {
    text: Arc<OnceLock<String>>,
}

impl FirstError {
    /// Keeps the error if it is the first, and converts it for openraft.
    pub(crate) fn record<E>(&self, error: E) -> std::io::Error
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let error = error.into();
        // Later errors follow from the first.
        let _ = self.text.set(error.to_string());
        std::io::Error::other(error)
    }

    pub(crate) fn text(&self) -> Option<String> {
        self.text.get().cloned()
    }
}
