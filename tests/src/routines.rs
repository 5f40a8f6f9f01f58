//! Runs an operator's routine under a condition of the network, on etcd and on this server, and compares what serves.

mod hosts;
mod step;
mod tables;
mod writers;
mod trial;

pub use trial::{Pair, Trial};
