//! The Maintenance service, and the Health service of gRPC.

pub(crate) mod member_status;
pub(crate) mod snapshot;
pub(crate) mod downgrade;
pub(crate) mod service;
pub(crate) mod health_service;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod downgrade_tests;
#[cfg(test)]
mod health_tests;
