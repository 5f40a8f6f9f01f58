//! The commands that manage users, roles, tenants and authentication.

pub(super) mod role;
pub(super) mod user;
pub(super) mod tenant;
mod auth_setup;
pub(super) mod auth;
