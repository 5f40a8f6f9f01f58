//! Who a caller is, and what it may do.

pub(crate) mod authentication;
pub(crate) mod auth_log;
pub(crate) mod authorizer;
