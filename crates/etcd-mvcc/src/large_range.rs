//! Ranges that are not held in memory at once.

pub(crate) mod record_list;
pub(crate) mod indexed_keys;
pub(crate) mod frozen_fetch;
pub(crate) mod frozen_range;
pub(crate) mod frozen_versions;
pub(crate) mod value_sort;
pub(crate) mod range_pages;
