//! Transfers a snapshot without the bytes that the receiver has, in its state or from an interrupted transfer.
//!
//! The sender keeps nothing between attempts: each offers a new checkpoint, which shares most files with the one
//! before. Files are opaque, and equal names prove nothing. `proto/raftpb/snapshot.proto` has the steps.

mod duplex;
mod digests;
mod offer;
mod staging;
mod sender;
mod receiver;

pub(crate) use duplex::{Duplex, outgoing};
pub(crate) use receiver::SnapshotReceiver;
pub(crate) use sender::send;
