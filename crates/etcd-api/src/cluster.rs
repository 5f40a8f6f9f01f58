//! The Cluster service.

pub(crate) mod member_changes;
pub(crate) mod promotion_client;
pub(crate) mod promotion;
pub(crate) mod peer_service;
pub(crate) mod service;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod promotion_tests;
