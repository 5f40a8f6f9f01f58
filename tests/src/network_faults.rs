//! Delays, stalls and cuts the connections between members, and those of clients.

pub mod client_link;
mod peer_proxy;
pub mod peer_latency;
pub mod peer_proxies;
pub mod peer_throttle;
