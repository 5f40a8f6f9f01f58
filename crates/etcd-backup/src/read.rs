//! Reads an archive, while its uploader may add, merge and expire objects.

pub(crate) mod timeline;
pub(crate) mod verify;
pub(crate) mod plan;
pub(crate) mod time_search;
pub(crate) mod replay;
mod scan;
pub(crate) mod history;
pub(crate) mod range;
#[cfg(test)]
mod tests;
