//! Users, roles and permissions, and the tokens with which clients authenticate.
//!
//! - [`Store`] is the replicated part: users, roles, permissions and keyspaces, whether authentication is
//!   enabled, and the revision, which is incremented by each change. A command has the same effect on
//!   every member.
//! - [`Auth`] gives everybody but the applier the last committed store, and this member's
//!   [`SimpleTokens`].
//! - [`Identity`] is an authenticated caller: the user, and the store's revision at the login.
//! - [`TokenKind`] is the kind of tokens that this member accepts: none, simple ones, or [`Jwt`]s.
//! - [`password`] hashes and verifies passwords. Both are slow, so the caller must not run them on an
//!   async thread.
//!
//! Never in this crate: gRPC and its metadata, hashing while a command is applied, a secret in any debug
//! output.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod refusal;
mod error;
mod identity;
mod token;
mod intervals;
mod interval_tree;
mod name_map;
mod role_row;
mod access;
mod account;
mod rows;
mod store;
mod users;
mod roles;
mod keyspaces;
mod checks;
mod simple_tokens;
mod auth;
mod keys;
mod jwt;
mod token_kind;
pub mod password;

pub use access::{Right, encode_rights};
pub use account::ROOT;
pub use auth::Auth;
pub use error::Error;
pub use identity::Identity;
pub use jwt::{Jwt, JwtOptions};
pub use keyspaces::{MAX_KEYSPACES, NO_FLOOR, lease_owner};
pub use refusal::Refusal;
pub use rows::KEYSPACE_ROWS_END;
pub use simple_tokens::SimpleTokens;
pub use store::Store;
pub use token::Token;
pub use token_kind::TokenKind;
