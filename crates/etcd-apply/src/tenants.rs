//! The limits of users and key prefixes.

pub(crate) mod record;
pub(crate) mod lease_limit;
mod reserve;
pub(crate) mod account;
pub(crate) mod tracker;
pub(crate) mod view;
