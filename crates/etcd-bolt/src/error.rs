//! Errors, with one variant for each reaction of the caller.

/// An error of reading or writing a file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Reading the file or writing to the sink failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// Neither meta page is valid: this is not a bbolt file, or its start is corrupt.
    #[error("not a bbolt file: {0}")]
    Foreign(String),
    /// A page is invalid, or inconsistent with the pages that refer to it.
    #[error("page {page} is damaged: {reason}")]
    Damaged {
        /// The page's number.
        page: u64,
        /// What is wrong with it.
        reason: String,
    },
    /// The caller wrote a bucket name or key that is empty or out of order.
    #[error("a key is empty, or not greater than the one before it")]
    Unordered,
    /// The caller wrote a pair before the first bucket.
    #[error("a key-value pair is outside any bucket")]
    NoBucket,
    /// A key and its value exceed the size limit of the format.
    #[error("a pair of {bytes} bytes is too large")]
    TooLarge {
        /// The size of the pair.
        bytes: usize,
    },
    /// The written contents differ from the measured ones.
    #[error("the contents changed between measuring and writing")]
    Changed,
}

impl Error {
    pub(crate) fn damaged(page: u64, reason: impl Into<String>) -> Error {
        Error::Damaged { page, reason: reason.into() }
    }
}
