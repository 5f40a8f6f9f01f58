//! The KV service.

pub(crate) mod request_checks;
pub(crate) mod txn_duplicate_keys;
pub(crate) mod command_check;
pub(crate) mod needed_values;
pub(crate) mod slow_read_log;
pub(crate) mod estimates;
pub(crate) mod range_encoder;
pub(crate) mod pager;
pub(crate) mod response_stream;
pub(crate) mod response_layout;
pub(crate) mod reader;
pub(crate) mod write_paging;
pub(crate) mod range_stream;
pub(crate) mod auto_compaction;
pub(crate) mod compact;
pub(crate) mod put;
pub(crate) mod delete;
pub(crate) mod range;
pub(crate) mod txn;
#[cfg(test)]
mod tests;
