//! Routes the calls of clients and of other members to the services.

pub(crate) mod grpc_options;
pub(crate) mod interceptor;
pub(crate) mod trace_guard;
pub(crate) mod request_decoding;
pub(crate) mod write_response;
pub(crate) mod put_route;
pub(crate) mod txn_route;
pub(crate) mod delete_route;
pub(crate) mod range_route;
pub(crate) mod clients;
pub(crate) mod peers;
#[cfg(test)]
mod metrics_tests;
