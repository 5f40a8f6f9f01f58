//! How Kubernetes stores its objects in etcd.
//!
//! [`Stored`] recognizes a value, [`Object`] decodes it, and [`Comparison`] prepares two values for a diff.
//! A [`Resource`] has kubectl's names, and a [`Place`] is what a key says about its object.
//! [`Write`], [`stages`] and [`Services`] have the rules for writing objects behind the API server's back.
//! [`Recovery`] and [`Attribution`] choose the objects that undo a deletion or a bad apply.
//!
//! Never in this crate: the network, storage, a clock, decryption.

mod schema;
mod protobuf;
mod cbor;
mod stored;
mod error;
mod yaml;
mod object;
mod resource;
mod place;
mod managers;
mod comparison;
mod write;
mod order;
mod services;
mod recovery;
mod attribution;
pub mod controller_lease;
#[cfg(test)]
mod samples;

pub use attribution::{Attribution, Verdict};
pub use comparison::{Comparison, Text};
pub use error::Error;
pub use object::Object;
pub use order::{Stage, stages};
pub use place::Place;
pub use recovery::{Changed, Recovery};
pub use resource::Resource;
pub use services::{Address, Conflict, Services};
pub use stored::{Encryption, Head, Stored};
pub use write::{COMPACTION_KEY, Objection, Write};
