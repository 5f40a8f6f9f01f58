//! Clients below the level of the generated stubs.

pub mod wire;
pub mod raw_client;
pub mod http_client;
pub mod stalled_clients;
