//! Verifies X.509 certificates by the rules of Go's `crypto/x509`, which are etcd's.
//!
//! [`Certificate::parse`] reads a certificate, [`verify_chain`] checks that it is trusted, and
//! [`verify_hostname`] that it names a host. An [`Error`] begins with Go's text.
//!
//! Never in this crate: TLS, files, a clock.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod der;
mod signature;
mod uri;
mod names;
mod name_constraints;
mod extensions;
mod certificate;
mod policies;
mod hostname;
mod chain;

pub use certificate::Certificate;
pub use chain::{Role, verify_chain};
pub use error::Error;
pub use hostname::verify_hostname;
