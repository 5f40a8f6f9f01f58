//! Fuzzes the decoding, validation and execution of requests.
//!
//! - [`run`] takes an [`input`], which is a sequence of encoded requests. It checks each request's
//!   encoding round trip, validates it, and applies it on two members if it is valid.
//! - [`Cluster`] holds the two members. Only one of them responds to the client.
//! - [`x509`], [`bolt`] and [`wal`] are the targets of public parsers.
//!
//! The fuzzer looks for panics, fatal errors and divergence between the members. Other tests check
//! that the responses are correct.
//!
//! Never in it: a network, a raft log, a clock.

pub mod input;
mod member;
mod watchers;
mod cluster;
pub mod seeds;
pub mod x509;
pub mod bolt;
pub mod wal;

use std::cell::RefCell;

pub use cluster::Cluster;

/// The cluster is replaced after this many inputs, which bounds the garbage in its storage.
const INPUTS_PER_CLUSTER: usize = 3000;

/// Runs one input on a cluster without keys.
///
/// # Panics
///
/// When a request crashes a member, or makes the two diverge.
pub fn run(input: &[u8]) {
    thread_local! {
        static CLUSTER: RefCell<Option<(Cluster, usize)>> = const { RefCell::new(None) };
    }
    CLUSTER.with_borrow_mut(|slot| {
        // The cluster is taken out of the slot, so that it is not reused after a panic.
        let (mut cluster, inputs) = slot.take().unwrap_or_else(|| (Cluster::new(), 0));
        for request in input::requests(input) {
            cluster.serve(&request);
        }
        if inputs < INPUTS_PER_CLUSTER {
            cluster.clear();
            *slot = Some((cluster, inputs + 1));
        }
    });
}
