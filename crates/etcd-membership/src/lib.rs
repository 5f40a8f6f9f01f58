//! The members of a cluster: member and cluster ids by etcd's hash, the initial cluster, and the
//! replicated member set.
//!
//! - [`MemberId`], [`ClusterId`], [`member_id`], [`cluster_id`]: ids are computed from the configuration,
//!   so all members have the same ones before they communicate.
//! - [`PeerUrls`]: a list of URLs, normalised as etcd does it, since ids hash their text.
//! - [`InitialCluster`]: `--initial-cluster`, parsed and checked.
//! - [`Member`], [`Members`]: the replicated member set, with the same records as in etcd. A [`Change`]
//!   is a requested change of it.
//!
//! Never in this crate: network, storage, a clock. Names are resolved by a closure that the
//! caller gives, and the time of an id is passed in.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod id;
mod error;
mod parse_id;
mod urls;
mod hash_id;
mod member;
mod members;
mod change;
mod initial_cluster;
mod join;

pub use change::Change;
pub use error::Error;
pub use hash_id::{cluster_id, member_id};
pub use id::{ClusterId, MemberId};
pub use initial_cluster::InitialCluster;
pub use join::take_over_ids;
pub use member::Member;
pub use members::{Members, REMOVED_RECORD};
pub use urls::{PeerUrls, Resolve};
