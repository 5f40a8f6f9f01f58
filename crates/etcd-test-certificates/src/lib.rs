//! Certificates and limits for tests of listeners.
//!
//! - [`Authority`] issues certificates of every kind. Each is an [`Identity`]: two PEM files.
//! - [`Flaw`] is an error in the certificate of an authority, for which clients and servers must
//!   refuse it.
//! - [`self_signed`] creates a self-signed certificate.
//! - [`raise_open_file_limit`] raises the limit of open files, for tests with many connections.
//!
//! All errors are panics. Never in this crate: anything that a member uses outside of tests.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod der;
mod identity;
mod flaw;
mod authority;
mod x509_v1;
mod limits;

pub use authority::{Authority, Side, self_signed};
pub use flaw::Flaw;
pub use identity::{Identity, rename_over};
pub use limits::{PARTIAL_HANDSHAKE, raise_open_file_limit};
