//! Reads an archive, while its uploader may add, merge and expire objects.

pub(crate) mod damage;
pub(crate) mod timeline_end;
pub(crate) mod timeline;
pub(crate) mod verify;
pub(crate) mod plan;
mod wrong_clocks;
pub(crate) mod time_search;
pub(crate) mod replay;
mod scan;
pub(crate) mod history;
pub(crate) mod range;
pub(crate) mod contradiction;
#[cfg(test)]
mod tests;
