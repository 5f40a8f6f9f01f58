//! Routes the calls of clients and of other members to the services.

mod interceptor;
mod trace_guard;
mod audit_guard;
mod encoder;
mod keyspace;
mod rates;
pub(crate) mod handlers;
pub(crate) mod clients;
pub(crate) mod peers;
#[cfg(test)]
mod metrics_tests;
