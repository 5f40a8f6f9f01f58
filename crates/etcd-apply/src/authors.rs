//! When each revision was made, and by whom.

pub(crate) mod field;
pub(crate) mod log_clock;
pub(crate) mod row;
pub(crate) mod reader;
pub(crate) mod writer;
