//! The Lease service, and the expiry of leases.

pub(crate) mod leadership;
pub(crate) mod time_to_live;
pub(crate) mod renewal;
pub(crate) mod expiry;
pub(crate) mod renewal_queue;
pub(crate) mod keep_alive_stream;
pub(crate) mod peer_service;
pub(crate) mod service;
#[cfg(test)]
mod tests;
