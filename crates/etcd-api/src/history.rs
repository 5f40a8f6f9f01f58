//! The service `historypb.History`: who changed which keys, and when.

pub(crate) mod archive;
mod stored;
pub(crate) mod service;
mod turns;
