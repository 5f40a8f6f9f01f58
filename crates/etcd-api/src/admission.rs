//! Counts calls against the memory limit and the rate limits.

pub(crate) mod accounting;
pub(crate) mod unary_request;
pub(crate) mod request_stream;
pub(crate) mod txn_request;
