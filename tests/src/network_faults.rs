//! Delays, stalls and cuts the connections between members.

mod peer_proxy;
pub mod peer_latency;
pub mod peer_proxies;
pub mod peer_throttle;
