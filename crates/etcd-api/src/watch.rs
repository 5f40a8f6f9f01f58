//! The Watch service.

pub(crate) mod encoder;
pub(crate) mod events;
pub(crate) mod frames;
pub(crate) mod paged_events;
pub(crate) mod permit;
pub(crate) mod stream;
#[cfg(test)]
mod tests;
