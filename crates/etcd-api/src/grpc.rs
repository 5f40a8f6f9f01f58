//! gRPC itself.

pub(crate) mod header_lookup;
pub(crate) mod deadline;
pub(crate) mod methods;
pub(crate) mod status_compat;
pub(crate) mod header_checks;
pub(crate) mod message_decoder;
pub(crate) mod txn_decoder;
pub(crate) mod unary_fast_path;
pub(crate) mod response_body;
