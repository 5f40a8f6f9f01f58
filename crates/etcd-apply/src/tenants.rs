//! The limits of users and key prefixes.

pub(crate) mod record;
pub(crate) mod account;
pub(crate) mod tracker;
pub(crate) mod view;
